// Package heap limits the memory of a program, and how often it collects garbage.
package heap

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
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
	lowest  int64
	highest int64 // GOMEMLIMIT; zero before the first call of Limit
}

// Limit reserves memory for messages, and limits that of the process.
//
// Keys of middlewares and open partitions aren't messages, and may need more. Near a fixed limit, the
// collector would then run all the time without freeing anything. So the limit rises with the live
// data, up to GOMEMLIMIT if that is set, and falls with it.
func Limit(messages int64) {
	limits.Lock()
	defer limits.Unlock()

	if limits.highest == 0 {
		limits.highest = max(debug.SetMemoryLimit(-1), 1)
		adjustAfterCollection()
	}

	limits.lowest = messages + headroom
	debug.SetMemoryLimit(limits.lowest + int64(len(ballast)))
}

// adjustAfterCollection sets the limit after each collection from now on.
func adjustAfterCollection() {
	garbage := new(*byte) // a pointer keeps it from sharing its block with objects that live
	runtime.AddCleanup(garbage, func(struct{}) {
		limits.Lock()
		defer limits.Unlock()

		untouched := int64(len(ballast))
		debug.SetMemoryLimit(max(limits.lowest, min(neededMemory(limits.lowest+untouched)-untouched, limits.highest)) + untouched)
		adjustAfterCollection()
	}, struct{}{})
}

// neededMemory returns a limit that leaves room for as much garbage as a collection has to scan. The
// cost of collections is then proportional to the allocations. Messages have no pointers and aren't
// scanned, so they don't raise that room. Data beyond the planned memory raises it by half of its size.
func neededMemory(planned int64) int64 {
	samples := []metrics.Sample{
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/gc/heap/live:bytes"},
		{Name: "/gc/scan/total:bytes"},
	}
	metrics.Read(samples)
	value := func(i int) int64 { return int64(samples[i].Value.Uint64()) } // #nosec G115 -- sizes of memory

	overhead := value(0) - value(1) - value(2) - value(3) // stacks, metadata and gaps
	heap := value(4) + max(value(5), (value(4)-planned)/2, minGarbage)

	return overhead + heap + heap/32 // the collector stays 3 % below its limit
}
