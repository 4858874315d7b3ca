package simulation

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// messageID names a message: its partition, its record, and its place in a packed record.
type messageID struct {
	P int   `json:"p"`
	N int64 `json:"n"`
	I int   `json:"i"`
}

// packedMessages is the number of messages in a packed record.
const packedMessages = 3

func (m messageID) String() string { return fmt.Sprintf("p%d/%d.%d", m.P, m.N, m.I) }

func (m messageID) isUnreadable() bool { return m.N%23 == 5 }
func (m messageID) hasBadValue() bool  { return (m.N+int64(m.I))%13 == 7 }

// aggregateKey occurs in all partitions.
func (m messageID) aggregateKey() int64 { return m.N % 3 }

// dedupKey repeats that of an earlier record for every fifth one.
func (m messageID) dedupKey(field string) string {
	if m.N%5 == 4 {
		m.N -= 2
	}

	if field == sharedKey && m.N%2 == 0 {
		m.P = 0
	}

	return m.String()
}

func (m messageID) payload() []byte {
	value := "1"
	if m.hasBadValue() {
		value = "bad"
	}

	return fmt.Appendf(nil, `{"p":%d,"n":%d,"i":%d,"key":%d,"own":%q,"shared":%q,"value":%q}`,
		m.P, m.N, m.I, m.aggregateKey(), m.dedupKey(ownKey), m.dedupKey(sharedKey), value)
}

// packedRecords caches the results of packRecord.
var packedRecords sync.Map

// packRecord lets the real middleware pack the messages of a record.
func (g *generated) packRecord(id messageID) ([]byte, error) {
	if g.first.isList {
		var list []byte
		for i := range packedMessages {
			list = append(append(list, ','), messageID{id.P, id.N, i}.payload()...)
		}

		return fmt.Appendf(nil, "[%s]", list[1:]), nil
	}

	if packed, ok := packedRecords.Load(id); ok {
		return packed.([]byte), nil
	}

	spec, err := route.DecodeRoute("pack", "input: {stream: {}}\noutput: {plain: {id: packed}, middlewares: [{pack: {}}]}", g.types)
	if err != nil {
		return nil, err
	}

	stages, err := g.types.Stages(spec, spec.Output.Middlewares, nil, connectors.Env{})
	if err != nil {
		return nil, err
	}

	pack, err := stages[0].Open(context.Background(), connectors.Claim{Spec: spec})
	if err != nil {
		return nil, err
	}

	batch := message.NewBatch()
	for i := range packedMessages {
		part := messageID{id.P, id.N, i}
		batch.Append(part.payload(), int64(i), int64(i+1))
		batch.AddText(route.MessageIDKey, part.String())
	}

	if err := pack.Process(context.Background(), batch); err != nil {
		return nil, err
	}

	packedRecords.Store(id, batch.Payload(0))
	return batch.Payload(0), nil
}

// inputPartition is a log. As a queue, it also knows which of its records are acknowledged.
type inputPartition struct {
	*log
	acknowledged map[int64]bool
	settledBy    map[string]int64 // by series
}

// input is the source of a generated route in one process.
type input struct {
	g       *generated
	p       *process
	isQueue bool
}

func (in *input) Partitions(ctx context.Context) ([]connectors.Partition, error) {
	return callFor(in.p.caller(ctx, "source list"), func() (out []connectors.Partition, err error) {
		for i := range in.g.inputs {
			out = append(out, connectors.Partition{ID: partitionID(i), PartSource: "stream", PartNumber: i})
		}

		return out, nil
	})
}

func (in *input) Identify(context.Context, connectors.Partition, string) (string, error) {
	return "", nil
}
func (in *input) Check(context.Context) error { return nil }
func (in *input) Close() error                { return nil }

func (in *input) Seek(_ context.Context, _ connectors.Partition, value string) (message.Position, error) {
	number, err := strconv.ParseInt(value, 10, 64)
	return positionOf(number), err
}

func (in *input) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	r := &inputReader{input: in, claim: claim, partition: claim.Partition.PartNumber, pool: message.NewPool(claim.Budget, batchBytes), size: int(claim.Epoch)}
	r.from = in.g.inputs[r.partition]
	if in.isQueue {
		r.first, _, _ = message.RunNumbers(claim.Epoch)
		r.ordinal = r.first
	} else {
		r.next, _ = claim.Record.Position.Number()
		r.ordinal = r.next
	}

	return r, in.p.call(ctx, "source open", func() error { return nil })
}

type inputReader struct {
	*input
	from      *inputPartition
	claim     connectors.Claim
	partition int
	pool      *message.Pool
	size      int
	// next is the next record, and ordinal its number in this run. They differ for a queue.
	next, ordinal int64
	// delivered has the records that a queue has delivered, from the ordinal first on. from.mu guards it.
	delivered []int64
	first     int64
}

func (r *inputReader) After(m *message.Message) message.Position { return positionOf(m.Next) }
func (r *inputReader) Lag() int64                                { return 0 }
func (r *inputReader) Close() error                              { return nil }

func (r *inputReader) Read(ctx context.Context) (*message.Batch, error) {
	for {
		_, end, grown := r.from.bounds()
		if r.skipAcknowledged(); r.next < end {
			return r.readBatch(ctx, end)
		}

		select {
		case <-grown:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (r *inputReader) skipAcknowledged() {
	r.from.mu.Lock()
	defer r.from.mu.Unlock()
	for r.from.acknowledged[r.next] {
		r.next++
	}
}

func (r *inputReader) readBatch(ctx context.Context, end int64) (*message.Batch, error) {
	if err := r.p.call(ctx, "source read", r.g.outside.checkInput); err != nil {
		return nil, err
	}

	batch, err := r.pool.Get(ctx)
	if err != nil {
		return nil, err
	}

	r.size = (r.size*7 + 3) % r.claim.Spec.BatchSize // batches of changing sizes
	batch.From, batch.Positions = positionOf(r.ordinal), r
	for ; r.next < end && batch.Read <= r.size; r.skipAcknowledged() {
		if err := r.readRecord(ctx, batch, messageID{P: r.partition, N: r.next}); err != nil {
			batch.Release()
			return nil, err
		}

		r.from.mu.Lock()
		r.delivered = append(r.delivered, r.next)
		r.from.mu.Unlock()
		r.next, r.ordinal, batch.Read = r.next+1, r.ordinal+1, batch.Read+1
	}

	batch.End = positionOf(r.ordinal)
	return batch, nil
}

func (r *inputReader) readRecord(ctx context.Context, batch *message.Batch, id messageID) (err error) {
	payload := id.payload()
	if id.isUnreadable() && r.g.first.takesBadRecords() {
		batch.Dropped++
		return r.claim.Reject(ctx, connectors.BadRecord{Ordinal: r.ordinal, Place: id.String(), Payload: payload, Err: errors.New("cannot be read")})
	}

	if r.g.first.isPacked {
		payload, err = r.g.packRecord(id)
	}

	batch.Append(payload, r.ordinal, r.ordinal+1)
	if r.isQueue {
		batch.AddText(route.MessageIDKey, id.String())
	}

	return err
}

func (r *inputReader) Settle(ctx context.Context, position message.Position) error {
	number, _ := position.Number()
	return r.p.call(ctx, "source settle", func() error {
		if r.g.outside.failureOf(acksID) != "" {
			return errLost
		}

		r.from.mu.Lock()
		defer r.from.mu.Unlock()
		if !r.isQueue {
			r.from.settledBy[r.claim.Series] = max(r.from.settledBy[r.claim.Series], number)
			return nil
		}

		for _, record := range r.delivered[:min(max(number-r.first, 0), int64(len(r.delivered)))] {
			r.from.acknowledged[record] = true
		}

		return nil
	})
}

// isDone reports whether a series has settled all records.
func (p *inputPartition) isDone(series string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.settledBy[series] == p.end || int64(len(p.acknowledged)) == p.end
}
