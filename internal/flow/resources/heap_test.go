package resources

import (
	"math"
	"runtime"
	"runtime/debug"
	"testing"
	"testing/fstest"
)

// collectUntil collects garbage until the limit is right. A cleanup sets it, which may come late.
func collectUntil(t *testing.T, want string, isRight func(limit int64) bool) {
	t.Helper()
	for try := 0; !isRight(debug.SetMemoryLimit(-1)); try++ {
		if try == 100 {
			t.Fatalf("the limit is %d, want %s", debug.SetMemoryLimit(-1), want)
		}

		runtime.GC()
	}
}

func TestTheLimitFollowsTheLiveKeys(t *testing.T) {
	t.Cleanup(func() {
		limits.Lock()
		defer limits.Unlock()
		limits.highest = math.MaxInt64
	})

	const keyBytes = 64 << 20
	LimitHeap(1 << 20)
	lowest := debug.SetMemoryLimit(-1)

	keys := make([]*[128]*byte, keyBytes>>10)
	for i := range keys {
		keys[i] = new([128]*byte)
	}

	collectUntil(t, "room for the keys and as much garbage", func(limit int64) bool { return limit > spare+2*keyBytes })

	limits.Lock()
	limits.highest = keyBytes + 8<<20
	limits.Unlock()
	collectUntil(t, "GOMEMLIMIT", func(limit int64) bool { return limit == spare+keyBytes+8<<20 })

	runtime.KeepAlive(keys)
	collectUntil(t, "the first one again", func(limit int64) bool { return limit == lowest })
}

func TestAContainerLimitsTheHeapUnlessTheUserDoes(t *testing.T) {
	container := fstest.MapFS{"proc/self/cgroup": {Data: []byte("0::/\n")}, "sys/fs/cgroup/memory.max": {Data: []byte("1000\n")}}
	for _, c := range []struct {
		variable    string
		root        fstest.MapFS
		given, want int64
	}{
		{"", container, math.MaxInt64, 900},
		{"5000", container, 5000, 5000},
		{"off", container, math.MaxInt64, math.MaxInt64},
		{"", fstest.MapFS{}, math.MaxInt64, math.MaxInt64},
	} {
		t.Setenv("GOMEMLIMIT", c.variable)
		if got, isContained := findHighest(c.given, c.root); got != c.want || isContained != (c.want == 900) {
			t.Errorf("GOMEMLIMIT=%s: got %d, %v; want %d", c.variable, got, isContained, c.want)
		}
	}
}

func TestGarbageMayUseTheMemoryThatMessagesLeaveWhileTheProcessIsBusy(t *testing.T) {
	const mib, messages = 1 << 20, 128 << 20
	for _, c := range []struct {
		name                          string
		pointerFree, perSecond, wants int64
	}{
		{"idle", 0, 5, 40},
		{"a second of garbage", 0, 100, 100},
		{"the start of a burst", 30, 5, 90},
		{"half of the messages", 64, 500, 104},
		{"all messages", 128, 500, 40},
		{"more than the messages", 140, 500, 40},
	} {
		live := (30 + c.pointerFree) * mib
		got := usage{live: live, scanned: 40 * mib, pointerFree: c.pointerFree * mib}.needed(messages, 0, c.perSecond*mib)
		if room := (got*32/33 - live) / mib; room != c.wants {
			t.Errorf("%s: %d MiB for garbage, want %d", c.name, room, c.wants)
		}
	}
}

func TestAllowedGarbageRaisesTheLimit(t *testing.T) {
	const mib = 1 << 20
	busy := usage{live: 158 * mib, scanned: 40 * mib, pointerFree: 128 * mib}
	for allowed, want := range map[int64]int64{10: 40, 192: 192} {
		if room := (busy.needed(128*mib, allowed*mib, 500*mib)*32/33 - busy.live) / mib; room != want {
			t.Errorf("%d MiB are allowed: %d MiB for garbage, want %d", allowed, room, want)
		}
	}
}
