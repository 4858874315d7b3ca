package harness

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/testkit"
)

// BuildPrograms puts mqbd and mqbctl, built from the working tree with tags, into dir.
func BuildPrograms(t testing.TB, tags, dir string) {
	t.Helper()

	// Test binaries take turns, so that only the first one links.
	var turn io.Closer
	Eventually(t, time.Hour, func() (err error) {
		turn, err = testkit.Reserve("programs-" + tags)
		return err
	})
	defer turn.Close()

	for _, name := range []string{"mqbd", "mqbctl"} {
		if err := copyProgram(name, tags, filepath.Join(dir, name)); err != nil {
			t.Fatalf("harness: %v", err)
		}
	}
}

// copyProgram asks Go only once in a run of the suite, since even checking a cached program takes seconds.
func copyProgram(name, tags, path string) error {
	if scratchDir == "" {
		return buildProgram(name, tags, path)
	}

	built := filepath.Join(scratchDir, name+"-"+tags)
	if _, err := os.Stat(built); err != nil {
		if err := buildProgram(name, tags, built); err != nil {
			_ = os.Remove(built) // it may be incomplete
			return err
		}
	}

	return runQuietly(exec.Command("cp", built, path))
}

func buildProgram(name, tags, path string) error {
	// Unlike go build, go run keeps the linked program in Go's cache. With -exec, it is copied and not started.
	build := exec.Command("go", "run", "-tags", tags, "-exec", "cp", "github.com/mqbridge/mqb/cmd/"+name, path)
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	return runQuietly(build)
}
