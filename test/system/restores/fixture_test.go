//go:build servers

// Package restores runs mqbctl against MySQL, MariaDB and MongoDB sources that are restarted, restored or replaced.
package restores

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

const patience = 2 * time.Minute

// server keeps its port and its data over a restart.
type server interface {
	Process() *harness.Process
	Restart(t testing.TB)
}

// backUp copies the data of a server while it is stopped.
func backUp(t *testing.T, s server, data string) (restore func()) {
	backup := filepath.Join(t.TempDir(), "backup")
	replace := func(from, to string) {
		s.Process().Stop()
		check(t, os.RemoveAll(to))
		check(t, exec.Command("cp", "-a", from, to).Run())
		s.Restart(t)
	}

	replace(data, backup)
	return func() { replace(backup, data) }
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// reader is a sync or a route.
type reader struct {
	program string
	// drain and follow are its arguments.
	drain, follow []string
	// rows describes what the target has.
	rows func() string
}

func buildProgram(t *testing.T) string {
	dir := t.TempDir()
	harness.BuildPrograms(t, "", dir)
	return filepath.Join(dir, "mqbctl")
}

func newSync(program, source, target string, rows func() string) reader {
	return reader{program, []string{"sync", source, target, "--drain"}, []string{"sync", source, target}, rows}
}

func newRoute(t *testing.T, program, input, output string, rows func() string) reader {
	file, data := filepath.Join(t.TempDir(), "route.yaml"), "--data-dir="+t.TempDir()
	check(t, os.WriteFile(file, fmt.Appendf(nil, "routes: {r: {input: {%s}, output: {%s}}}", input, output), 0o600))
	return reader{program, []string{"run", file, data}, []string{"run", file, data, "--follow"}, rows}
}

func (r reader) run(t *testing.T) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()

	output, err := exec.CommandContext(ctx, r.program, r.drain...).CombinedOutput()
	return string(output), err
}

func wantRows(t *testing.T, readers []reader, want string) {
	t.Helper()
	for _, r := range readers {
		if output, err := r.run(t); err != nil || r.rows() != want {
			t.Fatalf("%s: %v, with the rows %s, want %s\n%s", r.drain[0], err, r.rows(), want, output)
		}
	}
}

// wantGap requires that each reader stops for a reason, and leaves its target alone.
func wantGap(t *testing.T, readers []reader, reason string) {
	t.Helper()
	for i, r := range readers {
		before := r.rows()
		if output, err := r.run(t); err == nil || !strings.Contains(output, reason) || r.rows() != before {
			t.Errorf("reader %d, %s: %v, with the rows %s, want %s\n%s", i, r.drain[0], err, r.rows(), before, output)
		}
	}
}
