package lease

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cenkalti/backoff/v6"

	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// MinTTL is the shortest TTL of a session's lease. With less, a short pause of the
// process or of the coordinator's leader would end the lease.
const MinTTL = 2 * time.Second

// SessionOptions configures a Session.
type SessionOptions struct {
	// TTL is the TTL of the node's lease, at least MinTTL; default 3 s.
	TTL time.Duration
	// Margin is the time between the closing of the gate and the earliest end of the
	// lease; default TTL/5.
	Margin time.Duration
	// Interval is the time between keepalives; default TTL/5.
	Interval time.Duration
	// TryTimeout bounds each call to the coordinator; default 70 % of Interval.
	TryTimeout time.Duration
	// Now is a clock that never stops; default Boottime. Simulations set their own.
	Now func() time.Duration
	// Register writes the keys that the node binds to its lease, such as its Node key.
	// It is called once for each new lease, before the gate opens, and has TTL/2 to
	// finish. Errors are retried; after ErrLeaseNotFound with a new lease.
	Register func(ctx context.Context, id LeaseID) error
	// Key is a key that the session reads regularly. It renews the lease only while
	// these reads succeed (see isReachable). "" disables this.
	Key string
	// Log defaults to slog.Default().
	Log *slog.Logger
}

func (o *SessionOptions) defaults() error {
	o.TTL = cmp.Or(o.TTL, 3*time.Second)
	if o.TTL < MinTTL {
		return fmt.Errorf("lease: a TTL of %v is below the minimum of %v", o.TTL, MinTTL)
	}

	o.Margin = cmp.Or(o.Margin, o.TTL/5)
	o.Interval = cmp.Or(o.Interval, o.TTL/5)
	o.TryTimeout = cmp.Or(o.TryTimeout, o.Interval*7/10)

	if o.Margin+o.Interval >= o.TTL {
		return fmt.Errorf("lease: margin %v plus keepalive interval %v must be less than the TTL of %v", o.Margin, o.Interval, o.TTL)
	}

	if o.Now == nil {
		o.Now = Boottime
	}

	o.Log = cmp.Or(o.Log, slog.Default())
	return nil
}

// Session maintains the lease of a node. Every write of the node must pass the
// session's gate, which is open only while the lease is provably alive. Safe for
// concurrent use.
type Session struct {
	coordinator Coordinator
	options     SessionOptions

	// held is the current lease. It is replaced, never changed.
	held atomic.Pointer[heldLease]
	// lastRead is when a read of Key last succeeded, by options.Now.
	lastRead atomic.Int64

	mu       sync.Mutex
	gateOpen bool // as last signalled through changed
	changed  wait.Signal
	timer    *time.Timer
	stop     context.CancelFunc // ends Run
	done     chan struct{}      // closed when Run returns
	closed   bool
}

// heldLease is a lease that was granted and registered.
type heldLease struct {
	id         LeaseID
	generation uint64
	// deadline is when the gate closes: the time at which the last successful keepalive
	// (or the grant) was sent, plus TTL, minus margin. The coordinator started its TTL
	// later, so the lease ends after the deadline.
	deadline time.Duration
}

func (h *heldLease) isAliveAt(now time.Duration) bool { return h.id != 0 && now < h.deadline }

// NewSession returns a session. Its gate is closed until Run has a lease.
func NewSession(coordinator Coordinator, options SessionOptions) (*Session, error) {
	if err := options.defaults(); err != nil {
		return nil, err
	}

	session := &Session{coordinator: coordinator, options: options}
	session.held.Store(&heldLease{})
	return session, nil
}

// Gate returns nil while the lease is provably alive, else ErrGateClosed. It reads the
// clock at each call. So a process that wakes up finds the gate closed, even before any
// timer has run.
func (s *Session) Gate() error {
	if _, isAlive := s.currentLease(); isAlive || hook.Disabled("gate") {
		return nil
	}

	return ErrGateClosed
}

// GateOf is Gate for a run that began under this generation of the lease. It stays
// closed after the lease was replaced, since the run's ownership ended with the old
// lease.
func (s *Session) GateOf(generation uint64) error {
	if held, isAlive := s.currentLease(); held.generation == generation && isAlive || hook.Disabled("gate") {
		return nil
	}

	return ErrGateClosed
}

// currentLease reads the clock before the lease. In the other order, a slow caller could find
// a lease expired that was renewed in time, and would wait for a signal that never comes.
func (s *Session) currentLease() (held *heldLease, isAlive bool) {
	now := s.options.Now()
	held = s.held.Load()
	return held, held.isAliveAt(now)
}

// Lease returns the current lease, 0 before the first. The lease may have ended: see
// Gate.
func (s *Session) Lease() LeaseID { return s.held.Load().id }

// Generation returns the number of leases so far.
func (s *Session) Generation() uint64 { return s.held.Load().generation }

// Changed returns a channel that is closed when the gate opens or closes, or when the
// lease ends or is replaced. Get the channel before you check the state.
func (s *Session) Changed() <-chan struct{} { return s.changed.Changed() }

// Run obtains a lease, keeps it alive and replaces it if it ends, until ctx ends or
// Close is called. It returns ctx's error, or nil after Close. Call it once. After Run
// returns, Close revokes the lease, or it expires.
func (s *Session) Run(ctx context.Context) error {
	outer := ctx
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s.mu.Lock()
	if s.closed || s.done != nil {
		s.mu.Unlock()
		return errors.New("lease: session is already running or closed")
	}

	s.stop, s.done = cancel, make(chan struct{})
	defer close(s.done)
	s.mu.Unlock()

	for ctx.Err() == nil {
		id, sent, ok := s.grantLease(ctx)
		if ok && s.registerNode(ctx, id) {
			s.setLease(&heldLease{id: id, generation: s.Generation() + 1, deadline: s.gateDeadline(sent)})
			s.holdLease(ctx, id, sent)
		} else if ok {
			// Without its registration the lease is useless.
			s.revokeLease(ctx, id)
			_ = wait.Sleep(ctx, s.options.Interval)
		}
	}

	return outer.Err()
}

func (s *Session) gateDeadline(sent time.Duration) time.Duration {
	return sent + s.options.TTL - s.options.Margin
}

// newBackoff returns the pauses between failed attempts.
func (s *Session) newBackoff() *backoff.ExponentialBackOff {
	pause := backoff.NewExponentialBackOff()
	pause.InitialInterval = s.options.Interval / 16
	pause.MaxInterval = s.options.Interval / 2 // runs that wait have little time left after an outage
	return pause
}

// grantLease requests a lease until it gets one or ctx ends.
func (s *Session) grantLease(ctx context.Context) (id LeaseID, sent time.Duration, ok bool) {
	pause := s.newBackoff()
	for ctx.Err() == nil {
		sent = s.options.Now()
		// Unlike a keepalive, a grant waits for disks. Giving up too early leaves an
		// unused lease, whose end causes another write.
		tryCtx, cancel := context.WithTimeout(ctx, s.options.TTL/2)
		id, err := s.coordinator.Grant(tryCtx, s.options.TTL)
		cancel()
		if err == nil {
			return id, sent, true
		}

		if ctx.Err() == nil {
			s.options.Log.Debug("lease not granted", "error", err)
		}

		_ = wait.Sleep(ctx, pause.NextBackOff())
	}

	return 0, 0, false
}

// registerNode calls Register until it succeeds. It returns false if time runs out or the lease has ended.
func (s *Session) registerNode(ctx context.Context, id LeaseID) bool {
	if s.options.Register == nil {
		return true
	}

	ctx, cancel := context.WithTimeout(ctx, s.options.TTL/2)
	defer cancel()
	pause := s.newBackoff()
	for {
		err := s.options.Register(ctx, id)
		if err == nil {
			return true
		}

		if errors.Is(err, ErrLeaseNotFound) || wait.Sleep(ctx, pause.NextBackOff()) != nil {
			s.options.Log.Warn("node not registered under its lease, will try a new one", "error", err)
			return false
		}
	}
}

// revokeLease tries once. If it fails, the lease expires.
func (s *Session) revokeLease(ctx context.Context, id LeaseID) {
	ctx, cancel := context.WithTimeout(ctx, s.options.TryTimeout)
	defer cancel()
	if err := s.coordinator.Revoke(ctx, id); err != nil {
		s.options.Log.Debug("lease not revoked", "lease", id, "error", err)
	}
}

// holdLease keeps the lease alive and reads Key, until the lease ends or ctx ends.
func (s *Session) holdLease(ctx context.Context, id LeaseID, sent time.Duration) {
	ctx, cancel := context.WithCancel(ctx)
	var reading sync.WaitGroup
	defer reading.Wait()
	defer cancel()

	s.lastRead.Store(int64(s.options.Now()))
	if s.options.Key != "" {
		reading.Go(func() { s.pollKey(ctx) })
	}

	s.keepAlive(ctx, id, sent)
}

// pollKey reads Key regularly and stores when it last succeeded.
func (s *Session) pollKey(ctx context.Context) {
	pause, next := s.newBackoff(), s.options.Interval
	for wait.Sleep(ctx, next) == nil {
		tryCtx, cancel := context.WithTimeout(ctx, s.readTimeout())
		_, _, err := s.coordinator.Get(tryCtx, s.options.Key)
		cancel()
		if err != nil {
			next = pause.NextBackOff()
			continue
		}

		s.lastRead.Store(int64(s.options.Now()))
		pause.Reset()
		next = s.options.Interval
	}
}

// readTimeout returns how long the lease is renewed without a successful read.
func (s *Session) readTimeout() time.Duration { return s.options.TTL - s.options.Margin }

// isReachable reports whether the coordinator's answers reach this node. Keepalives
// don't prove it: they renew the lease even if their answers are lost, or if a member
// with a bad disk receives no changes. The node would then own partitions forever
// without running them.
func (s *Session) isReachable() bool {
	return s.options.Key == "" || s.options.Now()-time.Duration(s.lastRead.Load()) < s.readTimeout()
}

// keepAlive renews the lease until it ends or ctx ends. sent is when the grant was
// sent.
func (s *Session) keepAlive(ctx context.Context, id LeaseID, sent time.Duration) {
	pause := s.newBackoff()
	next := max(0, s.options.Interval-(s.options.Now()-sent))
	silent := false
	for wait.Sleep(ctx, next) == nil {
		if !s.isReachable() {
			if !silent {
				s.options.Log.Warn("lease not renewed: the coordinator answers no reads of this node", "lease", id, "for", s.readTimeout())
			}

			silent, next = true, s.options.Interval/16
			continue
		}

		silent = false

		sent := s.options.Now() // before the request: see heldLease.deadline
		tryCtx, cancel := context.WithTimeout(ctx, s.options.TryTimeout)
		_, err := s.coordinator.KeepAlive(tryCtx, id)
		cancel()
		switch {
		case err == nil:
			held := s.held.Load()
			s.setLease(&heldLease{id: id, generation: held.generation, deadline: s.gateDeadline(sent)})
			pause.Reset()
			next = max(0, s.options.Interval-(s.options.Now()-sent))
		case errors.Is(err, ErrLeaseNotFound):
			held := s.held.Load()
			s.setLease(&heldLease{generation: held.generation})
			s.options.Log.Warn("the node's lease ended", "lease", id)
			return
		default:
			if ctx.Err() == nil {
				s.options.Log.Debug("lease not kept alive", "lease", id, "error", err)
			}

			// A try that has timed out was pause enough. After an election, the gate has little time left.
			next = max(0, pause.NextBackOff()-(s.options.Now()-sent))
		}
	}
}

// setLease replaces the current lease and signals the change.
func (s *Session) setLease(next *heldLease) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}

	previous := s.held.Swap(next)
	if s.gateOpen && !previous.isAliveAt(s.options.Now()) {
		// The timer is late, but callers of Gate may have found the gate closed and wait for it.
		s.changed.Notify()
	}

	if next.id == 0 && !s.gateOpen {
		s.changed.Notify() // runs wait for this lease
	}

	s.updateGate(previous.generation != next.generation)
}

// updateGate signals if the gate opened or closed, and starts the timer for its next
// closing. The caller holds s.mu.
func (s *Session) updateGate(fresh bool) {
	held := s.held.Load()
	now := s.options.Now()
	open := held.isAliveAt(now)
	if open != s.gateOpen || fresh {
		switch {
		case open && fresh:
			s.options.Log.Debug("gate open on a new lease", "lease", held.id)
		case open:
			s.options.Log.Info("gate open again", "lease", held.id)
		default:
			s.options.Log.Warn("gate closed: the lease cannot be proven alive", "lease", held.id)
		}

		s.gateOpen = open
		s.changed.Notify()
	}

	if s.timer != nil {
		s.timer.Stop()
		s.timer = nil
	}

	if open {
		s.timer = time.AfterFunc(held.deadline-now, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			if !s.closed {
				s.updateGate(false)
			}
		})
	}
}

// Close closes the gate, ends Run and revokes the lease, which deletes all keys bound
// to it. If the revocation fails, the lease expires.
func (s *Session) Close(ctx context.Context) error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil
	}

	held := s.held.Load()
	s.held.Store(&heldLease{generation: held.generation})
	s.closed, s.gateOpen = true, false
	s.changed.Notify()
	if s.timer != nil {
		s.timer.Stop()
	}

	stop, done := s.stop, s.done
	s.mu.Unlock()
	if done != nil {
		stop()
		_ = wait.For(ctx, done)
	}

	if held.id == 0 {
		return nil
	}

	if err := s.coordinator.Revoke(ctx, held.id); err != nil {
		return fmt.Errorf("lease: revoke %d: %w", held.id, err)
	}

	return nil
}
