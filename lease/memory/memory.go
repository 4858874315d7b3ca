// Package memory is a coordinator within one process, for tests and simulation. Leases
// use the clock of package time, so testing/synctest controls them. Each Client of a
// Store simulates the connection of one node. It can be disconnected or lose replies.
package memory

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/internal/timeline"
	"github.com/mqbridge/mqb/lease/kv"
)

// Options configures a Store.
type Options struct {
	// History bounds the history for watches.
	History kv.Options
}

// Store is the state that all its clients share.
type Store struct {
	kv        *kv.Store
	revisions timeline.Timeline

	mu     sync.Mutex
	leases map[lease.LeaseID]*timedLease
	closed bool
	// isStopped means that no lease expires.
	isStopped bool
}

// timedLease is a lease with its timer.
type timedLease struct {
	ttl      time.Duration
	deadline time.Time
	timer    *time.Timer
}

func (l *timedLease) renew() {
	l.deadline = time.Now().Add(l.ttl)
	l.timer.Reset(l.ttl)
}

// NewStore returns an empty store. Close it after its clients.
func NewStore(o Options) *Store {
	return &Store{kv: kv.New(o.History), leases: map[lease.LeaseID]*timedLease{}}
}

// New returns a client with its own store. Closing the client closes both.
func New() *Client {
	client := NewStore(Options{}).Client()
	client.ownsStore = true
	return client
}

// Client returns a new connection to the store.
func (s *Store) Client() *Client {
	return &Client{store: s, closed: make(chan struct{}), up: newClosedChannel()}
}

// Close ends all watches and stops the timers of all leases.
func (s *Store) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for _, held := range s.leases {
		held.timer.Stop()
	}

	s.kv.Close()
	return nil
}

// StopTimers keeps leases from expiring, as in an etcd that is down. restart gives each lease its full TTL again.
func (s *Store) StopTimers() (restart func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isStopped = true

	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.isStopped = false
		for _, held := range s.leases {
			held.renew()
		}
	}
}

func (s *Store) grantLease(ttl time.Duration) (lease.LeaseID, error) {
	if ttl <= 0 {
		return 0, fmt.Errorf("memory: invalid TTL %v", ttl)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return 0, lease.ErrClosed
	}

	id := s.kv.Grant(ttl)
	s.leases[id] = &timedLease{
		ttl:      ttl,
		deadline: time.Now().Add(ttl),
		timer:    time.AfterFunc(ttl, func() { s.expireLease(id) }),
	}
	return id, nil
}

func (s *Store) keepAlive(id lease.LeaseID) (time.Duration, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	held := s.leases[id]
	if held == nil {
		return 0, lease.ErrLeaseNotFound
	}

	held.renew()
	return held.ttl, nil
}

func (s *Store) revokeLease(id lease.LeaseID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if held := s.leases[id]; held != nil {
		held.timer.Stop()
		delete(s.leases, id)
	}

	s.kv.Revoke(id)
}

// expireLease ends a lease, unless a keepalive has just extended it.
func (s *Store) expireLease(id lease.LeaseID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	held := s.leases[id]
	if s.closed || s.isStopped || held == nil || time.Now().Before(held.deadline) {
		return
	}

	delete(s.leases, id)
	s.kv.Revoke(id)
}

// Fault says how one call of a client fails.
type Fault uint8

const (
	// FaultNone lets the call through.
	FaultNone Fault = iota
	// FaultRefuse fails the call before it has an effect.
	FaultRefuse
	// FaultLoseReply lets the call take effect and then fails it.
	FaultLoseReply
)

// Client is one connection. It implements lease.Coordinator.
type Client struct {
	store     *Store
	ownsStore bool

	mu       sync.Mutex
	up       chan struct{} // closed while available
	down     bool
	fault    func(call string) Fault
	isClosed bool
	closed   chan struct{}
}

var _ lease.Coordinator = (*Client)(nil)

func newClosedChannel() chan struct{} {
	closed := make(chan struct{})
	close(closed)
	return closed
}

// SetAvailable disconnects the client (false) or connects it again. While it is
// disconnected, calls return ErrUnavailable and watches are silent.
func (c *Client) SetAvailable(up bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case up && c.down:
		c.down = false
		close(c.up)
	case !up && !c.down:
		c.down = true
		c.up = make(chan struct{})
	}
}

// SetFault sets a function that chooses the fault of each call. Calls are named "get",
// "list", "txn", "grant", "keepalive" and "revoke". nil removes it.
func (c *Client) SetFault(f func(call string) Fault) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.fault = f
}

// startCall returns the injected errors of a call. err fails it before it has an effect, and after
// fails it afterwards.
func (c *Client) startCall(ctx context.Context, call string) (after, err error) {
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("%s: %w: %w", call, lease.ErrUnavailable, err)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isClosed {
		return nil, lease.ErrClosed
	}

	fault := FaultNone
	if c.fault != nil {
		fault = c.fault(call)
	}

	if c.down {
		fault = FaultRefuse
	}

	switch fault {
	case FaultRefuse:
		return nil, fmt.Errorf("%s: %w", call, lease.ErrUnavailable)
	case FaultLoseReply:
		return fmt.Errorf("%s: reply lost: %w", call, lease.ErrUnavailable), nil
	}

	return nil, nil
}

func (c *Client) Get(ctx context.Context, key string) (*lease.KV, int64, error) {
	after, err := c.startCall(ctx, "get")
	if err = cmp.Or(err, after); err != nil {
		return nil, 0, err
	}

	kv, rev := c.store.kv.Get(key)
	return kv, rev, nil
}

func (c *Client) List(ctx context.Context, prefix string) ([]lease.KV, int64, error) {
	after, err := c.startCall(ctx, "list")
	if err = cmp.Or(err, after); err != nil {
		return nil, 0, err
	}

	kvs, rev := c.store.kv.List(prefix)
	return kvs, rev, nil
}

func (c *Client) Txn(ctx context.Context, compares []lease.Compare, ops []lease.Op) (lease.Result, error) {
	after, err := c.startCall(ctx, "txn")
	if err != nil {
		return lease.Result{}, err
	}

	r, err := c.store.kv.Txn(compares, ops)
	c.store.revisions.Note(r.Revision)
	if err = cmp.Or(after, err); err != nil {
		return lease.Result{}, err
	}

	return r, nil
}

// RevisionAge returns how long ago a transaction reached this revision or a later one.
func (c *Client) RevisionAge(revision int64) time.Duration { return c.store.revisions.Age(revision) }

func (c *Client) Grant(ctx context.Context, ttl time.Duration) (lease.LeaseID, error) {
	after, err := c.startCall(ctx, "grant")
	if err != nil {
		return 0, err
	}

	id, err := c.store.grantLease(ttl)
	if err = cmp.Or(after, err); err != nil {
		return 0, err
	}

	return id, nil
}

func (c *Client) KeepAlive(ctx context.Context, id lease.LeaseID) (time.Duration, error) {
	after, err := c.startCall(ctx, "keepalive")
	if err != nil {
		return 0, err
	}

	ttl, err := c.store.keepAlive(id)
	if err = cmp.Or(after, err); err != nil {
		return 0, err
	}

	return ttl, nil
}

func (c *Client) Revoke(ctx context.Context, id lease.LeaseID) error {
	after, err := c.startCall(ctx, "revoke")
	if err != nil {
		return err
	}

	c.store.revokeLease(id)
	return after
}

// Watch returns changes. While the client is disconnected, the watch is silent.
// Afterwards it continues without a gap, or with ErrCompacted.
func (c *Client) Watch(ctx context.Context, prefix string, from int64) <-chan lease.WatchResponse {
	ctx, cancel := context.WithCancel(ctx)
	in := c.store.kv.Watch(ctx, prefix, from)
	out := make(chan lease.WatchResponse)
	go func() {
		defer close(out)
		defer cancel()
		for {
			var r lease.WatchResponse
			var ok bool
			select {
			case r, ok = <-in:
			case <-c.closed:
			}

			if !ok {
				return
			}

			c.mu.Lock()
			up := c.up
			c.mu.Unlock()
			select {
			case <-up:
			case <-ctx.Done():
				return
			case <-c.closed:
				return
			}

			select {
			case out <- r:
			case <-ctx.Done():
				return
			case <-c.closed:
				return
			}
		}
	}()
	return out
}

// Close ends the client's watches; its later calls return ErrClosed.
func (c *Client) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isClosed {
		return nil
	}

	c.isClosed = true
	close(c.closed)
	if c.ownsStore {
		return c.store.Close()
	}

	return nil
}
