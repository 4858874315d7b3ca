package middleware

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/step/growth"
	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/wire"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware/internal/edit"
	"github.com/mqbridge/mqb/middleware/internal/registry"
	"github.com/mqbridge/mqb/route"
)

// messageConverter decodes or encodes messages for one worker.
type messageConverter interface {
	// Begin starts a batch.
	Begin()
	// Convert appends the new payload of message i, and sets its other parts. After an error, the message
	// is as it was. See registry.IsBadRecord.
	Convert(ctx context.Context, dst []byte, batch *message.Batch, i int) ([]byte, error)
}

// codecStep is one worker of schema_registry, avro or protobuf.
type codecStep struct {
	growth.Meter
	name            string
	converter       messageConverter
	stop            bool // on_error: stop
	skipsTombstones bool
	spare           []byte // the second arena, see message.Batch.Rewrite
}

// Process converts each message. Bad ones keep their bytes, for the dlq.
func (m *codecStep) Process(ctx context.Context, b *message.Batch) error {
	var bad connectors.RowsError
	var failure error
	hasEmpty, before := false, b.Bytes()

	m.converter.Begin()
	m.spare = b.RewriteDescribed(m.spare, func(dst []byte, i int) []byte {
		if failure != nil || m.stop && len(bad.Rows) > 0 || m.Postpones(b, i, len(dst)) {
			return append(dst, b.Payload(i)...)
		}

		out, err := m.converter.Convert(ctx, dst, b, i)
		switch {
		case len(out)+b.Bytes()-before > maxBatchBytes: // keys grow in the old arena
			failure = connectors.Permanent(fmt.Errorf("the messages of a batch become more than %d MiB", maxBatchBytes>>20), "use a smaller batch_size")
		case err == nil:
			hasEmpty = hasEmpty || len(out) == len(dst)
			return out
		case registry.IsBadRecord(err):
			bad.Add(i, fmt.Errorf("%s: %w", m.name, err))
		default:
			failure = err
		}

		return append(dst, b.Payload(i)...)
	})
	growth.Trim(&m.spare)

	if failure != nil {
		return fmt.Errorf("%s: %w", m.name, failure)
	}

	if hasEmpty && m.skipsTombstones {
		m.removeTombstones(b, bad.Rows)
	}

	return bad.AsError()
}

// removeTombstones also corrects the indexes of the bad messages.
func (m *codecStep) removeTombstones(b *message.Batch, bad []connectors.RowError) {
	removed, passed := 0, 0
	b.Keep(func(i int) bool {
		if passed < len(bad) && bad[passed].Index == i {
			bad[passed].Index -= removed
			passed++

			return true
		}

		// Messages after a stop are read again, so they must not count as filtered now (invariant 4).
		if m.stop && passed > 0 || !b.IsTombstone(i) || m.HasPostponed(b, i) {
			return true
		}

		removed++
		return false
	})
}

// Close implements connectors.Middleware.
func (*codecStep) Close() error { return nil }

// fixedSchema has what the configs of avro and protobuf share.
type fixedSchema struct {
	side route.Side
	// keepsTombstones means that an output can use them, or must not miss them.
	keepsTombstones bool
}

// UseEndpoint learns what the outputs can do. The decoder of routes calls it.
func (c *fixedSchema) UseEndpoint(_ map[string]string, outputs []route.SinkCapabilities) error {
	for _, output := range outputs {
		c.keepsTombstones = c.keepsTombstones || output.Faithful || output.Updates
	}

	return nil
}

// on returns the settings for the steps of a route.
func (c *fixedSchema) on(spec *route.Spec) fixedSchema {
	return fixedSchema{side: c.side, keepsTombstones: c.keepsTombstones || edit.AppliesTombstones(spec)}
}

func (c *fixedSchema) capabilities(readsFiles bool) route.MiddlewareCapabilities {
	if c.side == route.Input {
		return route.MiddlewareCapabilities{Shape: route.ShapeDrop, Drops: true, Edits: true, Codec: true, ReplaySame: true, Varies: readsFiles, Pure: true}
	}

	return route.MiddlewareCapabilities{Shape: route.ShapeMap, Edits: true, Codec: true, ReplaySame: true, Varies: readsFiles, Binary: true, ReadsFields: true, Pure: true}
}

// fixedSchemaStage is the stage of avro or protobuf.
type fixedSchemaStage struct {
	fixedSchema
	name     string
	onError  route.OnError
	newCodec func(claim connectors.Claim) typed.Codec
}

// Open implements connectors.Stage.
func (s fixedSchemaStage) Open(_ context.Context, claim connectors.Claim) (connectors.Middleware, error) {
	codec, decodes := s.newCodec(claim), s.side == route.Input
	typed.Tolerance{IsOn: true, Report: claim.Rounded}.Apply(codec)

	return &codecStep{
		name: s.name, converter: payloadConverter{codec, decodes, claim.Log},
		stop: s.onError == route.OnErrorStop, skipsTombstones: decodes && !s.keepsTombstones,
	}, nil
}

// Close implements connectors.Stage.
func (fixedSchemaStage) Close() error { return nil }

// payloadConverter converts the payloads of one schema, and leaves keys as they are.
type payloadConverter struct {
	codec   typed.Codec
	decodes bool
	log     *slog.Logger
}

func (payloadConverter) Begin() {}

func (c payloadConverter) Convert(_ context.Context, dst []byte, b *message.Batch, i int) (_ []byte, err error) {
	var result message.Row
	branches := typed.Branches{Batch: b, Index: i, Log: c.log}

	switch {
	case b.IsTombstone(i):
	case c.decodes:
		result.Table = c.codec.Table()
		if dst, err = c.codec.Decode(dst, b.Payload(i)); err != nil && wire.LooksEncoded(b, i) {
			err = fmt.Errorf("%w (%s)", err, wire.Hint)
		} else if err == nil {
			branches.NoteFrom(c.codec)
		}
	default:
		if err = registry.CheckWholeRow(b.Row(i)); err == nil {
			branches.Apply(c.codec)
			dst, err = c.codec.Encode(dst, b.Payload(i), b.Row(i))
		}
	}

	if err == nil {
		b.SetRow(i, result)
	}

	return dst, err
}
