package outage

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
)

// Permit has the gates of one run. Each gate waits while the lease is in doubt, and returns lease.ErrGateClosed once
// the doubt has lasted too long, the lease is lost, or the run has ended. It is safe for concurrent use.
type Permit struct {
	monitor    *Monitor
	run        context.Context
	generation uint64
	mode       atomic.Int32
	// Unfenced counts the calls of the run's pipeline and of its only output. Its other parts use Calls.Fork.
	Unfenced Calls

	mu    sync.Mutex
	calls []*Calls
}

// NewPermit returns the permit of a run under a generation of the lease. Its mode is Waits.
func (m *Monitor) NewPermit(run context.Context, generation uint64) *Permit {
	p := &Permit{monitor: m, run: run, generation: generation}
	p.Unfenced.permit, p.calls = p, []*Calls{&p.Unfenced}

	return p
}

// SetMode is called when the run is open. No run starts in an outage.
func (p *Permit) SetMode(mode Mode) { p.mode.Store(int32(mode)) }

func (p *Permit) currentMode() Mode { return Mode(p.mode.Load()) }

// Gate is connectors.Claim.Gate. It needs a proven lease, unless the run is a listener.
func (p *Permit) Gate() error { return p.Unfenced.Gate() }

// FencedGate is connectors.Claim.FencedGate. An agreement opens it for each run, so a transaction that has begun
// doesn't hold its locks and its connection while others need them.
func (p *Permit) FencedGate() error { return p.await(true) }

// RunGate is the gate of the pipeline, before it reads, writes and settles.
func (p *Permit) RunGate() error { return p.await(p.currentMode() != Waits) }

// IsPaused reports whether RunGate is closed now.
func (p *Permit) IsPaused() bool { return !p.isOpen(p.currentMode() != Waits) }

func (p *Permit) isOpen(takesAgreement bool) bool {
	return p.monitor.cfg.Session.GateOf(p.generation) == nil || takesAgreement && p.monitor.isAgreed(p.generation)
}

func (p *Permit) await(takesAgreement bool) error {
	for !p.isOpen(takesAgreement) {
		changed := p.monitor.changed.Changed()
		if p.isOpen(takesAgreement) {
			break
		}

		if p.hasExpired(p.monitor.currentDoubt(), takesAgreement) || wait.For(p.run, changed) != nil {
			return lease.ErrGateClosed
		}
	}

	return nil
}

func (p *Permit) hasExpired(d doubt, takesAgreement bool) bool {
	return !p.monitor.isHeld(p.generation) || d.phase == over || d.hasWaited && !takesAgreement
}

// fenceInterval is how often a run that continues looks for a successor.
const fenceInterval = 5 * time.Second

// Watch returns when the run has ended, or with the reason why it must end.
//
// An idle run makes no commit that a fence could refuse, but it may hold a slot that its successor needs. So
// checkFence is called regularly while a fenced run continues.
func (p *Permit) Watch(checkFence func(context.Context) error) error {
	var checkedAt time.Duration
	for p.run.Err() == nil {
		changed := p.monitor.changed.Changed()
		d, mode := p.monitor.currentDoubt(), p.currentMode()

		// A call that is still in progress can't be paused. A client that retries it might overtake the next owner.
		mayOvertake := d.isLate && mode != Listens && p.isCalling() && !p.isOpen(false)
		if mayOvertake || p.IsPaused() && p.hasExpired(d, mode != Waits) {
			return lease.ErrGateClosed
		}

		// Changes of the doubt must not put off the next check.
		checkedAt = max(checkedAt, d.since)
		if d.phase != agreed || mode != Fenced {
			_ = wait.For(p.run, changed)
		} else if err := p.checkUntil(changed, &checkedAt, checkFence); err != nil && p.run.Err() == nil {
			return err
		}
	}

	return nil
}

func (p *Permit) isCalling() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.calls, func(c *Calls) bool { return c.count.Load() > 0 })
}

// checkUntil calls checkFence every fenceInterval after checkedAt, until changed is closed.
func (p *Permit) checkUntil(changed <-chan struct{}, checkedAt *time.Duration, checkFence func(context.Context) error) error {
	ctx, cancel := context.WithCancel(p.run)
	defer cancel()
	go func() {
		defer cancel()
		_ = wait.For(ctx, changed)
	}()

	for wait.Sleep(ctx, *checkedAt+fenceInterval-p.monitor.cfg.Now()) == nil {
		try, cancelTry := context.WithTimeout(ctx, fenceInterval)
		err := checkFence(try)
		cancelTry()
		if err == nil {
			*checkedAt = p.monitor.cfg.Now()
		} else if ctx.Err() == nil {
			return err
		}
	}

	return nil
}

// Calls counts the calls in progress that no fence would refuse, for one part of a run. Begin and End accept nil.
type Calls struct {
	permit *Permit
	count  atomic.Int32
}

// Fork returns the count of another part of the run. Gate can't tell whether its caller is within a call. With a
// shared count, a part that waits between two calls would hide a call of another part.
func (c *Calls) Fork() *Calls {
	p, fork := c.permit, &Calls{permit: c.permit}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.calls = append(p.calls, fork)

	return fork
}

// Gate is Permit.Gate for this part.
func (c *Calls) Gate() error {
	if c.permit.isOpen(false) {
		return nil
	}

	// A call that waits here has no effect.
	c.End()
	defer c.Begin()
	return c.permit.await(c.permit.currentMode() == Listens)
}

// Begin notes the start of a call.
func (c *Calls) Begin() {
	if c != nil {
		c.count.Add(1)
	}
}

// End notes the end of a call.
func (c *Calls) End() {
	if c != nil {
		c.count.Add(-1)
	}
}
