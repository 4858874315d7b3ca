package connectors

import (
	"bytes"
	"context"
	"errors"

	"github.com/mqbridge/mqb/internal/step/growth"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// bypassStage leads tombstones around a stage that declares MiddlewareType.NeedsPayload.
type bypassStage struct{ Stage }

// Open implements Stage.
func (s bypassStage) Open(ctx context.Context, claim Claim) (Middleware, error) {
	step, err := s.Stage.Open(ctx, claim)
	if err != nil {
		return nil, err
	}

	if settler, ok := step.(Settler); ok {
		return settlingBypass{&bypass{Middleware: step}, settler}, nil
	}

	return &bypass{Middleware: step}, nil
}

type settlingBypass struct {
	*bypass
	settler Settler
}

// Settle implements Settler.
func (b settlingBypass) Settle(ctx context.Context, position message.Position) error {
	return b.settler.Settle(ctx, position)
}

// maxBypassBytes bounds the copies that a worker keeps between batches.
const maxBypassBytes = 4 << 20

type bypass struct {
	Middleware
	given, results message.Batch
	places         []int // of each result, after the tombstones are back
}

// GrowthMeter implements growth.Metered.
func (b *bypass) GrowthMeter() *growth.Meter { return growth.MeterOf(b.Middleware) }

// Process implements Middleware. Only a batch with a tombstone is copied.
func (b *bypass) Process(ctx context.Context, batch *message.Batch) error {
	if !batch.HasTombstone() {
		return b.Middleware.Process(ctx, batch)
	}

	b.given.Clear()
	b.given.AppendAll(batch)
	filtered := batch.Filtered
	batch.Keep(func(i int) bool { return !batch.IsTombstone(i) })
	batch.Filtered = filtered

	err := b.Middleware.Process(ctx, batch)
	b.merge(batch)
	if refused, ok := errors.AsType[*RowsError](err); ok {
		for k := range refused.Rows {
			refused.Rows[k].Index = b.places[refused.Rows[k].Index]
		}
	}

	if b.given.Bytes()+b.results.Bytes() > maxBypassBytes {
		b.given, b.results = message.Batch{}, message.Batch{}
	}

	return err
}

// merge puts the tombstones back among the results. A step may have dropped or split the other messages.
func (b *bypass) merge(batch *message.Batch) {
	b.results.Clear()
	b.results.AppendAll(batch)
	batch.Truncate(0)
	batch.DescribeAll(nil)
	batch.Arena, b.places = batch.Arena[:0], b.places[:0]

	// comesFrom reports whether the next result is from the record of given message i.
	comesFrom := func(i int) bool {
		return len(b.places) < b.results.Len() && b.results.Msg(len(b.places)).Ordinal == b.given.Msg(i).Ordinal
	}
	takeResult := func() {
		batch.AppendFrom(&b.results, len(b.places))
		b.places = append(b.places, batch.Len()-1)
	}

	for i := range b.given.Len() {
		if b.given.IsTombstone(i) {
			batch.AppendFrom(&b.given, i)
		} else if comesFrom(i) && bytes.Equal(partOf(&b.given, i), partOf(&b.results, len(b.places))) {
			takeResult()
		}

		endsRecord := i+1 == b.given.Len() || b.given.Msg(i+1).Ordinal != b.given.Msg(i).Ordinal
		for endsRecord && comesFrom(i) {
			takeResult()
		}
	}

	for len(b.places) < b.results.Len() {
		takeResult()
	}
}

func partOf(batch *message.Batch, i int) []byte {
	part, _ := batch.Meta(i, route.PartKey)
	return part
}
