package resources

import (
	"cmp"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

const (
	// A process is at rest if it has allocated less than restBytes in restPeriod.
	restPeriod, restBytes = 5 * time.Second, 16 << 20
	// minReturned is how much memory is worth returning.
	minReturned = 12 << 20
	// afterBurst is the number of collections that free what a burst has left. Pools and stacks shrink in steps.
	afterBurst = 3
)

// rest returns the memory of a process that has come to rest. Collections are rare then, so the runtime
// would keep the memory of the last burst for minutes.
type rest struct {
	allocated int64 // at the last look
	owed      int   // the collections that are left of afterBurst
	least     int64 // the least memory that the process has held since it last returned some
}

// watch looks at the process every restPeriod from now on.
func (r *rest) watch() {
	r.look()
	time.AfterFunc(restPeriod, r.watch)
}

func (r *rest) look() {
	allocated, held := readHeld()
	perPeriod := allocated - r.allocated
	r.allocated, r.least = allocated, min(cmp.Or(r.least, held), held)

	// A collection costs as much as it scans. It comes before the garbage of the next period would exceed that.
	switch {
	case perPeriod >= restBytes:
		r.owed = afterBurst
	case held-r.least+perPeriod >= max(minReturned, readUsage().scanned/2):
		debug.FreeOSMemory()
		if r.owed = max(r.owed-1, 0); r.owed == 0 {
			_, r.least = readHeld()
		}
	}
}

// readHeld returns the bytes that were allocated since the start, and those that the runtime holds.
func readHeld() (allocated, held int64) {
	value := readMetrics("/gc/heap/allocs:bytes", "/memory/classes/total:bytes", "/memory/classes/heap/released:bytes")
	return value[0], value[1] - value[2]
}

func readMetrics(names ...string) []int64 {
	samples, values := make([]metrics.Sample, len(names)), make([]int64, len(names))
	for i, name := range names {
		samples[i].Name = name
	}

	metrics.Read(samples)
	for i, sample := range samples {
		values[i] = int64(sample.Value.Uint64()) // #nosec G115 -- sizes of memory
	}

	return values
}
