package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/checkpoint"
	ckpt "github.com/mqbridge/mqb/checkpoint/kafka"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/resume"
	"github.com/mqbridge/mqb/message"
)

// txSink is an output with transactions. It keeps the checkpoint records of its route.
type txSink struct {
	*sink
	store    connectors.Shared[*ckpt.Store]
	sessions sessions
	follower follower
	// Tests change these limits.
	maxSessions int
	stuckAfter  time.Duration
}

var _ connectors.TxSink = (*txSink)(nil)

func newTransactionSink(s *sink) *txSink {
	t := &txSink{sink: s, sessions: newSessions(), maxSessions: maxSessions, stuckAfter: stuckAfter}
	t.follower.sink, t.follower.life = s, wait.NewLifetime()
	t.store.Open = func(ctx context.Context) (*ckpt.Store, error) {
		return s.config.stateNames().Open(ctx, s.settings.dial, s.config.topicPattern())
	}

	return t
}

// Store implements connectors.TxSink.
func (s *txSink) Store(ctx context.Context) (checkpoint.Store, error) {
	store, err := s.store.Get(ctx)
	if err != nil {
		return nil, s.wrapError("open the positions", err)
	}

	return notingStore{store, &s.sessions}, nil
}

// Close implements connectors.Sink.
func (s *txSink) Close() error {
	s.follower.close()
	s.endSessions()
	_ = s.store.Close()
	return s.sink.Close()
}

// Prepare implements connectors.Sink.
func (s *txSink) Prepare(ctx context.Context, partition connectors.Partition) (connectors.Prepared, error) {
	if err := s.sink.Check(ctx); err != nil {
		return nil, err
	}

	joined, err := s.joinSession(ctx, partition.ID)
	if err != nil {
		return nil, err
	}

	return &member{session: joined, partition: partition.ID, life: wait.NewLifetime()}, nil
}

// partitioner lets the writer choose the partition of a position. Other records are partitioned by key.
type partitioner struct {
	byKey          kgo.Partitioner
	positionsTopic string
}

// ForTopic implements kgo.Partitioner.
func (p partitioner) ForTopic(topic string) kgo.TopicPartitioner {
	if topic == p.positionsTopic {
		return kgo.ManualPartitioner().ForTopic(topic)
	}

	return p.byKey.ForTopic(topic)
}

// member is one run in a session. It is its connectors.Prepared.
type member struct {
	session   *session
	partition string
	life      wait.Lifetime
	closing   sync.Once
	last      atomic.Pointer[commitRequest]
}

var _ resume.SharedSession = (*member)(nil)

// Session implements connectors.Prepared.
func (m *member) Session() string { return m.session.id }

// Close implements connectors.Prepared and connectors.Writer. A transaction that is being committed may still succeed.
func (m *member) Close() error {
	m.life.End()
	m.closing.Do(m.session.leave)
	return nil
}

// Open implements connectors.Prepared.
func (m *member) Open(ctx context.Context, claim connectors.Claim) (connectors.Writer, error) {
	if claim.Record.Session != m.session.id {
		// The next claim would end another session, and this one could write on.
		return nil, m.session.sink.wrapError("open", fmt.Errorf("the checkpoint record names the session %q instead of %q", claim.Record.Session, m.session.id))
	}

	store, err := m.session.owner.Store(ctx)
	if err != nil {
		return nil, err
	}

	w := &txWriter{member: m, writer: newWriterOf(m.session.sender, claim), store: store, key: claim.Key, version: claim.Record.Version}
	w.writer.run = m.life
	if err := w.writer.open(ctx); err != nil {
		return nil, err
	}

	if w.writer.origin = newOrigin(m.session.sink, claim); w.writer.origin != nil {
		m.session.owner.follower.add(m.life, w.writer.origin)
	}

	return w, nil
}

// commit waits for the result of a request. If ctx ends first, the outcome is unknown.
func (m *member) commit(ctx context.Context, request *commitRequest) error {
	request.done = make(chan struct{})
	m.last.Store(request)
	m.session.submit(request)
	if err := wait.For(ctx, request.done); err != nil {
		request.isAbandoned.Store(true)
		return m.session.sink.wrapError("commit", err)
	}

	return request.err
}

// txWriter is a connectors.TxWriter.
type txWriter struct {
	member *member
	writer *writer
	store  checkpoint.Store
	key    string

	committing sync.Mutex
	// version is the newest version of the record that this writer knows. Guarded by
	// committing.
	version uint64
	ended   error // why the run may not commit again. Guarded by committing.
}

// Close implements connectors.Writer.
func (w *txWriter) Close() error { return w.member.Close() }

// PrefersSmallTxns keeps the pipeline from adding to a transaction that is due. During a commit, the
// client needs twice the memory of the messages for its records and requests.
func (w *txWriter) PrefersSmallTxns() {}

// Begin implements connectors.TxWriter.
func (w *txWriter) Begin() connectors.Txn { return &txn{writer: w, batch: message.NewBatch()} }

// txn is a connectors.Txn.
type txn struct {
	writer *txWriter
	batch  *message.Batch // copies
	// isInUse means that the session may still read the batch.
	isInUse bool
}

// Add implements connectors.Txn.
func (t *txn) Add(batch *message.Batch, i, j int) error {
	t.makeRoom(batch.Bytes())
	if i == 0 && j == batch.Len() {
		t.batch.AppendAll(batch)
		return nil
	}

	for ; i < j; i++ {
		t.batch.AppendFrom(batch, i)
	}

	return nil
}

// makeRoom moves the copies to a larger spare batch if they have no room for more bytes.
func (t *txn) makeRoom(more int) {
	budget, used := t.writer.writer.budget, len(t.batch.Arena)
	if budget == nil || cap(t.batch.Arena)-used >= more {
		return
	}

	larger := budget.NewBatch(used+max(more, used), message.Lease{})
	larger.AppendAll(t.batch)
	t.replaceBatch(larger)
}

// Rows implements connectors.Txn.
func (t *txn) Rows() int { return t.batch.Len() }

// Bytes implements connectors.Txn. The run charges this to its memory, so it counts the unused room of the arena too.
func (t *txn) Bytes() int { return t.batch.Bytes() + cap(t.batch.Arena) - len(t.batch.Arena) }

// Drop implements connectors.Txn.
func (t *txn) Drop(row int) { t.batch.DropRows([]int{row}) }

// Truncate implements connectors.Txn.
func (t *txn) Truncate(n int) { t.batch.Truncate(n) }

// Discard implements connectors.Txn.
func (t *txn) Discard() { t.replaceBatch(message.NewBatch()) }

// replaceBatch makes the old batch a spare, unless the session may still read it. A session answers a request only after
// the client has finished with all its records.
func (t *txn) replaceBatch(next *message.Batch) {
	if t.isInUse {
		t.batch.Retire()
	}

	t.batch.Release()
	t.batch = next
}

// Commit implements connectors.Txn. The brokers compare no versions. They refuse the whole
// transaction if the next owner of the partition has taken the transactional id.
func (t *txn) Commit(ctx context.Context, swap connectors.Swap) error {
	w := t.writer
	w.committing.Lock()
	defer w.committing.Unlock()
	if w.ended == nil && w.member.life.Err() != nil {
		w.ended = w.writer.sink.wrapError("commit", errWriterClosed)
	}

	if w.ended != nil {
		return w.ended
	}

	if swap.Key != w.key || swap.Expected < w.version {
		return fmt.Errorf("commit version %d of %s over version %d of %s: %w", swap.Record.Version, swap.Key, w.version, w.key, checkpoint.ErrConflict)
	}

	position, err := w.writer.sink.config.stateNames().Message(swap.Key, swap.Expected, swap.Record)
	if err != nil {
		return err
	}

	waiting, cancel := w.member.life.Limit(ctx)
	defer cancel()

	if err := w.writer.origin.begin(waiting, swap, t.batch); err != nil {
		w.ended = err
		return err
	}

	request := &commitRequest{partition: w.member.partition, writer: w.writer, messages: t.batch, swap: swap, position: *position}
	err = w.member.commit(waiting, request)
	t.isInUse = request.isAbandoned.Load()

	var refused *connectors.RowsError
	switch {
	case err == nil:
		w.version = swap.Record.Version
		w.writer.origin.confirm()
		w.writer.copied.advance(t.batch, t.batch.Len())
	case errors.As(err, &refused), errors.Is(err, connectors.ErrGateClosed):
	case w.member.life.Err() != nil:
		w.ended = err
	default:
		// Whether the transaction was committed is unknown, so this run ends. The next one reads the record.
		w.ended = tx.CheckOwner(context.WithoutCancel(ctx), w.store, swap, err)
	}

	return cmp.Or(w.ended, err)
}
