//go:build servers

// Package seeds has the routes of the guide to delivery guarantees. Each test runs one of them on
// real servers, and checks that it does what its description promises: also after a crash, and if
// its input delivers records again.
package seeds

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// guideRoute runs one of the files in an empty directory.
type guideRoute struct {
	t    *testing.T
	file string // its absolute path
	dir  string
	env  []string
}

// newRoute returns the route of a file. env has the variables that the file needs.
func newRoute(t *testing.T, file string, env ...string) *guideRoute {
	t.Helper()
	t.Parallel()
	path, err := filepath.Abs(file)
	fleettest.Must(t, err)
	return &guideRoute{t: t, file: path, dir: t.TempDir(), env: env}
}

func (r *guideRoute) start(env ...string) ([]byte, error) {
	r.t.Helper()
	cmd := exec.CommandContext(r.t.Context(), filepath.Join(fleettest.Build(r.t, fleettest.Hooks), "mqbctl"), "run", r.file)
	cmd.Dir, cmd.Env = r.dir, append(append(os.Environ(), r.env...), env...)
	return cmd.CombinedOutput()
}

// run runs the route to the end of its input.
func (r *guideRoute) run() {
	r.t.Helper()
	if out, err := r.start(); err != nil {
		r.t.Fatalf("%v\n%s", err, out)
	}
}

// crash runs the route until the output has its first batch. The process is killed before it can
// tell the input.
func (r *guideRoute) crash() {
	r.t.Helper()
	r.crashAt("tx.committed=kill,request.answered=kill,commit.before-write=kill")
}

func (r *guideRoute) crashAt(hooks string) {
	r.t.Helper()
	hook, fired := fleettest.Hooked(r.t, hooks)
	out, err := r.start(hook...)
	if _, missing := os.Stat(fired); missing != nil {
		r.t.Fatalf("the run was not killed: %v\n%s", err, out)
	}
}

// forget removes the positions, so that the input delivers all records again.
func (r *guideRoute) forget() {
	r.t.Helper()
	fleettest.Must(r.t, os.RemoveAll(filepath.Join(r.dir, ".mqb")))
}

// runThroughRepeats runs the route through a crash and a second delivery of the whole input.
func (r *guideRoute) runThroughRepeats() {
	r.t.Helper()
	r.crash()
	r.run()
	r.forget()
	r.run()
}

// write makes the input file.
func (r *guideRoute) write(lines ...string) {
	r.t.Helper()
	fleettest.Write(r.t, r.dir, "orders.jsonl", strings.Join(lines, "\n")+"\n")
}

// lines returns the lines of an output file, which may be missing.
func (r *guideRoute) lines(name string) string {
	r.t.Helper()
	text, err := os.ReadFile(filepath.Join(r.dir, name))
	if err != nil && !os.IsNotExist(err) {
		r.t.Fatal(err)
	}

	return strings.ReplaceAll(strings.TrimSpace(string(text)), "\n", " ")
}

func expect(t *testing.T, what, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("%s:\n%s\nwant\n%s", what, got, want)
	}
}

// readText returns the text of a file beside the tests.
func readText(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	fleettest.Must(t, err)
	return string(text)
}
