package lease

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"log/slog"
	"sync"
	"time"

	"github.com/cenkalti/backoff/v6"
	iradix "github.com/hashicorp/go-immutable-radix/v2"

	"github.com/mqbridge/mqb/internal/lib/wait"
)

// Mirror keeps a copy of all keys under a prefix. It lists and watches, and lists again
// when it missed changes. The copy may be old, so transactions must compare the
// revisions. Safe for concurrent use.
type Mirror struct {
	coordinator Coordinator
	prefix      string
	log         *slog.Logger

	mu      sync.Mutex
	current Snapshot
	changed wait.Signal
}

// NewMirror returns a mirror that is empty until Run has listed the keys. log may be
// nil.
func NewMirror(c Coordinator, prefix string, log *slog.Logger) *Mirror {
	log = cmp.Or(log, slog.Default())
	return &Mirror{coordinator: c, prefix: prefix, log: log, current: Snapshot{tree: iradix.New[KV]()}}
}

// Snapshot is the copy at one revision. It is immutable and cheap to take.
type Snapshot struct {
	// Revision is the revision of the last change. Synced is false before the first
	// list.
	Revision int64
	Synced   bool
	tree     *iradix.Tree[KV]
}

// Get returns one key.
func (s Snapshot) Get(key string) (KV, bool) { return s.tree.Get([]byte(key)) }

// Len returns the number of keys.
func (s Snapshot) Len() int { return s.tree.Len() }

// All returns the keys with the prefix in byte order.
func (s Snapshot) All(prefix string) iter.Seq[KV] {
	return func(yield func(KV) bool) {
		s.tree.Root().WalkPrefix([]byte(prefix), func(_ []byte, kv KV) bool { return !yield(kv) })
	}
}

// Snapshot returns the current state.
func (m *Mirror) Snapshot() Snapshot {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.current
}

// Changed returns a channel that is closed at the next change. Get the channel before
// the snapshot.
func (m *Mirror) Changed() <-chan struct{} { return m.changed.Changed() }

// Wait returns the first snapshot at or after revision rev, or ctx's error. rev must
// have changed a key under the prefix, since the mirror sees no other revisions.
func (m *Mirror) Wait(ctx context.Context, rev int64) (Snapshot, error) {
	for {
		changed := m.Changed()
		if snapshot := m.Snapshot(); snapshot.Synced && snapshot.Revision >= rev {
			return snapshot, nil
		}

		if err := wait.For(ctx, changed); err != nil {
			return Snapshot{}, err
		}
	}
}

// Run updates the mirror until ctx ends or the coordinator is closed, and returns the
// reason.
func (m *Mirror) Run(ctx context.Context) error {
	pause := backoff.NewExponentialBackOff()
	pause.InitialInterval, pause.MaxInterval = 20*time.Millisecond, time.Second
	for {
		began := time.Now()
		err := m.listAndWatch(ctx)
		// The list may succeed although each watch fails, so only a long watch resets
		// the back-off.
		if time.Since(began) > pause.MaxInterval {
			pause.Reset()
		}

		if ctx.Err() != nil {
			return ctx.Err()
		}

		if errors.Is(err, ErrClosed) {
			return err
		}

		if !errors.Is(err, ErrCompacted) {
			m.log.Debug("mirror interrupted", "prefix", m.prefix, "error", err)
		}

		_ = wait.Sleep(ctx, pause.NextBackOff())
	}
}

// listAndWatch lists the keys and applies changes until the watch ends.
func (m *Mirror) listAndWatch(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	listCtx, cancelList := context.WithTimeout(ctx, 5*time.Second)
	kvs, rev, err := m.coordinator.List(listCtx, m.prefix)
	cancelList()
	if err != nil {
		return err
	}

	txn := iradix.New[KV]().Txn()
	for _, kv := range kvs {
		txn.Insert([]byte(kv.Key), kv)
	}

	m.publish(txn.Commit(), rev)
	for response := range m.coordinator.Watch(ctx, m.prefix, rev+1) {
		if response.Err != nil {
			return response.Err
		}

		txn := m.Snapshot().tree.Txn()
		for _, event := range response.Events {
			if event.Type == EventDelete {
				txn.Delete([]byte(event.KV.Key))
			} else {
				txn.Insert([]byte(event.KV.Key), event.KV)
			}
		}

		m.publish(txn.Commit(), response.Revision)
	}

	// The channel also closes without an error if the coordinator is closed. The next
	// list then returns ErrClosed.
	return ErrUnavailable
}

func (m *Mirror) publish(tree *iradix.Tree[KV], rev int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.current = Snapshot{Revision: rev, Synced: true, tree: tree}
	m.changed.Notify()
}
