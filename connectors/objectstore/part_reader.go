package objectstore

import (
	"context"
	"errors"
	"io"
	"log/slog"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/records"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

const (
	// partReaderBatch is the number of records that a partReader decodes at once.
	partReaderBatch = 1024
	// partReaderMemory is what a partReader may keep, unless one record is larger.
	partReaderMemory = 4 << 20
	// maxEscapeFactor is how much longer an envelope is than its record, at most.
	maxEscapeFactor = 8
)

// partReader reads parts of a backup outside of a run, one at a time.
type partReader struct {
	source  *source
	store   objectStore
	budget  *message.Budget
	decoder *records.ObjectDecoder

	// These describe the open part.
	part     blob.Object
	records  *records.ObjectReader
	checksum *partChecksum
}

func (s *source) newPartReader(ctx context.Context, batchSize int) (*partReader, error) {
	store, err := s.store.Get(ctx)
	if err != nil {
		return nil, err
	}

	r := &partReader{source: s, store: store, budget: message.NewBudget(partReaderMemory)}
	spec := &route.Spec{Name: s.spec.Name, BatchSize: batchSize, MaxRecordBytes: min(maxEscapeFactor*s.spec.MaxRecordBytes, 1<<30)}
	r.decoder, err = records.NewObjectDecoder(s.config.fileConfig(), connectors.Claim{Spec: spec, Budget: r.budget, Log: slog.New(slog.DiscardHandler)})
	return r, err
}

// open closes the previous part. It sends no request yet.
func (r *partReader) open(part blob.Object) {
	r.closePart()
	checksum := newPartChecksum(part.Key)
	download := func(ctx context.Context, offset int64) (io.ReadCloser, error) {
		body, err := r.store.download(ctx, part, blob.Range{Offset: offset})
		if err != nil {
			return nil, err
		}

		return &summedDownload{ReadCloser: body, checksum: checksum, offset: offset}, nil
	}

	r.part, r.checksum = part, checksum
	r.records = r.decoder.Open(records.Object{Name: r.source.selection.urlOf(part.Key), Size: part.Size, Open: download}, records.ObjectPlace{})
}

// read returns the next batch of the open part, or connectors.ErrEndOfInput.
func (r *partReader) read(ctx context.Context) (*message.Batch, error) {
	if r.part.Size == 0 { // it needs no header, whatever its extension says
		return nil, connectors.ErrEndOfInput
	}

	return r.records.Read(ctx)
}

func (r *partReader) closePart() {
	if r.records != nil {
		r.records.Close()
		r.records = nil
	}
}

// isDamage reports whether an error of read is the fault of the part, and not of the store.
func isDamage(ctx context.Context, err error) bool {
	return ctx.Err() == nil && !errors.As(err, new(storeError)) && !errors.Is(err, blob.ErrChanged) && !errors.Is(err, connectors.ErrEndOfInput)
}
