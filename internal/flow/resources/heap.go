package resources

import (
	"io/fs"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"sync"
	"time"
)

const (
	// headroom is the memory for the Go heap in addition to the messages. The whole process may use
	// 64 MiB in addition. The rest is for the program and its stacks.
	headroom = 36 << 20
	// spare is how much garbage is worth a collection.
	spare = 32 << 20
	// minGarbage is the room for garbage that the limit always leaves.
	minGarbage = 8 << 20
)

// ballast is never touched, so it takes no memory. But the collector believes that it does, and
// waits until there is as much garbage. A route for HTTP requests has few objects that live, so
// there would be dozens of collections a second. It is allocated before main, which also saves
// the collections of the start.
var ballast = make([]byte, spare)

// limits has the range of the soft memory limit, which belongs to the whole process.
var limits struct {
	sync.Mutex
	messages int64
	garbage  int64 // see AllowGarbage
	lowest   int64
	highest  int64 // GOMEMLIMIT, or what the container allows; zero before the first call of LimitHeap
	// isContained means that the process is killed above highest.
	isContained bool

	// These are of the last collection.
	allocated   int64
	collectedAt time.Time
}

// LimitHeap reserves memory for messages, and limits the memory of the process.
//
// Keys of middlewares and open partitions aren't messages, and may need more. Near a fixed limit, the
// collector would then run all the time without freeing anything. So the limit rises with the live
// data, and falls with it. It rises up to GOMEMLIMIT if that is set, else up to what the container allows.
func LimitHeap(messages int64) {
	limits.Lock()
	defer limits.Unlock()

	if limits.highest == 0 {
		limits.highest, limits.isContained = findHighest(debug.SetMemoryLimit(-1), os.DirFS("/"))
		adjustAfterCollection()
		new(rest).watch()
	}

	limits.messages, limits.lowest = messages, messages+headroom
	if limits.isContained {
		limits.lowest = min(limits.lowest, limits.highest)
	}

	debug.SetMemoryLimit(limits.lowest + int64(len(ballast)))
}

// AllowGarbage leaves at least this much room for garbage, within GOMEMLIMIT and the container. Each collection
// scans all open partitions, so a process with hundreds of them saves much CPU time that way.
func AllowGarbage(bytes int64) {
	limits.Lock()
	defer limits.Unlock()

	limits.garbage = bytes
}

// findHighest returns the user's limit, or else nine tenths of the container's. The rest is for the program's code
// and for the kernel.
func findHighest(given int64, root fs.FS) (highest int64, isContained bool) {
	container, ok := containerMemory(root)
	if !ok || given != math.MaxInt64 || os.Getenv("GOMEMLIMIT") == "off" {
		return max(given, 1), false
	}

	return container - container/10, true
}

// adjustAfterCollection sets the limit after each collection from now on.
func adjustAfterCollection() {
	garbage := new(*byte) // a pointer keeps it from sharing its block with objects that live
	runtime.AddCleanup(garbage, func(struct{}) {
		limits.Lock()
		defer limits.Unlock()

		now, untouched := readUsage(), int64(len(ballast))
		perSecond := (now.allocated - limits.allocated) / max(time.Since(limits.collectedAt).Milliseconds(), 1) * 1000
		limits.allocated, limits.collectedAt = now.allocated, time.Now()

		debug.SetMemoryLimit(max(limits.lowest, min(now.needed(limits.messages, limits.garbage, perSecond), limits.highest)) + untouched)
		adjustAfterCollection()
	}, struct{}{})
}

// usage has sizes in bytes, without the ballast.
type usage struct {
	overhead    int64 // stacks, metadata and gaps
	live        int64
	scanned     int64 // by each collection
	pointerFree int64 // the live data that isn't scanned, mostly messages
	allocated   int64 // since the start
}

func readUsage() usage {
	value := readMetrics(
		"/memory/classes/total:bytes",
		"/memory/classes/heap/released:bytes",
		"/memory/classes/heap/free:bytes",
		"/memory/classes/heap/objects:bytes",
		"/gc/heap/live:bytes",
		"/gc/scan/total:bytes",
		"/gc/scan/heap:bytes",
		"/gc/heap/allocs:bytes",
	)

	live := value[4] - int64(len(ballast))
	return usage{
		overhead: value[0] - value[1] - value[2] - value[3],
		live:     live, scanned: value[5], pointerFree: max(live-value[6], 0), allocated: value[7],
	}
}

// needed returns a limit that leaves room for as much garbage as a collection has to scan. The
// cost of collections is then proportional to the allocations. Messages have no pointers and aren't
// scanned, so they don't raise that room. Data beyond the planned memory raises it by half of its size.
//
// A busy process gets room for the garbage of a second, as far as messages leave their memory unused. One that holds
// many messages gets it at once, however slow its last second was. While partitions start, more room would scatter their
// lasting objects among the garbage, and the process could never return those pages.
func (u usage) needed(messages, garbage, allocatedPerSecond int64) int64 {
	whileBusy := min(max(allocatedPerSecond, 3*u.pointerFree), u.scanned+messages-u.pointerFree)
	heap := u.live + max(u.scanned, (u.live-messages-headroom)/2, minGarbage, garbage, whileBusy)

	return u.overhead + heap + heap/32 // the collector stays 3 % below its limit
}
