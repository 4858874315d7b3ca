package kafka

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/checkpoint"
	ckpt "github.com/mqbridge/mqb/checkpoint/kafka"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/tx"
	dial "github.com/mqbridge/mqb/internal/dial/kafka"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/message"
)

// transactionTimeout is how long the brokers keep an open transaction. Until then, readers of
// committed records don't see what came after it. The next owner of the partition ends it
// earlier.
const transactionTimeout = time.Minute

// txSink is an output with transactions. It keeps the checkpoint records of its route.
type txSink struct {
	*sink
	store connectors.Shared[*ckpt.Store]
}

var _ connectors.TxSink = (*txSink)(nil)

func newTransactionSink(s *sink) *txSink {
	t := &txSink{sink: s}
	t.store.Open = func(ctx context.Context) (*ckpt.Store, error) { return ckpt.Open(ctx, s.settings.dial) }
	return t
}

// Store implements connectors.TxSink.
func (s *txSink) Store(ctx context.Context) (checkpoint.Store, error) {
	store, err := s.store.Get(ctx)
	if err != nil {
		return nil, s.wrapError("open the positions", err)
	}

	return store, nil
}

// Close implements connectors.Sink.
func (s *txSink) Close() error {
	_ = s.store.Close()
	return s.sink.Close()
}

// Prepare implements connectors.Sink. It takes the transactional id of its run before the claim
// names it. A run that took its id later could do so after its successor had ended it.
func (s *txSink) Prepare(ctx context.Context, _ connectors.Partition) (connectors.Prepared, error) {
	ctx, cancel := s.withQueryTimeout(ctx)
	defer cancel()
	limit := int32(0)
	if err := s.Check(ctx); err != nil {
		return nil, err
	}

	if s.topic == nil {
		if admin, _, err := s.describeTopic(ctx); err == nil {
			limit = s.topicMax(ctx, admin)
		}
	}

	p := &txPrepared{sink: s, session: ckpt.NewSession(), health: &health{}}
	options := append(s.settings.producerOptions(limit),
		kgo.TransactionalID(p.session),
		kgo.TransactionTimeout(transactionTimeout),
		kgo.RetryBackoffFn(transactionBackoff),
		kgo.RecordPartitioner(partitioner{s.settings.keyPartitioner()}),
		kgo.WithHooks(p.health),
	)
	var err error
	if p.client, err = dial.Client(s.settings.dial, options...); err != nil {
		return nil, s.wrapError("connect", connectors.Permanent(err, ""))
	}

	if _, _, err := p.client.ProducerID(ctx); err != nil {
		p.client.Close()
		return nil, s.wrapError("take a transactional id", err)
	}

	return p, nil
}

// transactionBackoff begins with short pauses: brokers refuse records while they complete the
// previous transaction, which takes milliseconds.
func transactionBackoff(tries int) time.Duration {
	return min(2*time.Millisecond<<min(tries, 10), time.Second)
}

// partitioner lets the writer choose the partition of a position. Other records are partitioned by key.
type partitioner struct{ byKey kgo.Partitioner }

// ForTopic implements kgo.Partitioner.
func (p partitioner) ForTopic(topic string) kgo.TopicPartitioner {
	if topic == ckpt.Topic {
		return kgo.ManualPartitioner().ForTopic(topic)
	}

	return p.byKey.ForTopic(topic)
}

type txPrepared struct {
	sink    *txSink
	session string
	client  *kgo.Client
	health  *health
}

// Session implements connectors.Prepared.
func (p *txPrepared) Session() string { return p.session }

// Close implements connectors.Prepared.
func (p *txPrepared) Close() error {
	p.client.Close()
	return nil
}

// Open implements connectors.Prepared.
func (p *txPrepared) Open(ctx context.Context, claim connectors.Claim) (connectors.Writer, error) {
	p.sink.logSettings(claim.Log)
	store, err := p.sink.Store(ctx)
	if err != nil {
		return nil, err
	}

	if p.sink.topic == nil {
		querying, cancel := p.sink.withQueryTimeout(ctx)
		defer cancel()
		if _, err := p.sink.ensureTopic(querying, p.sink.config.Topic, claim.Log); err != nil {
			return nil, err
		}
	}

	w := &txWriter{writer: newWriter(p.sink.sink, claim, 0), store: store, key: claim.Key, version: claim.Record.Version}
	w.isTransactional, w.client, w.health = true, p.client, p.health
	return w, nil
}

// txWriter is a connectors.TxWriter.
type txWriter struct {
	*writer
	store checkpoint.Store
	key   string
	spare sync.Pool // of *txn

	committing sync.Mutex
	// version is the newest version of the record that this writer knows. Guarded by
	// committing.
	version uint64
	ended   error // why the session is over. Guarded by committing.
}

var errSessionOver = errors.New("the transactional id of this run is not in use any more")

// Begin implements connectors.TxWriter.
func (w *txWriter) Begin() connectors.Txn {
	t, _ := w.spare.Get().(*txn)
	if t == nil {
		t = &txn{writer: w, batch: message.NewBatch()}
	}

	return t
}

// txn is a connectors.Txn.
type txn struct {
	writer *txWriter
	batch  *message.Batch // copies
}

// Add implements connectors.Txn.
func (t *txn) Add(batch *message.Batch, i, j int) error {
	for ; i < j; i++ {
		t.batch.AppendFrom(batch, i)
	}

	return nil
}

// Rows implements connectors.Txn.
func (t *txn) Rows() int { return t.batch.Len() }

// Bytes implements connectors.Txn.
func (t *txn) Bytes() int { return t.batch.Bytes() }

// Drop implements connectors.Txn.
func (t *txn) Drop(row int) { t.batch.DropRows([]int{row}) }

// Truncate implements connectors.Txn.
func (t *txn) Truncate(n int) { t.batch.Truncate(n) }

// Discard implements connectors.Txn.
func (t *txn) Discard() {
	t.batch.Clear()
	t.writer.spare.Put(t)
}

// Commit implements connectors.Txn. The brokers compare no versions. They refuse the whole
// transaction if the next owner of the partition has taken the transactional id.
func (t *txn) Commit(ctx context.Context, swap connectors.Swap) error {
	w := t.writer
	w.committing.Lock()
	defer w.committing.Unlock()
	if w.ended != nil {
		return w.ended
	}

	if swap.Key != w.key || swap.Expected < w.version {
		return fmt.Errorf("commit version %d of %s over version %d of %s: %w", swap.Record.Version, swap.Key, w.version, w.key, checkpoint.ErrConflict)
	}

	err := w.commit(ctx, t, swap)
	var refused *connectors.RowsError
	switch {
	case err == nil:
		w.version = swap.Record.Version
	case errors.As(err, &refused), errors.Is(err, connectors.ErrGateClosed), errors.Is(err, checkpoint.ErrTooLarge):
	default:
		// Whether the transaction was committed is unknown, so this session ends. The next
		// run reads the record.
		w.abandonClient()
		w.ended = err
		if w.closing.Err() == nil {
			w.ended = tx.CheckOwner(context.WithoutCancel(ctx), w.store, swap, err)
		}

		return w.ended
	}

	return err
}

// commit runs one transaction. After a refused row, a closed gate or a position that is too
// large, the transaction was aborted and the session continues.
func (w *txWriter) commit(ctx context.Context, t *txn, swap connectors.Swap) error {
	position, err := ckpt.Message(swap.Key, swap.Expected, swap.Record)
	if err != nil {
		return err
	}

	w.makeRecords(t.batch, 0, t.batch.Len())
	defer w.releaseBatch()
	if err := w.checkTopics(ctx); err != nil {
		return err
	}

	if len(w.failed) > 0 {
		return w.classifyFailures(0)
	}

	if err := w.gate(); err != nil {
		return err
	}

	client, err := w.producerClient()
	if err != nil {
		return err
	}

	if err := client.BeginTransaction(); err != nil {
		return w.sink.wrapError("begin a transaction", err)
	}

	rows := len(w.records)
	w.records = append(w.records, *position)
	if err := w.sendRecords(ctx, w.records); err != nil {
		return err
	}

	if len(w.failed) > 0 {
		return w.findRefused(ctx, client, rows)
	}

	hook.At("tx.rows-sent")
	if err := w.gate(); err != nil {
		return errors.Join(err, w.abort(ctx, client))
	}

	hook.At("tx.before-fence")
	if err := w.end(ctx, client, kgo.TryCommit); err != nil {
		return w.sink.wrapError("commit", err)
	}

	hook.At("tx.committed")
	return nil
}

// findRefused returns the error for the rows of a transaction that failed. The brokers refuse
// whole batches, so it sends their records one by one, in a transaction that it aborts.
func (w *txWriter) findRefused(ctx context.Context, client *kgo.Client, rows int) error {
	if err := w.failed[&w.records[rows]]; err != nil {
		return w.sink.wrapError("write the position", err)
	}

	if err := w.abort(ctx, client); err != nil {
		return err
	}

	if err := client.BeginTransaction(); err != nil {
		return w.sink.wrapError("begin a transaction", err)
	}

	w.records = w.records[:rows]
	if err := w.retryOneByOne(ctx); err != nil {
		return err
	}

	refused := w.classifyFailures(0)
	if err := w.abort(ctx, client); err != nil {
		return err
	}

	// The route would take a row for bad whose partition is only unavailable.
	if rows, ok := errors.AsType[*connectors.RowsError](refused); ok {
		for _, row := range rows.Rows {
			if connectors.Classify(row.Err) != connectors.ClassData {
				return row.Err
			}
		}
	}

	if refused == nil {
		refused = w.sink.wrapError("produce", connectors.Connection(errors.New("the brokers refused a batch, and then each of its records alone was fine")))
	}

	return refused
}

func (w *txWriter) abort(ctx context.Context, client *kgo.Client) error {
	if err := w.end(ctx, client, kgo.TryAbort); err != nil {
		return w.sink.wrapError("abort", err)
	}

	return nil
}

func (w *txWriter) end(ctx context.Context, client *kgo.Client, how kgo.TransactionEndTry) error {
	ctx, cancel := context.WithTimeout(ctx, w.sink.settings.delivery)
	defer cancel()
	defer context.AfterFunc(w.closing, cancel)()
	return client.EndTransaction(ctx, how)
}
