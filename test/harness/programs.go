package harness

import (
	"io"
	"os"
	"os/exec"
	"testing"
	"time"
)

// BuildPrograms puts mqbd and mqbctl, built from the working tree with tags, into dir.
func BuildPrograms(t testing.TB, tags, dir string) {
	t.Helper()

	// Test binaries take turns, so that only the first one links.
	var turn io.Closer
	Eventually(t, time.Hour, func() (err error) {
		turn, err = reserve("programs-" + tags)
		return err
	})
	defer turn.Close()

	for _, name := range []string{"mqbd", "mqbctl"} {
		// Unlike go build, go run keeps the linked program in Go's cache. With -exec, it is copied and not started.
		build := exec.Command("go", "run", "-tags", tags, "-exec", "cp", "github.com/mqbridge/mqb/cmd/"+name, dir)
		build.Env = append(os.Environ(), "CGO_ENABLED=0")
		if err := runQuietly(build); err != nil {
			t.Fatalf("harness: %v", err)
		}
	}
}
