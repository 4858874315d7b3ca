//go:build servers

// Package release tests that what was released keeps working. Each directory in testdata has
// what record.sh recorded of one release.
//
// TestGoAPI compares all importable packages with api.txt. A type may move if it leaves an alias of the same
// name. TestSurface compares commands, flags, keys, JSON fields, metrics and HTTP routes with surface.txt. It
// sees the defaults that --help and the schema show, not those that code applies later.
//
// Each archive in state has the files and databases of a route in which the release was killed, and the outputs
// after the release had continued from there. The present build must write the same. Stored routes contain
// paths and addresses, so the test works in /tmp/mqb-release and forwards 127.0.77.1 to its servers. It
// replaces inodes, times of creation and the id of the Kafka cluster in the records.
//
// results.tar.gz has each example and documented route of the release, and what its mqbctl wrote for the same
// untidy records. The present build must write the same, unless exceptions.txt lists the new result. Each route
// starts without state. not-run.txt lists the routes that can't be run, with the reasons.
//
// Generated chains of steps have no recording. They run with the program of the last release and with the present
// one, which must give the same records, dead letters, errors and counters.
package release

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

var (
	recordInto  = flag.String("record", "", "`directory` to record this source in, instead of testing it; see record.sh")
	sourceDir   = flag.String("source", moduleRoot, "`directory` whose examples and documents are recorded")
	programsDir = flag.String("programs", "", "`directory` of the mqbctl to run, instead of building this source")
)

const (
	moduleRoot = "../.."
	// deadline is for each process and each wait.
	deadline = 3 * time.Minute
)

var must = fleettest.Must

func TestMain(m *testing.M) {
	if crashAt, ok := os.LookupEnv(onceVariable); ok {
		os.Exit(onceMain(crashAt))
	}

	harness.RunAtOnce(6)
	harness.Main(m)
}

// releases returns the directories of the recorded releases.
func releases(t *testing.T) []string {
	t.Helper()
	dirs, err := filepath.Glob("testdata/*")
	if err != nil || len(dirs) == 0 {
		t.Fatalf("testdata has no release: %v", err)
	}

	// Go reuses the result of a test until a file changes that the test itself has looked at. It
	// doesn't know what the compilers read that these tests start.
	must(t, filepath.WalkDir(moduleRoot, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() && entry.Name() == ".git" {
			return filepath.SkipDir
		}

		return err
	}))

	return dirs
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	must(t, err)
	return string(data)
}

// outcome is how a process ended. The code is -1 after a signal.
type outcome struct {
	stdout, stderr string
	code           int
}

func programPath(t *testing.T, program string) string {
	if *programsDir != "" {
		return filepath.Join(*programsDir, program)
	}

	return filepath.Join(fleettest.Build(t, fleettest.Hooks), program)
}

// runProgram runs mqbd or mqbctl in dir, which is also its home. It inherits no variables.
func runProgram(t *testing.T, dir string, env []string, program string, args ...string) outcome {
	t.Helper()
	return runPath(t, dir, env, programPath(t, program), args...)
}

// runPath is runProgram for a program of any build.
func runPath(t *testing.T, dir string, env []string, path string, args ...string) outcome {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), deadline)
	defer cancel()

	var stdout, stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Dir, cmd.Env = dir, append([]string{"HOME=" + dir}, env...)
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	var exit *exec.ExitError
	if err := cmd.Run(); ctx.Err() != nil || err != nil && !errors.As(err, &exit) {
		t.Fatalf("%s %q did not end: %v\n%s", path, args, err, &stderr)
	}

	return outcome{stdout.String(), stderr.String(), cmd.ProcessState.ExitCode()}
}

// runGo returns the output of the go command.
func runGo(t *testing.T, dir string, args ...string) string {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), "go", args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go %q: %v\n%s", args, err, &stderr)
	}

	return string(out)
}
