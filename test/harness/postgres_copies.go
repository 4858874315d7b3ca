package harness

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/mqbridge/mqb/internal/testkit"
)

// CopyDisk restarts the server to copy its files. restore puts the server back to that copy, and may be repeated.
func (s *PostgresServer) CopyDisk(t testing.TB) (restore func()) {
	t.Helper()
	backup := filepath.Join(t.TempDir(), "data")
	s.Stop()
	replaceDir(t, s.dataDir(), backup)
	s.Restart(t)

	return func() {
		s.Stop()
		replaceDir(t, backup, s.dataDir())
		s.Restart(t)
	}
}

// StartStandby restarts the server, and starts a copy of it as a standby that has no primary_conninfo yet.
func (s *PostgresServer) StartStandby(t testing.TB) *PostgresServer {
	t.Helper()
	port, err := testkit.ReservePort()
	if err != nil {
		t.Fatalf("harness: %v", err)
	}

	standby := &PostgresServer{Port: port, bin: s.bin, dir: s.dir + "-standby", settings: s.settings}
	s.Stop()
	replaceDir(t, s.dir, standby.dir)
	s.Restart(t)

	standby.RestartAsStandby(t)
	t.Cleanup(standby.stopAndRemove)
	return standby
}

// RestartAsStandby is Restart for a server that waits for its promotion.
func (s *PostgresServer) RestartAsStandby(t testing.TB) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(s.dataDir(), "standby.signal"), nil, 0o600); err != nil {
		t.Fatalf("harness: %v", err)
	}

	s.Restart(t)
}

func replaceDir(t testing.TB, from, to string) {
	t.Helper()
	err := os.RemoveAll(to)
	if err == nil {
		err = runQuietly(exec.CommandContext(t.Context(), "cp", "-a", from, to))
	}

	if err != nil {
		t.Fatalf("harness: %v", err)
	}
}
