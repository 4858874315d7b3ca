//go:build servers && soak

package e2e

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// sleeplessRelease is the last release whose files neither sleep nor retire.
const sleeplessRelease = "62022a7"

// Hazard: after an upgrade, files that have slept or retired get other message ids or names of parts, or an
// older release can't continue with them. That release is the judge: it gets the same state and the same lines.
func TestUpgradeKeepsTheIdsAndPartsOfFiles(t *testing.T) {
	const files, awake = 140, 128
	f := fleettest.New(t, fleettest.Hooks)
	f.TTL = 10 * time.Second
	current, previous := f.Bin, harness.BuildRelease(t, sleeplessRelease)
	in, out, away := filepath.Join(f.Dir, "in"), filepath.Join(f.Dir, "out"), filepath.Join(f.Dir, "away")
	fleettest.Must(t, os.Mkdir(in, 0o700))

	// The second half has names that a rotation could have made from the first.
	name := func(i int) string {
		return filepath.Join(in, fmt.Sprintf("shop%c%c%s.csv", 'a'+i/2/26, 'a'+i/2%26, []string{"", "-1"}[i%2]))
	}
	await := func(what string, ok func(fleet.Leases) bool) {
		t.Helper()
		fleettest.Must(t, f.Until(t.Context(), 2*time.Minute, what, ok))
	}
	awaitRows := func(rows int) {
		t.Helper()
		await("all rows are read", func(leases fleet.Leases) bool {
			return leases.Count("done", "") == files && !slices.ContainsFunc(leases, func(l fleet.Lease) bool { return l.Position != fmt.Sprint(rows) })
		})
	}
	grow := func(row int) {
		for i := range files {
			fleettest.GrowCSV(t, name(i), 10*i+row, 1)
		}

		awaitRows(row)
	}
	run := func(programs string, during func()) {
		f.Bin = programs
		fleettest.Start(t, f, "n1")
		during()
		f.Terminate("n1")
		<-f.Exited("n1")
	}

	sizes := make([]int64, files)
	run(previous, func() {
		for i := range files {
			info, err := os.Stat(fleettest.CSV(t, in, filepath.Base(name(i)), 10*i+1, 1))
			fleettest.Must(t, err)
			sizes[i] = info.Size()
		}

		fleettest.Apply(t, f, strings.Replace(fleettest.Parts("r", filepath.Join(in, "*.csv"), out), "format: raw", "format: json", 1))
		awaitRows(1)
	})

	saved := t.TempDir()
	for _, dir := range []string{"n1", "out"} {
		_, err := fleet.Run(t.Context(), "cp", "-a", filepath.Join(f.Dir, dir), saved)
		fleettest.Must(t, err)
	}

	run(previous, func() { grow(2); grow(3) })
	want := readParts(t, out)

	for i := range files {
		fleettest.Must(t, os.Truncate(name(i), sizes[i]))
	}

	for _, dir := range []string{"n1", "out"} {
		fleettest.Must(t, os.RemoveAll(filepath.Join(f.Dir, dir)))
		_, err := fleet.Run(t.Context(), "cp", "-a", filepath.Join(saved, dir), f.Dir)
		fleettest.Must(t, err)
	}

	run(current, func() {
		await("the oldest files sleep", func(leases fleet.Leases) bool {
			return leases.Count("done", "") == files && leases.Count("done", "n1") == awake
		})
		grow(2)

		fleettest.Must(t, os.Rename(in, away))
		fleettest.Must(t, os.Mkdir(in, 0o700))
		await("the files retire", func(leases fleet.Leases) bool { return len(leases) == 101 })
	})

	fleettest.Must(t, os.Remove(in))
	fleettest.Must(t, os.Rename(away, in))
	run(previous, func() { grow(3) })

	if got := readParts(t, out); len(got) != 3*files || !maps.Equal(got, want) {
		t.Errorf("got %d parts, want the same %d:\n%.2000v\n%.2000v", len(got), len(want), fmt.Sprint(got), fmt.Sprint(want))
	}
}

// readParts returns the content of each part by its name.
func readParts(t *testing.T, dir string) map[string]string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, "part-*"))
	fleettest.Must(t, err)

	parts := map[string]string{}
	for _, path := range paths {
		content, err := os.ReadFile(path)
		fleettest.Must(t, err)
		if parts[filepath.Base(path)] = string(content); !strings.Contains(string(content), `"message_id"`) {
			t.Fatalf("%s has no id: %s", path, content)
		}
	}

	return parts
}
