package filesource

import (
	"context"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
)

// tailReader begins at the end of a file. Its first batch is empty, and makes the run commit that
// position. Otherwise the next run would begin at a later end, and miss the records in between.
type tailReader struct {
	connectors.Reader
	start message.Position // zero after the first batch
}

var _ connectors.ReaderWrapper = (*tailReader)(nil)

// openAtEnd opens a file after its last complete record. It has to read the file for that, because
// positions count records, and a line end in CSV may be inside a field.
func (s *Source) openAtEnd(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	end, err := s.Seek(ctx, claim.Partition, "latest")
	if err != nil {
		return nil, err
	}

	claim.Record.Position = end
	reader, err := s.Open(ctx, claim)
	if err != nil {
		return nil, err
	}

	return &tailReader{Reader: reader, start: end}, nil
}

// Unwrap is for connectors.As.
func (r *tailReader) Unwrap() connectors.Reader { return r.Reader }

// Read implements connectors.Reader.
func (r *tailReader) Read(ctx context.Context) (*message.Batch, error) {
	if r.start.IsZero() {
		return r.Reader.Read(ctx)
	}

	batch := message.NewBatch()
	batch.End, r.start = r.start, message.Position{}
	return batch, nil
}
