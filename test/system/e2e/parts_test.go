//go:build servers

package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/checker"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/internal/growing"
)

// partSteps are the hooks between any two steps of the part protocol.
var partSteps = []string{
	"run.claimed", "part.staged", "part.sealed", "commit.before-write", "part.intent-committed", "part.before-publish",
	"part.before-link", "part.linked", "part.published", "part.position-committed",
}

// The run is killed between any two steps of the part protocol, several times in a row, early and late.
// The next run finishes exactly what was promised.
//
//tier:soak run.claimed|commit.before-write|part.(staged|sealed|before-publish|before-link)
func TestKillBetweenAnyTwoStepsOfAPart(t *testing.T) {
	t.Parallel()
	for _, step := range partSteps {
		t.Run(step, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			in, out := fleettest.CSV(t, dir, "in.csv", 1, crashRows), filepath.Join(dir, "out")
			spec := fleettest.Write(t, dir, "spec.yaml", slowRoute(in, fmt.Sprintf("      file: {path: %q, format: raw, name_by: source_position}", out),
				"shared_storage: true", "roll: {records: 70}", "required_delivery: exactly-once"))
			runWithKills(t, step, []string{"run", spec, "--data-dir", filepath.Join(dir, "state")}, nil)
			fleettest.CheckParts(t, out, crashRows)
			fleettest.NoSpools(t, out)
		})
	}
}

// A second route must not write between the parts of the first.
func TestSecondRouteOnTheSameDirectoryIsRefused(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, fleettest.Hooks)
	fleettest.Start(t, f, "n1")
	in, out := fleettest.CSV(t, f.Dir, "in.csv", 1, 1000), filepath.Join(f.Dir, "out")
	fleettest.Apply(t, f, fleettest.Parts("first", in, out))
	fleettest.Must(t, f.Until(t.Context(), time.Minute, "first is done", func(l fleet.Leases) bool { return l.Count("done", "") == 1 }))
	fleettest.CheckParts(t, out, 1000)
	fleettest.Apply(t, f, fleettest.Parts("second", in, out))
	awaitRefusal(t, f, "second", "first", "existing_parts")
	fleettest.CheckParts(t, out, 1000)
}

// awaitRefusal waits until the only partition of a route is quarantined, with a reason that
// contains the words.
func awaitRefusal(t *testing.T, f *fleet.Fleet, route string, words ...string) {
	t.Helper()
	var reason string
	fleettest.Must(t, f.Until(t.Context(), time.Minute, route+" is refused", func(l fleet.Leases) bool {
		for _, x := range l {
			if x.Route == route && x.State == "quarantined" {
				reason = x.Reason
				return true
			}
		}

		return false
	}))
	for _, w := range words {
		if !strings.Contains(reason, w) {
			t.Errorf("the reason does not say %q: %s", w, reason)
		}
	}
}

// A route that was deleted and created again has a new uid. It must neither continue the old parts
// nor write them again.
func TestDeletedAndRecreatedRouteDoublesNothing(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, fleettest.Hooks)
	fleettest.Start(t, f, "n1")
	in, out := fleettest.CSV(t, f.Dir, "in.csv", 1, 1000), filepath.Join(f.Dir, "out")
	spec := fleettest.Parts("r", in, out)
	fleettest.Apply(t, f, spec)
	fleettest.Must(t, f.Until(t.Context(), time.Minute, "r is done", func(l fleet.Leases) bool { return l.Count("done", "") == 1 }))
	_, err := f.Ctl(t.Context(), "delete", "r")
	fleettest.Must(t, err)
	fleettest.Must(t, f.Until(t.Context(), time.Minute, "r is gone", func(l fleet.Leases) bool { return len(l) == 0 }))
	fleettest.Apply(t, f, spec)
	awaitRefusal(t, f, "r", "existing_parts")
	fleettest.CheckParts(t, out, 1000)
	// With existing_parts: skip, the existing records count as covered.
	fleettest.Apply(t, f, fleettest.Parts("r", in, out, "existing_parts: skip"))
	fleettest.Must(t, f.Until(t.Context(), time.Minute, "r is done again", func(l fleet.Leases) bool {
		return l.Count("done", "") == 1 && l[0].Counters["covered"] == 1000
	}))
	fleettest.CheckParts(t, out, 1000)
}

// A reset of a running route fences the owner. Its parts stay. The new series is refused until
// somebody decides about these parts.
func TestCheckpointResetOnARunningRouteLosesAndDoublesNothing(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, fleettest.Hooks)
	fleettest.Start(t, f, "n1")
	in, out := growing.CSV(t, f.Dir, 1, 2000), filepath.Join(f.Dir, "out")
	slow := in.Parts("r", out, "batch_size: 100", "roll: {records: 500}")
	fleettest.Apply(t, f, slow)
	fleettest.AwaitParts(t, out, 3)
	_, err := f.Ctl(t.Context(), "checkpoint", "reset", "r", "--yes")
	fleettest.Must(t, err)
	awaitRefusal(t, f, "r", "existing_parts")
	fleettest.Apply(t, f, slow+"    existing_parts: skip\n")
	in.CheckParts(f, "r", out)
}

// A running route notices new files, and continues files that grow.
func TestNewAndGrowingFilesAreNoticed(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, fleettest.Hooks)
	fleettest.Start(t, f, "n1")
	in, out := filepath.Join(f.Dir, "in"), filepath.Join(f.Dir, "out")
	first := fleettest.CSV(t, in, "a.csv", 1, 100)
	fleettest.Apply(t, f, fleettest.Parts("r", filepath.Join(in, "*.csv"), out, "roll: {age: 200ms}"))
	done := func(n int) {
		t.Helper()
		fleettest.Must(t, f.Until(t.Context(), time.Minute, "all is done", func(l fleet.Leases) bool { return l.Count("done", "") == n }))
	}
	done(1)
	fleettest.CSV(t, in, "b.csv", 101, 100)
	done(2)
	file, err := os.OpenFile(first, os.O_APPEND|os.O_WRONLY, 0)
	fleettest.Must(t, err)
	_, err = file.WriteString("201,\"grown\"\n202,\"half")
	fleettest.Must(t, err)
	fleettest.Must(t, fleet.Eventually(t.Context(), time.Minute, func() error {
		r, err := checker.Parts(out, 201)
		if err == nil && !r.OK() {
			err = errors.New(r.String())
		}

		return err
	}))
	_, err = file.WriteString(" a line\"\n")
	fleettest.Must(t, errors.Join(err, file.Close()))
	fleettest.Must(t, fleet.Eventually(t.Context(), time.Minute, func() error {
		r, err := checker.Parts(out, 202)
		if err == nil && !r.OK() {
			err = errors.New(r.String())
		}

		return err
	}))
}
