package harness

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// BuildPrograms puts mqbd and mqbctl, built from the working tree with tags, into dir.
//
// Linking takes ten seconds, so the test binaries share one build: go build leaves it alone if it is
// up to date. Each caller gets a copy, since another working tree may replace the shared one.
func BuildPrograms(t testing.TB, tags, dir string) {
	t.Helper()
	name := "programs-" + tags
	unlock, err := acquireLock(name)
	if err != nil {
		t.Fatalf("harness: %v", err)
	}
	defer unlock()

	built := filepath.Join(Cache(), name)
	build := exec.Command("go", "build", "-ldflags=-w", "-tags", tags, "-o", built+"/", "github.com/mqbridge/mqb/cmd/mqbd", "github.com/mqbridge/mqb/cmd/mqbctl")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if err := runQuietly(build); err != nil {
		t.Fatalf("harness: %v", err)
	}

	// A program that this process wrote itself could fail with "text file busy", because the children of
	// parallel tests inherit the open file.
	if err := runQuietly(exec.Command("cp", filepath.Join(built, "mqbd"), filepath.Join(built, "mqbctl"), dir)); err != nil {
		t.Fatalf("harness: %v", err)
	}
}
