package outage

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/lease"
)

const (
	ttl = 3 * time.Second
	// gateLife is the time from the start of a node to the closing of its gate, if no keepalive succeeds.
	gateLife = ttl * 4 / 5
)

// coordinator has leases that end only on demand.
type coordinator struct {
	lease.Coordinator
	isAway, isLost atomic.Bool
}

// node has one run.
type node struct {
	coordinator
	*Permit
	monitor *Monitor
	began   time.Time

	jump          atomic.Int64 // of the lease's clock
	answer, fence atomic.Pointer[error]
	checks        atomic.Int64

	ended   chan struct{}
	endedAt time.Duration
	endErr  error
}

func (n *coordinator) Grant(context.Context, time.Duration) (lease.LeaseID, error) {
	if n.isAway.Load() || n.isLost.Load() {
		return 0, lease.ErrUnavailable
	}

	return 1, nil
}

func (n *coordinator) KeepAlive(context.Context, lease.LeaseID) (time.Duration, error) {
	switch {
	case n.isLost.Load():
		return 0, lease.ErrLeaseNotFound
	case n.isAway.Load():
		return 0, lease.ErrUnavailable
	}

	return ttl, nil
}

func (n *coordinator) Revoke(context.Context, lease.LeaseID) error { return nil }

var errSilent = errors.New("node n2 is silent")

// inOutage runs a test whose node has just lost the coordinator. answer is what the other nodes say.
func inOutage(t *testing.T, mode Mode, answer error, test func(t *testing.T, n *node)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		n := &node{began: time.Now(), ended: make(chan struct{})}
		n.answer.Store(&answer)
		n.fence.Store(new(error))
		log, now := slog.New(slog.DiscardHandler), func() time.Duration { return time.Since(n.began) + time.Duration(n.jump.Load()) }
		session, err := lease.NewSession(&n.coordinator, lease.SessionOptions{TTL: ttl, Now: now, Log: log})
		if err != nil {
			t.Fatal(err)
		}

		var tasks sync.WaitGroup
		defer tasks.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		tasks.Go(func() { _ = session.Run(ctx) })
		synctest.Wait()

		n.monitor = NewMonitor(Config{Session: session, Now: now, Log: log, AskPeers: func(context.Context) error { return *n.answer.Load() }})
		n.Permit = n.monitor.NewPermit(ctx, session.Generation())
		n.SetMode(mode)
		tasks.Go(func() { n.monitor.Run(ctx) })
		tasks.Go(func() {
			defer close(n.ended)
			n.endErr = n.Watch(func(context.Context) error { n.checks.Add(1); return *n.fence.Load() })
			n.endedAt = time.Since(n.began)
		})

		synctest.Wait()
		n.isAway.Store(true)
		test(t, n)
	})
}

// at waits until the outage has lasted this long.
func (n *node) at(elapsed time.Duration) {
	<-time.After(elapsed - time.Since(n.began))
	synctest.Wait()
}

func (n *node) mustRun(t *testing.T) {
	t.Helper()
	select {
	case <-n.ended:
		t.Fatalf("the run has ended after %v: %v", n.endedAt, n.endErr)
	default:
	}
}

func (n *node) mustEnd(t *testing.T, from, to time.Duration, want error) {
	t.Helper()
	n.at(to)
	select {
	case <-n.ended:
		if n.endedAt < from || n.endedAt > to || !errors.Is(n.endErr, want) {
			t.Errorf("the run has ended after %v with %v, want %v to %v and %v", n.endedAt, n.endErr, from, to, want)
		}
	default:
		t.Fatalf("the run has not ended after %v", to)
	}
}

func TestARunWaitsForItsLeaseAndContinuesWithIt(t *testing.T) {
	inOutage(t, Fenced, errSilent, func(t *testing.T, n *node) {
		n.at(gateLife)
		time.AfterFunc(2*time.Second, func() { n.isAway.Store(false) })
		var gates sync.WaitGroup
		for name, gate := range map[string]func() error{"Gate": n.Gate, "FencedGate": n.FencedGate, "RunGate": n.RunGate} {
			gates.Go(func() {
				if err := gate(); err != nil || n.isAway.Load() {
					t.Errorf("%s returned %v after %v", name, err, time.Since(n.began))
				}
			})
		}

		gates.Wait()
		n.at(time.Minute)
		n.mustRun(t)
		if state := n.monitor.State(); state != (State{}) || n.monitor.LacksCoordinator() {
			t.Errorf("after the outage: %+v", state)
		}
	})
}

func TestANodeThatAloneIsCutOffEndsItsRunsAfterOneTTL(t *testing.T) {
	for _, mode := range []Mode{Waits, Fenced, Listens} {
		inOutage(t, mode, errSilent, func(t *testing.T, n *node) {
			n.mustEnd(t, gateLife+ttl, gateLife+ttl, lease.ErrGateClosed)

			// Its runs are gone, so a late agreement must not make it ready.
			n.answer.Store(new(error))
			n.at(time.Minute)
			if state := n.monitor.State(); state.Continues || state.Why != errSilent.Error() || n.FencedGate() == nil {
				t.Errorf("%+v", state)
			}
		})
	}
}

// The process notices only after a freeze that its gate has closed.
func TestTheWaitBeginsWhenTheProcessWakes(t *testing.T) {
	inOutage(t, Waits, errSilent, func(t *testing.T, n *node) {
		n.jump.Store(int64(time.Minute))
		n.at(gateLife + time.Second)
		n.isAway.Store(false)
		n.at(time.Minute)
		n.mustRun(t)
	})
}

func TestALostLeaseEndsARunDespiteAnAgreement(t *testing.T) {
	inOutage(t, Fenced, nil, func(t *testing.T, n *node) {
		n.at(time.Minute)
		n.isLost.Store(true)
		n.mustEnd(t, time.Minute, time.Minute+time.Second, lease.ErrGateClosed)
		if n.FencedGate() == nil {
			t.Error("the gate is open")
		}
	})
}

func TestFencedRunsAndListenersContinueWithoutAPauseUntilTheLimit(t *testing.T) {
	for _, mode := range []Mode{Fenced, Listens} {
		inOutage(t, mode, nil, func(t *testing.T, n *node) {
			for elapsed := time.Duration(0); elapsed < Limit; elapsed += 100 * time.Millisecond {
				if n.at(elapsed); n.IsPaused() || n.monitor.State().InDoubt != n.monitor.State().Continues {
					t.Fatalf("mode %d pauses after %v", mode, elapsed)
				}
			}

			if err := n.Gate(); (err == nil) != (mode == Listens) {
				t.Errorf("mode %d: the gate of unfenced steps returns %v", mode, err)
			}

			n.mustEnd(t, Limit, Limit+gateLife+ttl, lease.ErrGateClosed)
			if why := n.monitor.State().Why; !strings.Contains(why, "15m") {
				t.Error(why)
			}
		})
	}
}

func TestOtherRunsOnlyFinishTheirFencedCommit(t *testing.T) {
	inOutage(t, Waits, nil, func(t *testing.T, n *node) {
		n.at(gateLife)
		if err := n.FencedGate(); err != nil || time.Since(n.began) != gateLife {
			t.Errorf("the commit waited until %v: %v", time.Since(n.began), err)
		}

		if err := n.RunGate(); err == nil {
			t.Error("the pipeline continues")
		}

		n.mustEnd(t, gateLife+agreedWaits*ttl, gateLife+agreedWaits*ttl, lease.ErrGateClosed)
	})
}

func TestAnAgreementExpires(t *testing.T) {
	t.Run("when a node falls silent", func(t *testing.T) {
		inOutage(t, Fenced, nil, func(t *testing.T, n *node) {
			n.at(time.Minute)
			n.answer.Store(&errSilent)
			if n.at(time.Minute + gateLife); !n.IsPaused() {
				t.Error("the run continues")
			}

			n.mustEnd(t, time.Minute+ttl, time.Minute+gateLife+ttl, lease.ErrGateClosed)
		})
	})
	t.Run("in a freeze", func(t *testing.T) {
		inOutage(t, Fenced, nil, func(t *testing.T, n *node) {
			n.at(time.Minute)
			if n.jump.Store(int64(gateLife)); !n.IsPaused() {
				t.Error("a process that wakes up continues without asking")
			}

			if err := n.RunGate(); err != nil {
				t.Errorf("after the next answer: %v", err)
			}
		})
	})
}

func TestARunThatContinuesEndsWhenItsFenceHasMoved(t *testing.T) {
	inOutage(t, Fenced, nil, func(t *testing.T, n *node) {
		n.at(time.Minute)
		moved := errors.New("fenced")
		n.fence.Store(&moved)
		n.mustEnd(t, time.Minute, time.Minute+fenceInterval, moved)
		if checks := n.checks.Load(); checks > 13 {
			t.Errorf("%d checks in a minute", checks)
		}
	})
}

func TestAnUnfencedCallInProgressEndsItsRunBeforeTheLeaseCanEnd(t *testing.T) {
	for _, answer := range []error{nil, errSilent} {
		inOutage(t, Waits, answer, func(t *testing.T, n *node) {
			n.Unfenced.Begin()
			n.mustEnd(t, gateLife, ttl-time.Millisecond, lease.ErrGateClosed)
		})
	}

	inOutage(t, Waits, errSilent, func(t *testing.T, n *node) {
		n.Unfenced.Begin()
		n.at(gateLife)
		time.AfterFunc(2*time.Second, func() { n.isAway.Store(false) })
		if err := n.Gate(); err != nil {
			t.Errorf("a call that waits at the gate: %v", err)
		}

		n.mustRun(t)
	})
}
