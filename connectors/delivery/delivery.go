// Package delivery reads systems that acknowledge one message at a time, such as queues. They
// have no position to resume from. A connector implements Queue; the reader fills batches,
// numbers the messages, and acknowledges them when they are durable in the output.
//
// A run keeps its records in order, so a position settles a queue as well as a list of outcomes would. The
// price is that a message which stops a run also holds back later ones. A failed run leaves its messages to the
// next one (connectors.Carryover), because some queues delete a message that is redelivered too often.
package delivery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Queue is a connection to a queue, for one run. Tag names a delivery, not a message: a
// message that is delivered again gets another one.
type Queue[Tag any] interface {
	// Receive returns the next message, or nil if none has arrived. With wait, it waits for
	// one. One goroutine calls it. The message is valid until the next call.
	Receive(ctx context.Context, wait bool) (*Message[Tag], error)
	// Acknowledge tells the system that messages are done, in the order of their delivery.
	// After an error, it is called again with the same tags. It runs on a different goroutine from Receive.
	Acknowledge(ctx context.Context, tags []Tag) error
	// Waiting returns how many messages wait in the system, or -1. It must not block.
	Waiting() int64
	// Close returns unacknowledged messages to the system. It makes blocked calls return.
	Close() error
}

// Holder is a Queue that can outlive a run. When a run fails, the next run on this node gets the
// unacknowledged messages from memory, and the system doesn't have to deliver them again. Some
// systems delete a message that is redelivered too often. The messages stay valid until they are acknowledged.
// The source may be closed between two runs, so a Holder needs its own connection.
type Holder interface {
	// Holding reports whether the messages can still be acknowledged.
	Holding() bool
}

// Caller is a Queue whose messages may come from callers that wait for an answer.
type Caller[Tag any] interface {
	Queue[Tag]
	// Answer sends message i of replies to the caller of a message. It is called before the
	// message is acknowledged.
	Answer(tag Tag, replies *message.Batch, i int)
}

// Message is a delivered message.
type Message[Tag any] struct {
	Tag     Tag
	Payload []byte
	Key     []byte
	// Time is when the message was made or stored. It is zero if the system doesn't tell.
	Time time.Time
	// ID is the producer's own id. It must stay the same when the message is delivered
	// again. "" means that it has none.
	ID string
	// Metadata is written in this order. Names that begin with route.SourcePrefix describe an
	// earlier hop and are left out.
	Metadata []Pair
	// Source describes this delivery. Its names begin with route.SourcePrefix.
	Source []Pair
	// Table describes the payload, if it is a row. Original is for message.Batch.NoteOriginal.
	Table    *message.Table
	Original []byte
	// Err makes the message a bad record. It says why the message can't be read.
	Err error
}

// Pair is a metadata entry.
type Pair struct{ Name, Value string }

const (
	// batchBytes is how much of the memory budget one batch uses.
	batchBytes = 256 << 10
	// drainIdle is how long a queue must stay empty until a route with exit_on_empty ends.
	drainIdle = time.Second
	// drainGrace is how long to wait for messages that were in flight while a Prober asked its server.
	drainGrace = 100 * time.Millisecond
)

// Partitions lists the consumers of a queue: as many as the route wants. They compete for the
// messages, so they can run on any node.
func Partitions(spec *route.Spec, queue string) []connectors.Partition {
	out := make([]connectors.Partition, max(1, spec.Partitions))
	for i := range out {
		out[i] = connectors.Partition{ID: queue, PartSource: queue, PartNumber: i}
		if len(out) > 1 {
			out[i].ID = fmt.Sprintf("%s/%d", queue, i)
		}
	}

	return out
}

// CheckReplay returns an error if the route must not replace a deleted consumer with one that delivers
// acknowledged messages again. Outputs remember ids only for a while, so they may not recognize them.
func CheckReplay(spec *route.Spec, consumer string) error {
	if spec.RequiredDelivery != route.EffectivelyOnce && spec.RequiredDelivery != route.ExactlyOnce {
		return nil
	}

	err := fmt.Errorf("route %s: %s was deleted: a new one may repeat old messages, but required_delivery is %s", spec.Name, consumer, spec.RequiredDelivery)
	return connectors.Permanent(err, "create it on the server, at the message where reading should resume")
}

var errNumbersUsed = &connectors.Error{Class: connectors.ClassRetryable, Err: errors.New("this run has used all of its record numbers; the next run continues")}

// Reader is a connectors.Reader of a queue.
type Reader[Tag any] struct {
	queue  Queue[Tag]
	holder Holder // queue, if it can outlive the run
	claim  connectors.Claim
	pool   *message.Pool

	reading   sync.Mutex    // held by Read
	next, end int64         // numbers of this run
	head      *Message[Tag] // received, but not in a batch yet
	carried   []*Message[Tag]

	mu        sync.Mutex
	pending   []Tag           // tags of the unacknowledged messages, starting at number first
	ids       []string        // the ids of pending
	messages  []*Message[Tag] // the messages of pending, if there is a holder
	first     int64
	settledAt time.Time // of the last acknowledgement

	life wait.Lifetime
}

// leftover is what a failed run leaves for the next one. It belongs to one generation of the route.
type leftover[Tag any] struct {
	Queue[Tag]
	generation uint64
	messages   []*Message[Tag]
}

// Open returns a reader of the queue that connect returns, or of the one that a failed run has
// left.
func Open[Tag any](ctx context.Context, claim connectors.Claim, connect func(context.Context, connectors.Claim) (Queue[Tag], error)) (connectors.Reader, error) {
	if left := claim.Carryover.Take(); left != nil {
		held, ok := left.(*leftover[Tag])
		if ok && held.generation == claim.Generation && held.Queue.(Holder).Holding() {
			reader, err := NewReader(claim, held.Queue)
			if err == nil {
				reader.carried = held.messages
			}

			return reader, err
		}

		_ = left.Close()
	}

	queue, err := connect(ctx, claim)
	if err != nil {
		return nil, err
	}

	return NewReader(claim, queue)
}

// NewReader returns a reader that owns the queue.
func NewReader[Tag any](claim connectors.Claim, queue Queue[Tag]) (*Reader[Tag], error) {
	first, end, err := message.RunNumbers(claim.Epoch)
	if err != nil {
		_ = queue.Close()
		return nil, connectors.Permanent(err, "")
	}

	r := &Reader[Tag]{queue: queue, claim: claim, pool: message.NewPool(claim.Budget, batchBytes), next: first, end: end, first: first}
	r.holder, _ = queue.(Holder)
	r.life = wait.NewLifetime()
	return r, nil
}

// Read implements connectors.Reader. It holds none of the memory budget while it waits.
func (r *Reader[Tag]) Read(ctx context.Context) (*message.Batch, error) {
	r.reading.Lock()
	defer r.reading.Unlock()
	ctx, cancel := r.life.Limit(ctx)
	defer cancel()

	if r.next >= r.end {
		return nil, errNumbersUsed
	}

	for r.head == nil {
		if err := r.awaitMessage(ctx); err != nil {
			return nil, err
		}
	}

	batch, err := r.pool.Get(ctx)
	if err != nil {
		return nil, err
	}

	batch.From, batch.Positions = positionAt(r.next), namedPositions[Tag]{r}
	if err := r.fillBatch(ctx, batch); err != nil {
		batch.Release()
		return nil, err
	}

	batch.End = positionAt(r.next)
	return batch, nil
}

// Ender is a Queue that can tell when it is empty. A route with exit_on_empty ends there at once, and not before.
type Ender interface {
	// IsEmpty is called between two batches. It must be false while Receive has a message ready.
	IsEmpty() bool
}

// Prober is a Queue whose silence doesn't prove that it is empty. Its server may be frozen, or may send
// no more until a slow output lets the reader acknowledge messages.
type Prober interface {
	// ProbeEnd asks the server, and reports whether a route with exit_on_empty may end. It is called
	// when all messages are acknowledged and no more arrive.
	ProbeEnd(ctx context.Context) (bool, error)
}

// awaitMessage waits for the next message. A route with exit_on_empty ends when the queue stays
// empty.
func (r *Reader[Tag]) awaitMessage(ctx context.Context) (err error) {
	if !r.claim.Spec.ExitOnEmpty {
		r.head, err = r.receive(ctx, true)
		return err
	}

	queue, knowsEnd := r.queue.(Ender)
	if knowsEnd && len(r.carried) == 0 && queue.IsEmpty() {
		return connectors.ErrEndOfInput
	}

	// If this returns neither a message nor an error, Read calls it again.
	if isSilent, err := r.receiveWithin(ctx, drainIdle); !isSilent || knowsEnd {
		return err
	}

	if prober, ok := r.queue.(Prober); ok {
		return r.confirmEnd(ctx, prober)
	}

	return connectors.ErrEndOfInput
}

// confirmEnd returns connectors.ErrEndOfInput if a silent queue is empty.
func (r *Reader[Tag]) confirmEnd(ctx context.Context, prober Prober) error {
	r.mu.Lock()
	hadRoom := len(r.pending) == 0 && time.Since(r.settledAt) > drainIdle/2
	r.mu.Unlock()
	if !hadRoom {
		return nil
	}

	if isEnd, err := prober.ProbeEnd(ctx); err != nil || !isEnd {
		return err
	}

	if isSilent, err := r.receiveWithin(ctx, drainGrace); !isSilent {
		return err
	}

	return connectors.ErrEndOfInput
}

// receiveWithin waits for the next message, and reports whether the time ran out.
func (r *Reader[Tag]) receiveWithin(ctx context.Context, limit time.Duration) (isSilent bool, err error) {
	idle, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	r.head, err = r.receive(idle, true)
	if err != nil && idle.Err() != nil && ctx.Err() == nil {
		return true, nil
	}

	return false, err
}

// receive returns the next message. Messages left by the previous run come first.
func (r *Reader[Tag]) receive(ctx context.Context, wait bool) (*Message[Tag], error) {
	if len(r.carried) == 0 {
		return r.queue.Receive(ctx, wait)
	}

	next := r.carried[0]
	r.carried = r.carried[1:]
	return next, nil
}

// fillBatch moves messages that have arrived into the batch. It takes no message that doesn't fit,
// because a run that ends would have to return it to its sender.
func (r *Reader[Tag]) fillBatch(ctx context.Context, batch *message.Batch) error {
	for r.head != nil {
		switch size := r.head.Size(); {
		case r.head.Err == nil && size <= r.claim.Spec.MaxRecordBytes:
			r.head.AddTo(batch, r.next)
		case batch.Read > 0:
			return nil // the next batch begins with it
		default:
			err := r.claim.Reject(ctx, connectors.BadRecord{
				Ordinal: r.next,
				Place:   r.nameMessage(r.next, r.head.Tag, r.head.ID),
				Err:     cmp.Or(r.head.Err, r.tooLarge(size)),
				Payload: r.head.Payload,
			})
			if err != nil {
				return err
			}

			batch.Dropped++
		}

		batch.Read++
		r.next++
		r.mu.Lock()
		r.pending, r.ids = append(r.pending, r.head.Tag), append(r.ids, r.head.ID)
		if r.holder != nil {
			r.messages = append(r.messages, r.head)
		}

		r.mu.Unlock()
		r.head = nil
		if batch.Read < r.claim.Spec.BatchSize && batch.Bytes() < batchBytes && r.next < r.end {
			r.head, _ = r.receive(ctx, false) // the next Read gets the same error
		}
	}

	return nil
}

// AddTo adds the message to a batch, as the record with a number.
func (m *Message[Tag]) AddTo(batch *message.Batch, number int64) {
	batch.Append(m.Payload, number, number+1)
	if m.Key != nil {
		batch.SetKey(m.Key)
	}

	batch.SetTime(m.Time.UnixMilli()) // the zero time is negative
	if m.Table != nil {
		batch.Describe(m.Table, message.OpRead)
	}

	if len(m.Original) > 0 {
		batch.NoteOriginal(m.Original)
	}

	hasID := false
	for _, pair := range m.Metadata {
		if strings.HasPrefix(pair.Name, route.SourcePrefix) {
			continue // it describes an earlier hop
		}

		if pair.Name == route.MessageIDKey && pair.Value == "" {
			continue // it would hide the id that the broker gave
		}

		hasID = hasID || pair.Name == route.MessageIDKey
		batch.AddText(pair.Name, pair.Value)
	}

	for _, pair := range m.Source {
		batch.AddText(pair.Name, pair.Value)
	}

	if m.ID != "" && !hasID {
		batch.AddText(route.MessageIDKey, m.ID)
	}
}

// Size returns the bytes that count towards max_record_bytes.
func (m *Message[Tag]) Size() int64 {
	size := len(m.Payload) + len(m.Key) + len(m.ID)
	for _, pair := range m.Metadata {
		size += len(pair.Name) + len(pair.Value)
	}

	return int64(size)
}

// After implements message.Positioner.
func (r *Reader[Tag]) After(m *message.Message) message.Position { return positionAt(m.Next) }

func positionAt(number int64) message.Position {
	return message.Position{Sort: message.SortKey(number)}
}

// AnswerReader is a connectors.AnswerReader of a queue.
type AnswerReader[Tag any] struct {
	*Reader[Tag]
	caller Caller[Tag]
}

// NewAnswerReader returns a reader that owns the queue and passes on answers.
func NewAnswerReader[Tag any](claim connectors.Claim, queue Caller[Tag]) (*AnswerReader[Tag], error) {
	reader, err := NewReader(claim, queue)
	return &AnswerReader[Tag]{reader, queue}, err
}

// Answer implements connectors.AnswerReader.
func (r *AnswerReader[Tag]) Answer(replies *message.Batch) {
	for i := range replies.Len() {
		r.caller.Answer(r.tagOf(replies.Msg(i).Ordinal), replies, i)
	}
}

func (r *AnswerReader[Tag]) tagOf(ordinal int64) Tag {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.pending[ordinal-r.first]
}

// Settle acknowledges all messages before the position.
func (r *Reader[Tag]) Settle(ctx context.Context, position message.Position) error {
	number, ok := position.Number()
	r.mu.Lock()
	n := min(max(number-r.first, 0), int64(len(r.pending)))
	tags := r.pending[:n]
	r.mu.Unlock()
	if !ok || n == 0 {
		return nil
	}

	if err := r.queue.Acknowledge(ctx, tags); err != nil {
		return err
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.pending, r.ids = r.pending[n:], r.ids[n:]
	if r.holder != nil {
		clear(r.messages[:n])
		r.messages = r.messages[n:]
	}

	r.first += n
	r.settledAt = time.Now()
	return nil
}

// Finish implements connectors.Finisher. A queue whose Acknowledge gets no answer implements it too.
func (r *Reader[Tag]) Finish(ctx context.Context) error {
	if queue, ok := r.queue.(connectors.Finisher); ok {
		return queue.Finish(ctx)
	}

	return nil
}

// Lag implements connectors.Reader.
func (r *Reader[Tag]) Lag() int64 { return r.queue.Waiting() }

// Close implements connectors.Reader. A queue with unacknowledged messages stays open for the next
// run, if there may be one on this node.
func (r *Reader[Tag]) Close() error {
	r.life.End()
	if r.holder != nil && r.claim.Carryover != nil {
		r.reading.Lock()
		defer r.reading.Unlock()
		if r.leaveMessages() {
			return nil
		}
	}

	return r.queue.Close()
}

func (r *Reader[Tag]) leaveMessages() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	left := slices.Clone(r.messages)
	if r.head != nil {
		left = append(left, r.head)
	}

	left = append(left, r.carried...)
	return len(left) > 0 && r.holder.Holding() && r.claim.Carryover.Put(&leftover[Tag]{r.queue, r.claim.Generation, left})
}
