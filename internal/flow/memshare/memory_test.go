package memshare

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/internal/failure/cause"
)

const size = 1600

// fill takes all that a holder can get, in pieces.
func fill(l *Ledger, holder string, piece int64) (held int64) {
	for l.TryAcquire(holder, piece) {
		held += piece
	}

	return held
}

// inBackground returns whether the call has succeeded by now.
func inBackground(call func() error) (isDone func() bool) {
	result := make(chan error, 1)
	go func() { result <- call() }()
	synctest.Wait()

	return func() bool {
		synctest.Wait()
		return len(result) == 1
	}
}

func ask(t *testing.T, l *Ledger, holder string, n int64) (isGranted func() bool) {
	return inBackground(func() error { return l.Acquire(t.Context(), holder, n) })
}

func TestStuckRoutesLeaveMemoryToTheNextOne(t *testing.T) {
	l := NewLedger(size)
	for i, want := range []int64{1400, 100, 100, 10, 10} {
		if got := fill(l, fmt.Sprint("route ", i), 10); got != want {
			t.Errorf("route %d has got %d, want %d", i, got, want)
		}
	}

	for i := range 100 {
		fill(l, fmt.Sprint("further route ", i), 10)
	}

	if l.total.held != size+size/4 {
		t.Errorf("all routes together hold %d of %d", l.total.held, size)
	}
}

func TestASingleUserGetsAllAndNoMore(t *testing.T) {
	if got := fill(NewLedger(size), "", 10); got != size {
		t.Errorf("got %d", got)
	}
}

func TestTheRouteThatHoldsLeastIsServedFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewLedger(size)
		l.TryAcquire("small", 200)
		fill(l, "hog", 10)
		hog, small := ask(t, l, "hog", 10), ask(t, l, "small", 50)

		// The hog's request would fit four times before the other one does.
		for range 5 {
			if hog() || small() {
				t.Fatal("served too early: ", hog(), small())
			}

			l.Release("hog", 10)
		}

		if hog() || !small() {
			t.Error("served: ", hog(), small())
		}

		if l.Release("hog", 10); !hog() {
			t.Error("free memory isn't used")
		}
	})
}

func TestALargeRequestBlocksNobodyElse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewLedger(size)
		l.TryAcquire("large", 10)
		l.TryAcquire("stuck", 10)
		large := ask(t, l, "large", size)
		if got := fill(l, "other", 10); large() || got != 1380 {
			t.Errorf("the other route has got %d", got)
		}

		// It never fits beside the stuck route, so it runs alone in its own.
		if l.Release("large", 10); !large() {
			t.Fatal("a request of the whole size waits for ever")
		}

		second := ask(t, l, "second", size)
		if second() || !l.TryAcquire("webhook", 10) {
			t.Error("want one large request at a time, and the reserve beside it")
		}

		if l.Release("large", size); !second() {
			t.Error("the second one isn't served")
		}
	})
}

func TestADebtDelaysReadsButLeavesTheReserve(t *testing.T) {
	l := NewLedger(size)
	l.TryAcquire("huge", 10)
	l.Charge("huge", 3*size, false)
	if l.TryAcquire("huge", 1) || l.TryReadAhead("other", 1) {
		t.Error("the debt delays nothing")
	}

	if got := fill(l, "other", 10); got != 100 {
		t.Errorf("the neighbor has got %d", got)
	}
}

func TestBatchesWaitToGrowOnlyForThoseThatHaveGrown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewLedger(size)
		awaitRoom := func(holder string) func() bool {
			return inBackground(func() error { return l.AwaitRoom(t.Context(), holder) })
		}

		fill(l, "r", 10)
		if l.Charge("r", size, false); !awaitRoom("r")() {
			t.Fatal("a batch waits for the debt of batches that may be waiting too")
		}

		l.Charge("r", 500, true)
		own := awaitRoom("r")
		if own() || !awaitRoom("neighbor")() {
			t.Fatal("only the route that has grown should wait")
		}

		if l.Release("r", 510); !own() {
			t.Error("it still waits after the grown batch was written")
		}
	})
}

func TestALongWaitNamesWhoHoldsMost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewLedger(size)
		fill(l, "route hog", 10)
		fill(l, "route small", 10)

		var waits cause.Shortages
		ctx, cancel := context.WithCancel(cause.WithShortages(t.Context(), &waits))
		inBackground(func() error { return l.Acquire(ctx, "route small", 10) })
		expect := func(when string, want cause.Cause) {
			synctest.Wait()
			if got, _ := waits.Longest(); got != want {
				t.Errorf("%s: %+v", when, got)
			}
		}

		expect("at first", cause.Cause{})
		<-time.After(cause.LateAfter)
		expect("later", cause.Cause{Kind: cause.NoMemory, Holder: "route hog"})
		l.TryAcquire("route large", size/2)
		expect("beside a large overdraft", cause.Cause{Kind: cause.NoMemory, Holder: "route large"})
		cancel()
		expect("after the wait", cause.Cause{})
	})
}

// The bubble fails on a deadlock. One route is stuck, and the others read, grow and write batches of any size.
func TestAllRoutesFinishBesideAStuckOneAndReturnAll(t *testing.T) {
	for seed := range uint64(200) {
		synctest.Test(t, func(t *testing.T) {
			l := NewLedger(size)
			stuck := fill(l, "stuck", 10) + size
			l.Charge("stuck", size, true)

			var partitions sync.WaitGroup
			for i := range uint64(12) {
				partitions.Go(func() { runPartition(t, l, fmt.Sprint("route ", i%4), rand.New(rand.NewPCG(seed, i))) })
			}

			partitions.Wait()
			if l.Release("stuck", stuck); l.total != (amounts{}) || len(l.accounts)+len(l.waiting)+len(l.growing) > 0 {
				t.Fatalf("seed %d: left: %+v in %d accounts", seed, l.total, len(l.accounts))
			}
		})
	}
}

func runPartition(t *testing.T, l *Ledger, route string, random *rand.Rand) {
	anySize := func() int64 { return 1 + random.Int64N(1<<random.IntN(11)) }
	for range 20 {
		read, large, grown := anySize(), anySize(), anySize()
		impatient, cancel := context.WithTimeout(t.Context(), time.Duration(random.IntN(50)))
		err := l.Acquire(impatient, route, read)
		if cancel(); err != nil {
			err = l.Acquire(t.Context(), route, read)
		}

		l.Charge(route, large, false)
		if err != nil || l.AwaitRoom(t.Context(), route) != nil {
			t.Error("a wait has failed")
		}

		l.Charge(route, grown, true)
		<-time.After(time.Duration(random.IntN(20)))
		l.Release(route, read+large+grown)
	}
}

func TestAQuietRouteAllocatesNothing(t *testing.T) {
	l := NewLedger(size)
	if allocs := testing.AllocsPerRun(100, func() { l.TryAcquire("r", 10); l.Release("r", 10) }); allocs > 0 {
		t.Errorf("%v allocations for each batch", allocs)
	}
}

// These are the figures of docs/guides/scale.md, for batches of files and for fetches of Kafka.
func TestTheDefaultMemoryOutlastsManyStuckRoutes(t *testing.T) {
	for piece, routes := range map[int64]int{256 << 10: 100, 3 << 20: 10} {
		l := NewLedger(128 << 20)
		for i := range routes {
			fill(l, fmt.Sprint("stuck ", i), piece)
		}

		if !l.TryAcquire("healthy", piece) {
			t.Errorf("%d stuck routes with pieces of %d bytes stop another one", routes, piece)
		}
	}
}
