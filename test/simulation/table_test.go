package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/checkpoint/memory"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
)

// lockTimeout is how long a session waits for a locked row.
const lockTimeout = time.Second

// table is a T1 sink that stores its own checkpoint records. A transaction locks its
// record when it sends rows, and commits both together. A frozen session holds the lock
// until another node ends it.
type table struct {
	w     *world
	store *memory.Store

	mu       sync.Mutex
	rows     map[string][]int64  // by checkpoint key, in the order of commits
	locks    map[string]string   // by checkpoint key: the session
	sessions map[string]*process // those that are open
	freed    chan struct{}
	opened   int
	series   map[string]string // by checkpoint key: that of the rows
	// isRemoving means that a purge has begun to remove what the route has created.
	isRemoving bool
	hidesFence atomic.Bool // records can't be loaded
	// closeDelay is how long a session outlasts the Close of its writer. Without it, Close may overtake a frozen commit.
	closeDelay time.Duration
}

func newTable(world *world) *table {
	return &table{w: world, store: memory.New(), rows: map[string][]int64{}, locks: map[string]string{},
		sessions: map[string]*process{}, freed: make(chan struct{}), series: map[string]string{}}
}

func (t *table) connect(process *process) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.opened++
	text := fmt.Sprintf("%s-%d/%d", process.name, process.life, t.opened)
	t.sessions[text] = process
	return text
}

// endSession ends a session and rolls back its transaction.
func (t *table) endSession(session string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.sessions, session)
	for key, text := range t.locks {
		if text == session {
			delete(t.locks, key)
		}
	}

	close(t.freed)
	t.freed = make(chan struct{})
}

// hangUp ends the sessions of a process whose connections are closed.
func (t *table) hangUp(process *process) {
	t.mu.Lock()
	var of []string
	for text, other := range t.sessions {
		if process == other {
			of = append(of, text)
		}
	}

	t.mu.Unlock()
	for _, text := range of {
		t.endSession(text)
	}
}

var errKilled = errors.New("the session was ended")

// lockRecord locks a record for a session. It waits up to lockTimeout.
func (t *table) lockRecord(key, session string) error {
	deadline := time.NewTimer(lockTimeout)
	defer deadline.Stop()
	for {
		t.mu.Lock()
		holder, held := t.locks[key]
		freed := t.freed
		_, open := t.sessions[session]
		if open && (!held || holder == session) {
			t.locks[key] = session
			t.mu.Unlock()
			return nil
		}

		t.mu.Unlock()
		if !open {
			return errKilled
		}

		select {
		case <-freed:
		case <-deadline.C:
			return checkpoint.ErrLocked
		}
	}
}

func (t *table) unlockRecord(key, session string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.locks[key] == session {
		delete(t.locks, key)
		close(t.freed)
		t.freed = make(chan struct{})
	}
}

// commitRows writes rows and record if the session still has its lock.
func (t *table) commitRows(key, session string, swap connectors.Swap, rows []int64) error {
	t.mu.Lock()
	holder := t.locks[key]
	t.mu.Unlock()
	if holder != session {
		return errKilled
	}

	defer t.unlockRecord(key, session)
	return t.w.ledger.swapRecord(key, swap.Record, func() error {
		if err := t.store.Swap(context.Background(), key, swap.Expected, swap.Record); err != nil {
			return err
		}

		t.mu.Lock()
		defer t.mu.Unlock()
		if t.isRemoving && len(rows) > 0 {
			t.w.failf("epoch %d commits %v to %s after a purge has begun to remove things", swap.Record.Epoch, rows, key)
		}

		if t.w.almanac != nil {
			t.w.almanac.checkCommit(key, swap.Record.Series, rows)
		}

		if t.series[key] != swap.Record.Series {
			t.series[key], t.rows[key] = swap.Record.Series, nil
		}

		for _, number := range rows {
			if have := t.rows[key]; len(have) > 0 && number <= have[len(have)-1] {
				t.w.failf("record %d of %s is written behind record %d", number, key, have[len(have)-1])
			}

			t.rows[key] = append(t.rows[key], number)
		}

		return nil
	})
}

// hasRecord searches the rows. They are in order, or the test has already failed.
func (t *table) hasRecord(key string, number int64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, ok := slices.BinarySearch(t.rows[key], number)
	return ok
}

func (t *table) countRecords(key string) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.rows[key])
}

// tableSink is the sink of a process, and its store.
type tableSink struct {
	p *process
	t *table
}

var _ connectors.TxSink = (*tableSink)(nil)
var _ checkpoint.SessionEnder = (*tableStore)(nil)

func (s *tableSink) Check(context.Context) error { return nil }
func (s *tableSink) Close() error                { return nil }

// Leftovers has one thing that takes a second to remove. Records arrive meanwhile.
func (s *tableSink) Leftovers() []connectors.Leftover {
	return []connectors.Leftover{{Kind: "inbox", Name: "rows", Place: "table", Remove: func(context.Context, connectors.EndedRoute) error {
		s.t.mu.Lock()
		s.t.isRemoving = true
		s.t.mu.Unlock()
		s.t.w.growLogs()
		<-time.After(time.Second)

		return nil
	}}}
}

func (s *tableSink) Store(ctx context.Context) (checkpoint.Store, error) {
	if s.p == nil { // the operator's
		return &tableStore{s: s, session: "operator"}, nil
	}

	err := s.p.call(ctx, "table open", func() error { return nil })
	return &tableStore{s: s, session: s.t.connect(s.p)}, err
}

func (s *tableSink) Prepare(ctx context.Context, _ connectors.Partition) (connectors.Prepared, error) {
	if err := s.p.call(ctx, "table prepare", func() error { return nil }); err != nil {
		return nil, err
	}

	return &txWriter{s: s, session: s.t.connect(s.p)}, nil
}

// tableStore swaps records outside transactions of rows: claims.
type tableStore struct {
	s       *tableSink
	session string
}

func (x *tableStore) call(ctx context.Context, what string, effect func() error) error {
	if x.s.p == nil {
		return effect()
	}

	return x.s.p.call(ctx, "table "+what, effect)
}

func (x *tableStore) caller(ctx context.Context, what string) func(func() error) error {
	return func(effect func() error) error { return x.call(ctx, what, effect) }
}

func (x *tableStore) Load(ctx context.Context, key string) (checkpoint.Record, error) {
	return callFor(x.caller(ctx, "load"), func() (checkpoint.Record, error) {
		table := x.s.t
		if table.hidesFence.Load() {
			return checkpoint.Record{}, errLost
		}

		rec, err := table.store.Load(context.Background(), key)
		if err != nil {
			return rec, err
		}

		table.mu.Lock()
		_, held := table.locks[key]
		table.mu.Unlock()
		if !held {
			return rec, nil
		}

		// A commit may be pending: wait for it, or return the session that holds the
		// lock.
		own := fmt.Sprintf("%s load %p", x.session, &rec)
		table.mu.Lock()
		table.sessions[own] = x.s.p
		table.mu.Unlock()
		defer table.endSession(own)
		if err := table.lockRecord(key, own); err != nil {
			return rec, &checkpoint.LockedError{Key: key, Committed: rec}
		}

		return table.store.Load(context.Background(), key)
	})
}

func (x *tableStore) Swap(ctx context.Context, key string, expected uint64, rec checkpoint.Record) error {
	return x.call(ctx, "swap", func() error {
		table := x.s.t
		own := fmt.Sprintf("%s swap %p", x.session, &rec)
		table.mu.Lock()
		table.sessions[own] = x.s.p
		table.mu.Unlock()
		defer table.endSession(own)
		if err := table.lockRecord(key, own); err != nil {
			return err
		}

		return table.commitRows(key, own, connectors.Swap{Key: key, Expected: expected, Record: rec}, nil)
	})
}

func (x *tableStore) EndSession(ctx context.Context, session string) error {
	return x.call(ctx, "end session", func() error {
		x.s.t.endSession(session)
		return nil
	})
}

func (x *tableStore) List(ctx context.Context, prefix string) ([]checkpoint.Entry, error) {
	return callFor(x.caller(ctx, "list"), func() ([]checkpoint.Entry, error) { return x.s.t.store.List(context.Background(), prefix) })
}

func (x *tableStore) Identity() string { return "table" }
func (x *tableStore) Close() error     { return nil }

// txWriter is a session of the table, prepared and then opened.
type txWriter struct {
	s       *tableSink
	session string
	claim   connectors.Claim
}

func (x *txWriter) Session() string { return x.session }

func (x *txWriter) Open(ctx context.Context, claim connectors.Claim) (connectors.Writer, error) {
	x.claim = claim
	return x, x.s.p.call(ctx, "table begin", func() error { return nil })
}

// Close closes the connection. A frozen process does this only after it was resumed, so
// its session stays open until then.
func (x *txWriter) Close() error {
	x.s.p.w.wg.Go(func() {
		_ = x.s.p.waitThawed()
		if delay := x.s.t.closeDelay; delay > 0 {
			<-time.After(delay)
		}

		x.s.t.endSession(x.session)
	})
	return nil
}

func (x *txWriter) Begin() connectors.Txn { return &txn{x: x} }

type txn struct {
	x    *txWriter
	rows []int64
}

func (g *txn) Add(batch *message.Batch, i, index int) error {
	for ; i < index; i++ {
		g.rows = append(g.rows, batch.Msg(i).Ordinal)
	}

	return nil
}

func (g *txn) Rows() int  { return len(g.rows) }
func (g *txn) Bytes() int { return len(g.rows) }

// Commit sends two requests. The first has the rows, which the table may refuse, and
// takes the lock. The second has the record and the commit.
func (g *txn) Commit(ctx context.Context, swap connectors.Swap) error {
	txWriter := g.x
	rows := slices.Clone(g.rows)
	var bad connectors.RowsError
	for i, number := range rows {
		if kindOf(number) == kindRefused {
			bad.Rows = append(bad.Rows, connectors.RowError{Index: i, Err: errors.New("refused")})
		}
	}

	err := txWriter.s.p.call(ctx, "table rows", func() error {
		if bad.Rows != nil {
			return &bad
		}

		return txWriter.s.t.lockRecord(swap.Key, txWriter.session)
	})
	if err != nil {
		return txWriter.classifyError(err)
	}

	if err := txWriter.claim.CommitGate()(); err != nil {
		txWriter.s.t.unlockRecord(swap.Key, txWriter.session)
		return err
	}

	txWriter.s.p.checkProvenOrAgreed("commits")
	err = txWriter.s.p.call(ctx, "table commit", func() error { return txWriter.s.t.commitRows(swap.Key, txWriter.session, swap, rows) })
	if errors.Is(err, checkpoint.ErrConflict) {
		held := swap.Record
		held.Version = swap.Expected
		store := &tableStore{s: txWriter.s, session: txWriter.session}
		if verdict := checkpoint.Resolve(ctx, store, swap.Key, held); errors.Is(verdict, checkpoint.ErrFenced) {
			return verdict
		}
	}

	return txWriter.classifyError(err)
}

// classifyError converts an error of the server.
func (x *txWriter) classifyError(err error) error {
	switch {
	case errors.Is(err, errKilled):
		return fmt.Errorf("%w: %w", connectors.ErrSuspect, err)
	case errors.Is(err, errLost):
		return connectors.Connection(err)
	}

	return err
}

func (g *txn) Drop(i int)        { g.rows = slices.Delete(g.rows, i, i+1) }
func (g *txn) Truncate(size int) { g.rows = g.rows[:size] }
func (g *txn) Discard()          { g.rows = nil }
