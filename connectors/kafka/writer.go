package kafka

import (
	"context"
	"log/slog"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/batches"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/connectors/faithful"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

// writer is a connectors.PlainWriter. Only the goroutine that calls Write uses its fields. With transactions, it
// shares the sender of its session, whose goroutine then uses it.
type writer struct {
	*sender
	gate, commitGate func() error
	log              *slog.Logger
	identity         message.Identity
	budget           *message.Budget

	// topics has the names that a template has given. All but newTopics can be written.
	topics    *destination.Names
	newTopics []string
	metadata  *destination.Metadata
	losses    *faithful.Losses
	// notedShapes is used in a restore, by target.
	notedShapes map[string]notedShape
	// origin is nil unless groups follow the records of this run.
	origin *origin
	// copied is nil unless the run is a faithful copy of a Kafka partition.
	copied *copiedPartition
	// run ends with the run. With transactions, the life of the sender is longer.
	run    context.Context
	runKey any

	splitter batches.Splitter

	// These refer to the batch, which must not be used after Write has returned. Their memory is then spare.
	records        []kgo.Record
	headers        []kgo.RecordHeader
	ids            []byte
	keys           []byte
	names          map[string]string // names of headers
	hasCopiedTimes bool              // some records have the timestamps of their messages
}

func newWriter(s *sink, claim connectors.Claim) *writer {
	return newWriterOf(newSender(s, wait.NewLifetime(), nil), claim)
}

func newWriterOf(through *sender, claim connectors.Claim) *writer {
	w := &writer{
		sender: through, gate: claim.Gate, commitGate: claim.CommitGate(), log: claim.Log, identity: claim.Identity(), budget: claim.Budget,
		metadata: through.sink.headers.NewMetadata(claim.Identity()),
		losses:   faithful.NewLosses(claim, keptProperties...),
		names:    map[string]string{}, notedShapes: map[string]notedShape{},
		copied: newCopiedPartition(through.sink, claim), run: through.life, runKey: runKey(claim),
	}
	w.forgetTopics()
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

	return w.withProducer(ctx, func() error {
		if err := w.gate(); err != nil {
			return err
		}

		defer w.releaseBatch()
		if err := w.prepareRecords(ctx, b, i, j); err != nil {
			return err
		}

		err := w.deliver(ctx, i, allRecords)
		if err == nil {
			w.copied.advance(b, j)
		}

		return err
	})
}

// prepareRecords makes the records and their topics. The bad ones are then in failed.
func (w *writer) prepareRecords(ctx context.Context, b *message.Batch, i, j int) error {
	w.makeRecords(b, i, j)
	if err := w.checkTopics(ctx); err != nil {
		return err
	}

	if w.sink.isFaithful {
		w.setProperties(b, i)
	}

	return nil
}

// Close closes the client and stops a blocked Write. Unanswered records may be written
// or not.
func (w *writer) Close() error {
	w.life.End()
	w.abandonClient()
	return nil
}

var _ connectors.PlainWriter = (*writer)(nil)
