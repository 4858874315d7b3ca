// Package outage decides what the runs of a node do while it can't prove its lease.
//
// A doubt is a pause. Runs wait for one TTL, and keep their epoch if the same lease returns. Then they end, to free
// their slots, locks and messages for the next owner. A lost lease ends them at once.
//
// If each known node answers that it lacks the coordinator too, the nodes agree on an outage, and none of them takes
// a partition over. Runs that are safe without a lease then continue (see Mode). The agreement isn't what makes
// them safe, since a new node may reach the coordinator unseen. It only keeps them out of a successor's way.
//
// A run has three gates. An agreement expires like a keepalive, and opens some of them:
//
//   - Claim.Gate comes before DDL, deleting files, handlers and unfenced writes. It opens for listeners, which have
//     no successor.
//   - Claim.FencedGate comes before a commit that compares the record. It opens for all runs, so that none keeps its
//     locks.
//   - The pipeline's gate comes before reading, writing and settling. It opens for fenced runs and listeners.
//
// A fenced run that is idle rereads its fence every five seconds, so that it frees its slot. A purge claims each
// record first, since such a run has no owner key.
//
// A call in progress can't be paused, and its client may still retry it. So an unfenced call that is busy half a
// margin after the gate has closed ends its run.
package outage

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
)

// Limit is how long runs continue without the coordinator.
const Limit = 15 * time.Minute

// agreedWaits is how many TTLs a run waits that can't continue, if the nodes agree. It has no successor then, but it
// holds memory that the other runs need.
const agreedWaits = 3

// Config configures a Monitor. Only Session and Log are required.
type Config struct {
	Session *lease.Session
	// Now is the clock of the session; default lease.Boottime.
	Now func() time.Duration
	// AskPeers returns nil if each known node answers that it lacks the coordinator. Without it, no run continues.
	AskPeers func(ctx context.Context) error
	Log      *slog.Logger
}

// Monitor follows the lease of a node through its doubts. It is safe for concurrent use.
type Monitor struct {
	cfg    Config
	timing lease.Margins
	// agreedUntil is when the last agreement expires. It counts from when the question was sent, like a keepalive,
	// so a process that wakes up has none.
	agreedUntil atomic.Int64
	renewed     wait.Signal // an agreement follows one that has expired
	changed     wait.Signal // a Permit may decide differently

	mu      sync.Mutex
	doubt   doubt
	refusal error // of the last question
}

// doubt is a period in which the gate is closed. It is zero while the gate is open.
type doubt struct {
	phase phase
	// since is when the process noticed it. After a freeze, that is later than its start, so the session gets the
	// time to ask for its lease. silentSince is the same for the end of the last agreement.
	since, silentSince time.Duration
	// isLate means that half of the margin has passed, so the lease may soon end.
	isLate bool
	// hasWaited means that even an agreement doesn't keep the runs that can't continue.
	hasWaited bool
}

type phase int

const (
	proven phase = iota
	agreed
	waiting
	// over means that all runs have ended.
	over
)

// NewMonitor returns a monitor, which needs Run.
func NewMonitor(cfg Config) *Monitor {
	if cfg.Now == nil {
		cfg.Now = lease.Boottime
	}

	return &Monitor{cfg: cfg, timing: cfg.Session.Margins()}
}

// Run follows the session until ctx ends.
func (m *Monitor) Run(ctx context.Context) {
	var asking sync.WaitGroup
	defer asking.Wait()
	if m.cfg.AskPeers != nil {
		asking.Go(func() { m.askPeers(ctx) })
	}

	timer := time.NewTimer(Limit)
	defer timer.Stop()
	changed, renewed := m.cfg.Session.Changed(), m.renewed.Changed()
	for hasNews := true; ctx.Err() == nil; {
		next, hasChanged := m.update()
		if hasNews || hasChanged {
			m.changed.Notify()
		}

		// Replace only the channel that has fired, or news would be lost if several are ready.
		timer.Reset(next)
		select {
		case <-changed:
			changed, hasNews = m.cfg.Session.Changed(), true
		case <-renewed:
			renewed, hasNews = m.renewed.Changed(), true
		case <-timer.C:
			hasNews = false
		case <-ctx.Done():
		}
	}
}

// update moves the doubt to its present phase, and returns the time until the next one.
func (m *Monitor) update() (next time.Duration, hasChanged bool) {
	m.mu.Lock()
	defer m.mu.Unlock()

	before := m.doubt
	if m.cfg.Session.Gate() == nil {
		m.doubt, m.refusal = doubt{}, nil
		return Limit, before != m.doubt
	}

	now, d := m.cfg.Now(), &m.doubt
	if d.phase == proven {
		d.since = now
	}

	if d.phase <= agreed {
		d.silentSince = now
	}

	var until time.Duration
	switch agreedUntil := time.Duration(m.agreedUntil.Load()); {
	case d.phase != over && now < agreedUntil && m.cfg.Session.Lease() != 0:
		d.phase, until = agreed, agreedUntil
	case now < d.silentSince+m.timing.TTL:
		d.phase, until = waiting, d.silentSince+m.timing.TTL
	default:
		d.phase, until = over, now+Limit
	}

	hasPassed := func(after time.Duration) bool {
		if now < d.since+after {
			until = min(until, d.since+after)
		}

		return now >= d.since+after
	}
	d.isLate, d.hasWaited = hasPassed(m.timing.Margin/2), hasPassed(agreedWaits*m.timing.TTL)

	if d.phase == agreed && before.phase != agreed {
		m.cfg.Log.Warn("no node reaches the coordinator: fenced runs and listeners continue, others wait", "for_up_to", Limit)
	} else if d.phase == over && before.phase != over && m.cfg.Session.Lease() != 0 {
		m.cfg.Log.Warn("all runs end until the coordinator answers", "reason", m.whyNot())
	}

	return until - now, before.phase != d.phase || before.isLate != d.isLate || before.hasWaited != d.hasWaited
}

// LacksCoordinator is this node's answer to the others. It is true before the gate closes, once a keepalive is
// overdue, so that the nodes can agree without a pause.
func (m *Monitor) LacksCoordinator() bool { return m.untilOverdue() <= 0 }

func (m *Monitor) untilOverdue() time.Duration {
	return m.cfg.Session.Margins().Left - (m.timing.TTL - m.timing.Margin - 2*m.timing.Interval)
}

var (
	errLimit      = fmt.Errorf("the outage has lasted for %v", Limit)
	errNotEnabled = errors.New("runs continue only on etcd, and without --pause-without-etcd")
	errNoAnswer   = errors.New("the other nodes have not answered yet")
)

// askPeers renews the agreement while this node lacks the coordinator and has runs that it could help.
func (m *Monitor) askPeers(ctx context.Context) {
	for pause := time.Duration(0); wait.Sleep(ctx, pause) == nil; {
		if pause = m.untilOverdue(); pause > 0 {
			continue
		}

		pause = m.timing.Interval
		if m.cfg.Session.Lease() == 0 || m.currentDoubt().phase == over {
			continue
		}

		err := m.renewAgreement(ctx)
		if err != nil {
			pause /= 4 // the keepalives of the others may be due a little later
		}

		m.mu.Lock()
		m.refusal = err
		m.mu.Unlock()
	}
}

func (m *Monitor) renewAgreement(ctx context.Context) error {
	sent := m.cfg.Now()
	until := sent + m.timing.TTL - m.timing.Margin
	if d := m.currentDoubt(); d.phase != proven {
		until = min(until, d.since+Limit)
	}

	if until <= sent {
		return errLimit
	}

	ctx, cancel := context.WithTimeout(ctx, m.timing.TTL/2)
	defer cancel()
	if err := m.cfg.AskPeers(ctx); err != nil {
		return err
	}

	// Read the clock last. A run that has found the previous agreement expired waits for the signal.
	if previous := time.Duration(m.agreedUntil.Swap(int64(until))); previous <= m.cfg.Now() {
		m.renewed.Notify()
	}

	return nil
}

func (m *Monitor) currentDoubt() doubt {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.doubt
}

// isAgreed reports whether runs of this generation of the lease may continue without its proof.
func (m *Monitor) isAgreed(generation uint64) bool {
	now := m.cfg.Now()
	return now < time.Duration(m.agreedUntil.Load()) && m.isHeld(generation)
}

// isHeld reports whether a generation of the lease may still be alive.
func (m *Monitor) isHeld(generation uint64) bool {
	return m.cfg.Session.Lease() != 0 && m.cfg.Session.Generation() == generation
}

// whyNot says why no run continues. The caller holds m.mu.
func (m *Monitor) whyNot() string {
	switch {
	case m.cfg.AskPeers == nil:
		return errNotEnabled.Error()
	case m.cfg.Session.Lease() == 0:
		return "the node has no lease"
	case m.refusal == nil:
		return errNoAnswer.Error()
	}

	return m.refusal.Error()
}

// State describes the doubt of a node. It is zero while the lease is proven.
type State struct {
	InDoubt bool
	// For is how long the doubt has lasted.
	For time.Duration
	// Continues means that fenced runs and listeners continue. Otherwise Why says why not.
	Continues bool
	Why       string
}

// State returns the present state.
func (m *Monitor) State() State {
	if m.cfg.Session.Gate() == nil {
		return State{}
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	state := State{InDoubt: true, Continues: m.doubt.phase != over && m.isAgreed(m.cfg.Session.Generation())}
	if m.doubt.phase != proven {
		state.For = m.cfg.Now() - m.doubt.since
	}

	if !state.Continues {
		state.Why = m.whyNot()
	}

	return state
}
