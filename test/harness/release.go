package harness

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// LastRelease is the commit of the last release.
const LastRelease = "d8d6d1f"

// BuildRelease returns the directory of mqbd and mqbctl as they were at a commit.
func BuildRelease(t testing.TB, commit string) string {
	t.Helper()
	return Cached(t, "mqb-"+commit, func(dir string) error {
		const script = `
			git() { command git -c safe.directory='*' "$@"; }
			git cat-file -e "$1^{commit}" 2>/dev/null || git fetch -q origin || true
			git cat-file -e "$1^{commit}" 2>/dev/null || { echo "the commit $1 of the previous release is missing (run git fetch --unshallow)"; exit 1; }
			mkdir "$2/source"
			(cd "$(git rev-parse --show-toplevel)" && git archive "$1") | tar -x -C "$2/source"
			cd "$2/source" && go build -buildvcs=false -o "$2/" ./cmd/mqbd ./cmd/mqbctl`
		cmd := exec.Command("bash", "-euo", "pipefail", "-c", script, "bash", commit, dir)
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}

		return os.RemoveAll(filepath.Join(dir, "source"))
	})
}
