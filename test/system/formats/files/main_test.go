//go:build servers

// Package files copies Parquet and Avro files with mqbctl, and checks them with other programs.
package files

import (
	"bytes"
	_ "embed"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

//go:embed testdata/peer.py
var peerScript string

// shell runs programs in a directory of its own.
type shell struct {
	*testing.T
	dir, stdin string
	env        []string
}

func newShell(t *testing.T) *shell {
	t.Parallel()
	return &shell{T: t, dir: t.TempDir()}
}

func (s *shell) command(program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(s.Context(), program, args...)
	cmd.Dir, cmd.Env, cmd.Stdin = s.dir, append(os.Environ(), s.env...), strings.NewReader(s.stdin)
	return cmd
}

func (s *shell) copyCommand(args ...string) *exec.Cmd {
	return s.command(filepath.Join(fleettest.Build(s.T, fleettest.Hooks), "mqbctl"), append([]string{"copy", "--data-dir", "state"}, args...)...)
}

func (s *shell) output(cmd *exec.Cmd) string {
	s.Helper()
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		s.Fatalf("%v: %v\n%s", cmd.Args[3:], err, &stderr)
	}

	return string(out)
}

func (s *shell) copy(args ...string) string {
	s.Helper()
	return s.output(s.copyCommand(args...))
}

func (s *shell) copyFails(text string, args ...string) {
	s.Helper()
	if out, err := s.copyCommand(args...).CombinedOutput(); err == nil || !strings.Contains(string(out), text) {
		s.Errorf("%v: %v, want %q in:\n%s", args, err, text, out)
	}
}

func (s *shell) peer(args ...string) string {
	s.Helper()
	return s.output(s.command(harness.FormatPeers(s.T), append([]string{"-c", peerScript}, args...)...))
}

func (s *shell) write(name, text string) { fleettest.Write(s.T, s.dir, name, text) }

func (s *shell) read(name string) string {
	s.Helper()
	content, err := os.ReadFile(filepath.Join(s.dir, name))
	fleettest.Must(s.T, err)
	return string(content)
}

func (s *shell) equal(got, want string) {
	s.Helper()
	if got != want {
		s.Errorf("\n got %d bytes: %.1500s\nwant %d bytes: %.1500s", len(got), got, len(want), want)
	}
}
