package replay

import (
	"context"
	"fmt"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/message"
)

// letterBatchBytes is the size at which a batch of letters ends.
const letterBatchBytes = 256 << 10

// letterReader is the connectors.Reader of a round.
type letterReader struct {
	letters     []*letter.Letter // nil is a gap
	first, next int64            // ordinals
	batchSize   int
	pool        *message.Pool
	restorer    letter.Restorer
}

func newLetterReader(first int64, letters []*letter.Letter, claim connectors.Claim) *letterReader {
	next, _ := claim.Record.Position.Number()

	return &letterReader{
		letters: letters, first: first, next: max(first, next), batchSize: claim.Spec.BatchSize,
		pool: message.NewPool(claim.Budget, letterBatchBytes),
	}
}

// Read implements connectors.Reader.
func (r *letterReader) Read(ctx context.Context) (*message.Batch, error) {
	if r.Lag() <= 0 {
		return nil, connectors.ErrEndOfInput
	}

	batch, err := r.pool.Get(ctx)
	if err != nil {
		return nil, err
	}

	batch.From, batch.Positions = numberedPosition(r.next), r
	for ; r.Lag() > 0 && batch.Len() < r.batchSize && batch.Bytes() < letterBatchBytes; r.next++ {
		l := r.letters[r.next-r.first]
		if l == nil {
			continue
		}

		if err := r.restorer.Restore(batch, l, r.next); err != nil {
			batch.Release()
			return nil, connectors.Permanent(fmt.Errorf("dead letter %s: %w", l.Key(), err), "repair it in the dlq")
		}

		letter.NoteOrigin(batch, l)
	}

	batch.End, batch.Read = numberedPosition(r.next), batch.Len()
	return batch, nil
}

// After implements message.Positioner.
func (*letterReader) After(m *message.Message) message.Position { return numberedPosition(m.Next) }

// NameRecord implements recordname.Namer.
func (r *letterReader) NameRecord(m *message.Message) string {
	return "dead letter " + r.letters[m.Ordinal-r.first].Key().String()
}

// Settle implements connectors.Reader. The round removes its letters at its end.
func (*letterReader) Settle(context.Context, message.Position) error { return nil }

// Lag implements connectors.Reader. The pipeline calls it from the goroutine of Read.
func (r *letterReader) Lag() int64 { return r.first + int64(len(r.letters)) - r.next }

// Close implements connectors.Reader.
func (*letterReader) Close() error { return nil }
