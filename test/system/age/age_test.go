//go:build servers && soak

// Package age lets a cluster live a year in minutes, and compares what has grown with the table in the manual.
package age

import (
	"cmp"
	"maps"
	"os"
	"slices"
	"strconv"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// Hazard: something grows with each file, node or route that a cluster has ever had, and the manual doesn't say so.
// MQB_AGE_ROUNDS is the length of the year.
func TestOnlyWhatTheManualListsGrowsInAYear(t *testing.T) {
	rounds, err := strconv.Atoi(cmp.Or(os.Getenv("MQB_AGE_ROUNDS"), "20"))
	fleettest.Must(t, err)
	if rounds < 2 {
		t.Fatal("MQB_AGE_ROUNDS must be at least 2")
	}

	table := readTable(t)
	year := startYear(t)
	stopWatching := year.watchCounters()

	tenth := max(rounds/10, 1)
	year.live(tenth)
	early := year.measure()

	clear(year.events)
	year.live(rounds - tenth)
	late := year.measure()

	stopWatching()
	year.checkArrivals()
	if year.busyKills == 0 {
		t.Error("no node was killed while it loaded a file")
	}

	compare(t, early, late, table, year.events)
	year.tryRemedies(table)
}

// compare fails for each growth that exceeds its rate in the table, or its noise if the table doesn't list it.
func compare(t *testing.T, early, late readings, table growthTable, events eventCounts) {
	t.Helper()
	t.Logf("%-28s %22s %22s", "", "after a tenth", "at the end")

	for _, name := range slices.Sorted(maps.Keys(late)) {
		before, after := early[name], late[name]
		t.Logf("%-28s %8d %11d B %8d %11d B", name, before.count, before.bytes, after.count, after.bytes)

		listed, noise := table.allowance(name, events), noiseOf(name, before, after)
		growth := amount{after.count - before.count, after.bytes - before.bytes}
		switch {
		case growth.count > listed.count+noise.count || growth.bytes > listed.bytes+noise.bytes:
			t.Errorf("%s grew by %v, but %s allows %v, and noise explains %v", name, growth, manualPage, listed, noise)
		case listed.count > 0 && growth.count <= 0:
			t.Errorf("%s no longer grows: remove it from %s", name, manualPage)
		}
	}
}

// noiseOf returns how much a reading may differ between two clusters of the same age. That includes lists that fill
// up to a fixed length.
func noiseOf(name string, before, after amount) amount {
	switch name {
	case liveHeap:
		return amount{bytes: 4 << 20}
	case residentMemory:
		return amount{bytes: 48 << 20}
	case goroutines, descriptors, series, databaseSessions:
		return amount{count: 10 + before.count/20}
	case etcdAtStart:
		return amount{before.count / 2, before.bytes / 3}
	case bucketAtStart: // one page of the newest receipts
		return amount{before.count / 2, 1000 * 400}
	case "owners/", "assignments/", "partitions/", "totals/": // a route's last partition may be awake or asleep
		return amount{2, 2 << 10}
	case "history/": // 20 runs of each partition
		return amount{2, longLivedPartitions * 20 * 250}
	case "versions/": // ten of each route
		return amount{changingRoutes*10 - before.count, (after.count-before.count)*600 + 1<<10}
	case "retired/": // 100 partitions of each route with files
		return amount{4 - before.count, 4*100*150 - before.bytes}
	case "status/", "loads/":
		return amount{bytes: 24 << 10}
	case checkpointTable: // an object store remembers its newest objects
		return amount{bytes: 32 << 10}
	}

	return amount{bytes: 256 + before.bytes/10} // numbers get longer
}
