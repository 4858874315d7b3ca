//go:build servers && soak

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// previousRelease is the commit of the last release.
const previousRelease = "cb9be0a"

// buildRelease returns the directory of mqbd and mqbctl as they were at a commit.
func buildRelease(t *testing.T, commit string) string {
	t.Helper()
	return harness.Cached(t, "mqb-"+commit, func(dir string) error {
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

// Hazard: nodes of two releases don't understand each other's state, so an upgrade, or the way
// back, stops the cluster or repeats records.
func TestRollingUpgradeAndBackLosesAndDoublesNothing(t *testing.T) {
	t.Parallel()
	const files, rows = 6, 20_000
	f := fleettest.New(t, fleettest.Hooks)
	current, previous := f.Bin, buildRelease(t, previousRelease)
	in, out := filepath.Join(f.Dir, "in"), filepath.Join(f.Dir, "out")
	for i := range files {
		fleettest.CSV(t, in, fmt.Sprintf("%d.csv", i), 1+i*rows, rows)
	}

	nodes := []string{"n1", "n2", "n3"}
	f.Bin = previous
	fleettest.Start(t, f, nodes...)
	spec := fleettest.Parts("r", filepath.Join(in, "*.csv"), out, "batch_size: 50", "roll: {age: 200ms}")
	fleettest.Apply(t, f, fleettest.Paced(spec, 200))
	fleettest.AwaitParts(t, out, files)
	for _, f.Bin = range []string{current, previous} {
		for _, name := range nodes {
			f.Terminate(name)
			<-f.Exited(name)
			fleettest.Must(t, f.Start(name))
			fleettest.Members(t, f, len(nodes))
			fleettest.Must(t, f.Until(t.Context(), time.Minute, name+" works again", func(l fleet.Leases) bool {
				return l.Count("running", name) > 0 && l.Count("running", "") == files
			}))
		}
	}

	fleettest.Apply(t, f, spec) // without the pace
	fleettest.Done(t, f, files, 2*time.Minute)
	fleettest.CheckParts(t, out, files*rows)
}
