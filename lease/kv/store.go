// Package kv is the state machine of the embedded coordinators: keys with revisions,
// leases, transactions and a bounded history. It is deterministic, which replication
// needs: the same calls in the same order give the same state. It has no clock and does
// no I/O. The coordinator decides when a lease expires and calls Revoke.
package kv

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	iradix "github.com/hashicorp/go-immutable-radix/v2"

	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
)

// MaxTxnBytes bounds the total size of keys and values in a transaction.
const MaxTxnBytes = 1536 << 10

var (
	// ErrTooLarge means that a transaction exceeds MaxTxnBytes.
	ErrTooLarge = errors.New("kv: transaction too large")
	// ErrDuplicateKey means that two operations of a transaction write the same key.
	ErrDuplicateKey = errors.New("kv: key written twice in one transaction")
)

// Options bounds the history for watches.
type Options struct {
	HistoryEvents int // default 32,768
	HistoryBytes  int // default 16 MiB
}

// Store is the state machine. Reads use an immutable tree and run concurrently with one writer. Store
// keeps values that are passed in without copying them.
type Store struct {
	mu        sync.RWMutex
	tree      *iradix.Tree[*lease.KV]
	rev       int64
	nextLease lease.LeaseID
	leases    map[lease.LeaseID]*leaseState
	history   history
	changed   wait.Signal // there are changes for watches
	closed    bool
	ended     chan struct{} // closed by Close
}

// leaseState is a lease with its keys.
type leaseState struct {
	ttl  time.Duration
	keys map[string]struct{}
}

// New returns an empty store at revision 0.
func New(o Options) *Store {
	if o.HistoryEvents <= 0 {
		o.HistoryEvents = 32 << 10
	}

	if o.HistoryBytes <= 0 {
		o.HistoryBytes = 16 << 20
	}

	return &Store{
		tree:    iradix.New[*lease.KV](),
		leases:  map[lease.LeaseID]*leaseState{},
		history: history{maxEvents: o.HistoryEvents, maxBytes: o.HistoryBytes},
		ended:   make(chan struct{}),
	}
}

// Get returns the key, nil if it does not exist, and the store's revision.
func (s *Store) Get(key string) (*lease.KV, int64) {
	s.mu.RLock()
	tree, rev := s.tree, s.rev
	s.mu.RUnlock()
	kv, ok := tree.Get([]byte(key))
	if !ok {
		return nil, rev
	}

	return new(*kv), rev
}

// List returns the keys with the prefix in byte order, and the store's revision.
func (s *Store) List(prefix string) ([]lease.KV, int64) {
	s.mu.RLock()
	tree, rev := s.tree, s.rev
	s.mu.RUnlock()
	var kvs []lease.KV
	tree.Root().WalkPrefix([]byte(prefix), func(_ []byte, kv *lease.KV) bool {
		kvs = append(kvs, *kv)
		return false
	})
	return kvs, rev
}

// Check returns an error for invalid transactions. Coordinators call it before they
// replicate one.
func Check(compares []lease.Compare, ops []lease.Op) error {
	size := 0
	for i := range compares {
		size += len(compares[i].Key) + len(compares[i].Value)
		if compares[i].Field > lease.FieldValue {
			return fmt.Errorf("kv: unknown compare field %d", compares[i].Field)
		}
	}

	written := make(map[string]struct{}, len(ops))
	var prefixes []string
	for i := range ops {
		op := &ops[i]
		size += len(op.Key) + len(op.Value)
		switch {
		case op.Kind > lease.OpDeletePrefix:
			return fmt.Errorf("kv: unknown operation %d", op.Kind)
		case op.Key == "":
			return errors.New("kv: empty key")
		case op.Kind == lease.OpDeletePrefix:
			prefixes = append(prefixes, op.Key)
		default:
			if _, dup := written[op.Key]; dup {
				return fmt.Errorf("%w: %s", ErrDuplicateKey, op.Key)
			}

			written[op.Key] = struct{}{}
		}
	}

	for i, p := range prefixes {
		for k := range written {
			if strings.HasPrefix(k, p) {
				return fmt.Errorf("%w: %s", ErrDuplicateKey, k)
			}
		}

		for _, q := range prefixes[:i] {
			if strings.HasPrefix(p, q) || strings.HasPrefix(q, p) {
				return fmt.Errorf("%w: %s", ErrDuplicateKey, p)
			}
		}
	}

	if size > MaxTxnBytes {
		return fmt.Errorf("%w: %d bytes, at most %d", ErrTooLarge, size, MaxTxnBytes)
	}

	return nil
}

// Txn applies ops if every compare holds. A transaction that changes nothing, such as a
// delete of an absent key, does not increment the revision.
func (s *Store) Txn(compares []lease.Compare, ops []lease.Op) (lease.Result, error) {
	if err := Check(compares, ops); err != nil {
		return lease.Result{}, err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range compares {
		if !s.compareHolds(&compares[i]) {
			return lease.Result{Revision: s.rev}, nil
		}
	}

	for i := range ops {
		if ops[i].Kind == lease.OpPut && ops[i].Lease != 0 && s.leases[ops[i].Lease] == nil {
			return lease.Result{}, lease.ErrLeaseNotFound
		}
	}

	txn := s.beginWrite()
	for i := range ops {
		switch op := &ops[i]; op.Kind {
		case lease.OpPut:
			txn.put(op)
		case lease.OpDelete:
			txn.delete(op.Key)
		case lease.OpDeletePrefix:
			txn.deletePrefix(op.Key)
		}
	}

	txn.commit()
	return lease.Result{Succeeded: true, Revision: s.rev}, nil
}

func (s *Store) compareHolds(c *lease.Compare) bool {
	var kv lease.KV // the zero value is an absent key: all numbers 0
	found, ok := s.tree.Get([]byte(c.Key))
	if ok {
		kv = *found
	}

	switch c.Field {
	case lease.FieldVersion:
		return kv.Version == c.Number
	case lease.FieldModRevision:
		return kv.ModRevision == c.Number
	case lease.FieldCreateRevision:
		return kv.CreateRevision == c.Number
	default:
		return ok && string(kv.Value) == string(c.Value)
	}
}

// Grant creates a lease. Its id is never reused.
func (s *Store) Grant(ttl time.Duration) lease.LeaseID {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nextLease++
	s.leases[s.nextLease] = &leaseState{ttl: ttl, keys: map[string]struct{}{}}
	return s.nextLease
}

// Revoke ends a lease and deletes its keys in one revision. It reports whether
// the lease existed.
func (s *Store) Revoke(id lease.LeaseID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	state := s.leases[id]
	if state == nil {
		return false
	}

	keys := slices.Sorted(maps.Keys(state.keys)) // the order of events must be deterministic
	txn := s.beginWrite()
	for _, key := range keys {
		txn.delete(key)
	}

	delete(s.leases, id)
	txn.commit()
	return true
}

// TTL returns the TTL of a lease, and false if it does not exist.
func (s *Store) TTL(id lease.LeaseID) (time.Duration, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	state := s.leases[id]
	if state == nil {
		return 0, false
	}

	return state.ttl, true
}

// Leases returns all leases with their TTLs.
func (s *Store) Leases() map[lease.LeaseID]time.Duration {
	s.mu.RLock()
	defer s.mu.RUnlock()
	ttls := make(map[lease.LeaseID]time.Duration, len(s.leases))
	for id, state := range s.leases {
		ttls[id] = state.ttl
	}

	return ttls
}

// Revision returns the revision of the last change.
func (s *Store) Revision() int64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.rev
}

// Close ends all watches, even if nobody receives from them. The store stays readable.
func (s *Store) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.closed = true
		close(s.ended)
	}
}

// writeTxn is a change of the tree. The caller holds s.mu.
type writeTxn struct {
	s      *Store
	txn    *iradix.Txn[*lease.KV]
	rev    int64
	events []lease.Event
}

func (s *Store) beginWrite() *writeTxn {
	return &writeTxn{s: s, txn: s.tree.Txn(), rev: s.rev + 1}
}

func (w *writeTxn) put(op *lease.Op) {
	kv := &lease.KV{Key: op.Key, Value: op.Value, Version: 1, CreateRevision: w.rev, ModRevision: w.rev, Lease: op.Lease}
	key := []byte(op.Key)
	if old, ok := w.txn.Get(key); ok {
		kv.Version, kv.CreateRevision = old.Version+1, old.CreateRevision
		if state := w.s.leases[old.Lease]; state != nil {
			delete(state.keys, op.Key)
		}
	}

	if state := w.s.leases[op.Lease]; state != nil {
		state.keys[op.Key] = struct{}{}
	}

	w.txn.Insert(key, kv)
	w.events = append(w.events, lease.Event{Type: lease.EventPut, KV: *kv})
}

func (w *writeTxn) delete(key string) {
	old, ok := w.txn.Delete([]byte(key))
	if !ok {
		return
	}

	if state := w.s.leases[old.Lease]; state != nil {
		delete(state.keys, key)
	}

	w.events = append(w.events, lease.Event{Type: lease.EventDelete, KV: lease.KV{Key: key, ModRevision: w.rev}})
}

func (w *writeTxn) deletePrefix(prefix string) {
	var keys []string
	w.txn.Root().WalkPrefix([]byte(prefix), func(key []byte, _ *lease.KV) bool {
		keys = append(keys, string(key))
		return false
	})
	for _, key := range keys {
		w.delete(key)
	}
}

func (w *writeTxn) commit() {
	if len(w.events) == 0 {
		return
	}

	w.s.tree = w.txn.Commit()
	w.s.rev = w.rev
	w.s.history.addRevision(w.rev, w.events)
	w.s.changed.Notify()
}
