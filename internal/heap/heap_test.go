package heap

import (
	"runtime"
	"runtime/debug"
	"testing"
)

var garbage []byte

// collectionsDuring counts the collections while size bytes become garbage.
func collectionsDuring(size int) uint32 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range size >> 16 {
		garbage = make([]byte, 1<<16)
		runtime.Gosched() // lets the cleanup run on a busy machine
	}

	runtime.ReadMemStats(&after)
	return after.NumGC - before.NumGC
}

func TestTheLimitFollowsTheLiveKeys(t *testing.T) {
	const messages = 1 << 20
	Limit(messages)
	lowest := debug.SetMemoryLimit(-1)

	keys := make([]*[8]*byte, 1<<20) // 72 MiB, twice the headroom
	for i := range keys {
		keys[i] = new([8]*byte)
	}

	if count := collectionsDuring(256 << 20); count > 40 {
		t.Errorf("256 MiB of garbage took %d collections, want about 4", count)
	}

	runtime.KeepAlive(keys)
	for try := 0; debug.SetMemoryLimit(-1) != lowest; try++ {
		if try == 1000 {
			t.Fatalf("without the keys, the limit is %d, want %d", debug.SetMemoryLimit(-1), lowest)
		}

		runtime.GC()
	}
}
