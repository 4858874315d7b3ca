package raft

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/kv"
)

// lessor runs the lease timers on the leader. When a timer expires, it proposes to end
// the lease; the log entry then ends it. A new leader restarts all timers, because only
// the old leader knew the remaining times.
type lessor struct {
	store *kv.Store
	// expire proposes to end a lease. It returns true if the proposal can never be
	// applied.
	expire func(lease.LeaseID) (surelyNot bool)

	mu      sync.Mutex
	term    uint64 // 0 while not leading
	leases  map[lease.LeaseID]*leaseTimer
	awakeAt time.Time // when the process was last seen running
	wg      sync.WaitGroup
}

// lessorTick is the time between two calls of tick. A gap of twice that is a stall.
const lessorTick = 250 * time.Millisecond

type leaseTimer struct {
	ttl      time.Duration
	deadline time.Time
	timer    *time.Timer
	expiring bool // its end is proposed, so a keepalive is too late
}

// start starts the timers of all leases. All entries of earlier terms must be applied.
func (l *lessor) start(term uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stopTimers()
	l.term, l.leases, l.awakeAt = term, map[lease.LeaseID]*leaseTimer{}, time.Now()
	for id, ttl := range l.store.Leases() {
		l.addLease(id, ttl)
	}
}

// stop stops all timers when this member no longer leads.
func (l *lessor) stop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stopTimers()
}

func (l *lessor) stopTimers() {
	for _, leaseTimer := range l.leases {
		leaseTimer.timer.Stop()
	}

	l.term, l.leases = 0, nil
}

// addLease starts the timer of a lease. The caller holds l.mu.
func (l *lessor) addLease(id lease.LeaseID, ttl time.Duration) {
	if l.term == 0 || l.leases[id] != nil {
		return
	}

	term := l.term
	l.leases[id] = &leaseTimer{ttl: ttl, deadline: time.Now().Add(ttl), timer: time.AfterFunc(ttl, func() { l.onTimer(term, id) })}
}

// onGranted and onRevoked are called after the entry was applied.
func (l *lessor) onGranted(outcome kv.Outcome) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if ttl, ok := l.store.TTL(outcome.Lease); ok {
		l.addLease(outcome.Lease, ttl)
	}
}

func (l *lessor) onRevoked(id lease.LeaseID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if leaseTimer := l.leases[id]; leaseTimer != nil {
		leaseTimer.timer.Stop()
		delete(l.leases, id)
	}
}

var errExpiring = errors.New("raft: the lease is expiring")

// renew restarts the timer of a lease. term is the term in which this member was
// confirmed as the leader.
func (l *lessor) renew(term uint64, id lease.LeaseID) (time.Duration, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.term != term {
		return 0, errNotLeader
	}

	leaseTimer := l.leases[id]
	if leaseTimer == nil {
		return 0, lease.ErrLeaseNotFound
	}

	if leaseTimer.expiring {
		return 0, errExpiring
	}

	leaseTimer.deadline = time.Now().Add(leaseTimer.ttl)
	leaseTimer.timer.Reset(leaseTimer.ttl)
	return leaseTimer.ttl, nil
}

// tick notes that the process is running.
func (l *lessor) tick() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.discountStall()
}

// discountStall gives the leases back the time in which this process didn't run, since nobody could renew
// them. A lease that ends later is always safe. The caller holds l.mu.
func (l *lessor) discountStall() {
	now := time.Now()
	if stall := now.Sub(l.awakeAt); stall > 2*lessorTick {
		for _, leaseTimer := range l.leases {
			leaseTimer.deadline = now.Add(min(leaseTimer.deadline.Sub(now)+stall, leaseTimer.ttl))
		}
	}

	l.awakeAt = now
}

// onTimer proposes to end a lease whose deadline has passed.
func (l *lessor) onTimer(term uint64, id lease.LeaseID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	leaseTimer := l.leases[id]
	if l.term != term || leaseTimer == nil || leaseTimer.expiring {
		return
	}

	l.discountStall()
	if left := time.Until(leaseTimer.deadline); left > 0 {
		leaseTimer.timer.Reset(left)
		return
	}

	leaseTimer.expiring = true
	l.wg.Go(func() {
		if !l.expire(id) {
			return // it is applied, or this member no longer leads
		}

		l.mu.Lock()
		defer l.mu.Unlock()
		if l.term == term && l.leases[id] == leaseTimer {
			leaseTimer.expiring = false
			leaseTimer.timer.Reset(100 * time.Millisecond)
		}
	})
}

// confirmer checks that this member still leads, in rounds that callers share. A caller
// always waits for a round that begins after its call.
type confirmer struct {
	prove func() (term uint64, err error)
	// startTask starts a goroutine unless the member is closing.
	startTask func(func()) bool

	mu        sync.Mutex
	next      *leadershipRound
	isRunning bool
}

type leadershipRound struct {
	done chan struct{}
	term uint64
	err  error
}

// confirm returns a term in which this member led after the call had begun.
func (c *confirmer) confirm(ctx context.Context) (uint64, error) {
	c.mu.Lock()
	if c.next == nil {
		if !c.isRunning {
			if !c.startTask(c.runRounds) {
				c.mu.Unlock()
				return 0, errNotLeader
			}

			c.isRunning = true
		}

		c.next = &leadershipRound{done: make(chan struct{})}
	}

	leadershipRound := c.next
	c.mu.Unlock()
	if err := wait.For(ctx, leadershipRound.done); err != nil {
		return 0, err
	}

	return leadershipRound.term, leadershipRound.err
}

func (c *confirmer) runRounds() {
	for {
		c.mu.Lock()
		leadershipRound := c.next
		c.next = nil
		if leadershipRound == nil {
			c.isRunning = false
			c.mu.Unlock()
			return
		}

		c.mu.Unlock()
		leadershipRound.term, leadershipRound.err = c.prove()
		close(leadershipRound.done)
	}
}
