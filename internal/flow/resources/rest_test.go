package resources

import (
	"runtime"
	"runtime/debug"
	"testing"
)

func TestMemoryOfABurstIsReturnedAtRest(t *testing.T) {
	const burstBytes = 128 << 20
	debug.FreeOSMemory()
	var process rest
	process.look()

	burst := make([]byte, burstBytes)
	runtime.GC()
	_, before := readHeld()
	runtime.KeepAlive(burst)

	forced := func() int64 { return readMetrics("/gc/cycles/forced:gc-cycles")[0] }
	cycles := forced()
	if process.look(); forced() != cycles {
		t.Error("a busy process has returned memory")
	}

	process.look()
	if _, after := readHeld(); before-after < burstBytes*3/4 {
		t.Errorf("a process at rest holds %d bytes, after %d in the burst", after, before)
	}

	cycles = forced()
	if process.look(); forced() != cycles {
		t.Error("a process with nothing to return has collected garbage")
	}
}
