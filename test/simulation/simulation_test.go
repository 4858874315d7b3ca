// Package simulation runs whole clusters in testing/synctest bubbles. Nodes, scheduler,
// actors and pipelines are real. The coordinator, the source and the sinks are in
// memory; they lose replies, delay requests and freeze nodes. The seed decides what
// happens. The clock only advances while all goroutines wait, so a minute takes some
// milliseconds.
//
//	MQB_SIM_SEED=17 go test ./test/simulation     one seed (-count 50 for other interleavings)
//	MQB_SIM_COUNT=100                             that many, from MQB_SIM_FIRST=1 on
//	MQB_SIM_SECONDS=600                           new seeds for that long (make soak)
//	MQB_SIM_FAILURES=20                           continue until that many seeds have failed
//	MQB_SIM_HANG_SECONDS=20                       show all goroutines if a seed takes that long
//	MQB_TEST_LOG=1                                the nodes' logs in the history of a failure
//
// A seed determines all actions and faults. It does not determine the order of runnable
// goroutines and the product's own jitter.
package simulation

import (
	"fmt"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(1000) // a history leaves only garbage
	goleak.VerifyTestMain(m)
}

// atOnce is how many seeds run at the same time.
const atOnce = 2

//tier:soak [2-5]\d\d
func TestSeeds(t *testing.T) {
	var loadMoves atomic.Int64
	runSeeds(t, 500, func(t *testing.T, seed uint64) {
		world := newWorld(t, seed)
		defer world.reportFailures()
		world.runHistory()
		loadMoves.Add(world.countLoadMoves())
	})

	if t.Logf("%d moves because of load", loadMoves.Load()); loadMoves.Load() == 0 && os.Getenv("MQB_SIM_SEED")+os.Getenv("MQB_SIM_COUNT") == "" {
		t.Error("the load has moved no partition")
	}
}

// TestGeneratedRoutes draws a route, failures and an operator's actions from each seed. Every record
// must end where explain said, as often as it said.
//
//tier:soak [2-5]\d\d
func TestGeneratedRoutes(t *testing.T) {
	runSeeds(t, 500, func(t *testing.T, seed uint64) {
		g := newGenerated(newEmptyWorld(t, seed))
		defer g.w.reportFailures()
		g.runHistory()
	})
}

// runSeeds runs that many histories, unless the environment asks for others.
func runSeeds(t *testing.T, seeds int, history func(t *testing.T, seed uint64)) {
	if text := os.Getenv("MQB_SIM_SEED"); text != "" {
		seed, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			t.Fatalf("MQB_SIM_SEED: %v", err)
		}

		runSeed(t, seed, history)
		return
	}

	count := envNumber(t, "MQB_SIM_COUNT", seeds)
	if testing.Short() {
		count = min(count, 50)
	}

	first, until := uint64(envNumber(t, "MQB_SIM_FIRST", 1)), time.Time{}
	if digits := envNumber(t, "MQB_SIM_SECONDS", 0); digits > 0 {
		first, until = uint64(time.Now().UnixNano()), time.Now().Add(time.Duration(digits)*time.Second)
	}

	var next, failures atomic.Uint64
	maxFailures := uint64(envNumber(t, "MQB_SIM_FAILURES", 1))
	next.Store(first)
	began := time.Now()
	var wg sync.WaitGroup
	for range atOnce {
		wg.Go(func() {
			for {
				seed := next.Add(1) - 1
				if until.IsZero() && seed >= first+uint64(count) || !until.IsZero() && time.Now().After(until) || failures.Load() >= maxFailures {
					return
				}

				if !t.Run(fmt.Sprint(seed), func(t *testing.T) { runSeed(t, seed, history) }) {
					failures.Add(1)
				}
			}
		})
	}

	wg.Wait()
	t.Logf("%d seeds in %v", next.Load()-first-atOnce, time.Since(began).Round(time.Millisecond))
}

func envNumber(t *testing.T, name string, otherwise int) int {
	text := os.Getenv(name)
	if text == "" {
		return otherwise
	}

	size, err := strconv.Atoi(text)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}

	return size
}

// runSeed runs the history of one seed. It panics if all goroutines wait forever, or if
// some are left at the end.
func runSeed(t *testing.T, seed uint64, history func(t *testing.T, seed uint64)) {
	defer func() {
		if value := recover(); value != nil {
			t.Errorf("MQB_SIM_SEED=%d: %v\n%s", seed, value, debug.Stack())
		} else if t.Failed() {
			t.Errorf("again: MQB_SIM_SEED=%d go test -run %s ./test/simulation", seed, strings.Split(t.Name(), "/")[0])
		}
	}()

	// The bubble's clock stops while a goroutine spins, or waits for a mutex.
	watchdog := time.AfterFunc(time.Duration(envNumber(t, "MQB_SIM_HANG_SECONDS", 300))*time.Second, func() {
		debug.SetTraceback("all")
		panic(fmt.Sprintf("MQB_SIM_SEED=%d hangs", seed))
	})
	defer watchdog.Stop()

	synctest.Test(t, func(t *testing.T) { history(t, seed) })
}
