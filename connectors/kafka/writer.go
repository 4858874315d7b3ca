package kafka

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/connectors"
	dial "github.com/mqbridge/mqb/internal/dial/kafka"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// headerID contains the id of a message in 16 bytes. It stays the same for repeated
// writes, so readers can remove duplicates.
const headerID = route.MessageIDKey

const idBytes = 16

// writer is a connectors.PlainWriter. Only the goroutine that calls Write uses its
// fields, except for client and closing.
type writer struct {
	sink     *sink
	gate     func() error
	log      *slog.Logger
	warned   bool // about refused batches
	identity message.Identity
	opts     []kgo.Opt
	// isTransactional: the client has the transactional id of the run, which no other client
	// may take again.
	isTransactional bool

	mu      sync.Mutex
	client  *kgo.Client // nil after it was given up, until the next Write
	health  *health     // of client
	closing context.Context
	close   context.CancelFunc

	// topics has the names that a template has given. All but newTopics can be written.
	topics    map[string]string
	newTopics []string
	topicText []byte // scratch

	// Memory that the next Write reuses. It refers to the batch, which must not be used
	// after Write has returned.
	records []kgo.Record
	headers []kgo.RecordHeader
	ids     []byte
	keys    []byte
	names   map[string]string // names of headers
	pending sync.WaitGroup    // records that kgo holds
	failed  map[*kgo.Record]error
	promise func(*kgo.Record, error)
}

func newWriter(s *sink, claim connectors.Claim, topicMax int32) *writer {
	opts := s.settings.producerOptions(topicMax)
	if s.settings.isIdempotent() {
		// After delivery.timeout.ms, unanswered records count as failed and are written
		// again. This may create duplicates (at-least-once).
		opts = append(opts, kgo.AllowIdempotentProduceCancellation())
	}

	w := &writer{
		sink: s, gate: claim.Gate, log: claim.Log,
		identity: claim.Identity(),
		opts:     opts,
		names:    map[string]string{}, topics: map[string]string{}, failed: map[*kgo.Record]error{},
	}
	w.closing, w.close = context.WithCancel(context.Background())
	// kgo calls promises one after the other.
	w.promise = func(r *kgo.Record, err error) {
		if err != nil {
			w.failed[r] = err
		}

		w.pending.Done()
	}
	return w
}

// Write sends messages [i, j) of b and waits for the responses to all of them. Messages
// with the same key stay in order. A *RowsError contains the messages that a broker
// refused for their content, and those whose partition was not available in time, which
// can be retried. All others are written. When ctx ends, Write closes the client, so
// that nothing uses b after Write has returned.
func (w *writer) Write(ctx context.Context, b *message.Batch, i, j int) error {
	if i >= j {
		return nil
	}

	if err := w.gate(); err != nil {
		return err
	}

	w.makeRecords(b, i, j)
	defer w.releaseBatch()
	if err := w.checkTopics(ctx); err != nil {
		return err
	}

	if err := w.sendRecords(ctx, w.records); err != nil {
		return err
	}

	if len(w.failed) == 0 {
		return nil
	}

	if len(w.records) > 1 {
		if err := w.retryOneByOne(ctx); err != nil {
			return err
		}
	}

	return w.classifyFailures(i)
}

// sendRecords passes records to the client and waits until it has finished with all of
// them. The error applies to all records. The results of single records are in failed.
func (w *writer) sendRecords(ctx context.Context, records []kgo.Record) error {
	c, err := w.producerClient()
	if err != nil {
		return err
	}

	w.health.startWaiting()
	for k := range records {
		if !isRefused(&records[k]) {
			w.pending.Add(1)
			c.Produce(context.Background(), &records[k], w.promise)
		}
	}

	hook.At("kafka.buffered")
	err = w.waitForAnswers(ctx, c)
	if err != nil {
		w.abandonClient()
	}

	// Wait, because kgo may still read the memory of the records.
	w.pending.Wait()
	hook.At("kafka.answered")
	return err
}

// waitForAnswers waits for the responses while the brokers are reachable.
func (w *writer) waitForAnswers(ctx context.Context, c *kgo.Client) error {
	for {
		wait, cancel := context.WithTimeout(ctx, idleWait)
		stop := context.AfterFunc(w.closing, cancel)
		err := c.Flush(wait)
		stop()
		cancel()
		switch {
		case w.closing.Err() != nil:
			return w.sink.wrapError("produce", fmt.Errorf("%w: %w", errClosed, context.Canceled))
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return w.sink.wrapError("produce", ctx.Err())
		}

		if err := w.health.unreachable(unreachableAfter); err != nil {
			return w.sink.wrapError("produce", err)
		}
	}
}

// retryOneByOne sends the records of a refused batch one by one. A broker refuses a
// whole batch for one bad record, and later records of the partition fail too.
func (w *writer) retryOneByOne(ctx context.Context) error {
	for k := range w.records {
		r := &w.records[k]
		err := w.failed[r]
		if err == nil || isRefused(r) || connectors.Classify(w.sink.wrapError("produce", err)) != connectors.ClassData {
			continue
		}

		if !w.warned {
			w.warned = true
			w.log.Warn("kafka: a broker refused a batch; its records are sent one by one, which is slow: check message.max.bytes of the topic",
				"topic", r.Topic, "error", err)
		}

		delete(w.failed, r)
		if err := w.sendRecords(ctx, w.records[k:k+1]); err != nil {
			return err
		}
	}

	return nil
}

// classifyFailures returns the error for the failed messages of a Write that started at
// i.
func (w *writer) classifyFailures(i int) error {
	var rows connectors.RowsError
	transient, stale := 0, false
	for k := range w.records {
		err := w.failed[&w.records[k]]
		if err == nil {
			continue
		}

		stale = stale || errors.Is(err, kerr.UnknownTopicID) || errors.Is(err, kerr.UnknownTopicOrPartition)
		err = w.sink.wrapTopicError(cmp.Or(w.records[k].Topic, w.sink.config.Topic), "produce", err)
		switch connectors.Classify(err) {
		case connectors.ClassPermanent:
			return err // every other message would fail too
		case connectors.ClassData:
		default:
			// The cluster has a problem with its leaders or replicas. A dlq would not
			// help.
			err = connectors.Connection(err)
			transient++
		}

		rows.Add(i+k, err)
	}

	if stale {
		// The client never writes to a topic that was created again, so replace the
		// client. Keep it after all other failures. It then continues with a new epoch
		// of its producer id, and brokers refuse late requests of the failed attempt.
		// With a new producer id they would accept them, out of order.
		w.abandonClient()
		clear(w.topics)
	}

	switch {
	case len(rows.Rows) == 0:
		return nil
	case transient == len(w.records):
		return rows.Rows[0].Err // the error isn't caused by the messages
	}

	return &rows
}

// makeRecords creates the records. They share the memory of the batch.
func (w *writer) makeRecords(b *message.Batch, i, j int) {
	n, pairs := j-i, 0
	for m := i; m < j; m++ {
		pairs += b.MetaLen(m) + 1
	}

	w.records = slices.Grow(w.records[:0], n)[:n]
	w.headers = slices.Grow(w.headers[:0], pairs)
	w.ids = slices.Grow(w.ids[:0], n*idBytes)
	w.keys = slices.Grow(w.keys[:0], 1) // an empty key is not nil
	now := time.Now()
	for k := range w.records {
		w.records[k] = kgo.Record{Timestamp: now}
		if err := w.makeRecord(&w.records[k], b, i+k); err != nil {
			w.refuse(&w.records[k], err)
		}
	}
}

// refuse lets a record fail without sending it.
func (w *writer) refuse(r *kgo.Record, err error) { r.Topic, w.failed[r] = "", err }

func isRefused(r *kgo.Record) bool { return r.Topic == "" }

func (w *writer) makeRecord(r *kgo.Record, b *message.Batch, m int) (err error) {
	from := len(w.headers)
	var id []byte
	tombstone := false
	for p := range b.MetaLen(m) {
		name, value := b.MetaAt(m, p)
		switch {
		case string(name) == metaTombstone:
			tombstone = true
			continue
		case bytes.HasPrefix(name, []byte(metaSource)):
			continue // it describes this hop, and would mislead the next one
		case string(name) == headerID:
			if len(value) != idBytes {
				continue // not a valid id, so readers couldn't deduplicate by it
			}

			id = value
		}

		w.headers = append(w.headers, kgo.RecordHeader{Key: w.headerName(name), Value: value})
	}

	if id == nil {
		id = w.messageID(b.Msg(m).Ordinal)
		w.headers = append(w.headers, kgo.RecordHeader{Key: headerID, Value: id})
	}

	r.Headers = w.headers[from:len(w.headers):len(w.headers)]
	r.Value = b.Payload(m)
	switch {
	case len(r.Value) > 0:
	case tombstone:
		r.Value = nil
	default:
		r.Value = empty
	}

	if w.sink.key == nil {
		r.Key = w.recordKey(b, m, id)
	} else if r.Key, err = w.renderKey(b, m); err != nil {
		return err
	}

	r.Topic, err = w.recordTopic(b, m)
	return err
}

func (w *writer) renderKey(b *message.Batch, m int) (key []byte, err error) {
	from := len(w.keys)
	w.keys, err = w.render(w.keys, "partition_key", w.sink.key, b, m)
	return w.keys[from:len(w.keys):len(w.keys)], err
}

var empty = []byte{}

// recordKey returns the metadata that partition_key selects, else the key of the
// message, else its id.
func (w *writer) recordKey(b *message.Batch, m int, id []byte) []byte {
	if name := w.sink.config.PartitionKey; name != "" {
		if v, ok := b.Meta(m, name); ok {
			return v
		}
	}

	if k := b.Key(m); k != nil {
		return k
	}

	if v, ok := b.Meta(m, route.IDKey); ok {
		return v
	}

	return id
}

func (w *writer) messageID(ordinal int64) []byte {
	id := w.identity.MessageID(ordinal)
	from := len(w.ids)
	w.ids = append(w.ids, id[:]...)
	return w.ids[from : from+idBytes : from+idBytes]
}

// maxNames bounds the header names that are kept.
const maxNames = 1000

// headerName returns the name of a header as a string that all records share.
func (w *writer) headerName(b []byte) string {
	if s, ok := w.names[string(b)]; ok {
		return s
	}

	if len(w.names) >= maxNames {
		clear(w.names)
	}

	s := string(b)
	w.names[s] = s
	return s
}

// releaseBatch removes all references to the batch.
func (w *writer) releaseBatch() {
	clear(w.records)
	clear(w.headers)
	clear(w.failed)
}

// producerClient returns the client, or creates a new one after a failure.
func (w *writer) producerClient() (*kgo.Client, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closing.Err() != nil {
		return nil, w.sink.wrapError("produce", fmt.Errorf("%w: %w", errClosed, context.Canceled))
	}

	if w.client == nil && w.isTransactional {
		return nil, w.sink.wrapError("produce", errSessionOver)
	}

	if w.client == nil {
		h := &health{}
		c, err := dial.Client(w.sink.settings.dial, append(slices.Clone(w.opts), kgo.WithHooks(h))...)
		if err != nil {
			return nil, w.sink.wrapError("produce", connectors.Permanent(err, ""))
		}

		w.client, w.health = c, h
	}

	return w.client, nil
}

// abandonClient closes the client and discards its records.
func (w *writer) abandonClient() {
	w.mu.Lock()
	c := w.client
	w.client = nil
	w.mu.Unlock()
	if c != nil {
		c.Close()
	}
}

// Close closes the client and stops a blocked Write. Unanswered records may be written
// or not.
func (w *writer) Close() error {
	w.close()
	w.abandonClient()
	return nil
}

var _ connectors.PlainWriter = (*writer)(nil)
