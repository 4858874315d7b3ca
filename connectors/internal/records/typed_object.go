package records

import (
	"cmp"
	"context"
	"errors"
	"io"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/records/content"
	"github.com/mqbridge/mqb/message"
)

// typedObject is the part of an ObjectReader that reads Parquet or Avro.
type typedObject struct {
	typedDecoder
	input    *Input
	pool     *message.Pool
	bytes    *objectBytes
	unpacked unpackedFile
}

func (o *typedObject) read(ctx context.Context) (*message.Batch, error) {
	if !o.isOpen() {
		if err := o.openObject(ctx); err != nil {
			return nil, err
		}
	}

	batch, err := o.readBatch(ctx, o.pool)
	if errors.Is(err, io.EOF) {
		return nil, connectors.ErrEndOfInput
	}

	return batch, err
}

func (o *typedObject) openObject(ctx context.Context) (err error) {
	packed := o.input.typedPacking(o.name, o.claim.Budget)
	if packed.IsPlain() {
		if err = o.open(objectRanges{o.bytes}, o.bytes.object.Size); err != nil {
			return cmp.Or(o.input.checkMagic(objectRanges{o.bytes}), err)
		}

		return nil
	}

	if o.unpacked, err = o.input.unpack(ctx, o.name, content.NewFileFeed(o.bytes, packed), o.claim.Budget); err != nil {
		return err
	}

	return o.open(o.unpacked, o.unpacked.size)
}

// objectRanges makes one request for each read. The decoders of Parquet and Avro read few and large ranges.
type objectRanges struct{ *objectBytes }

// ReadAt implements io.ReaderAt.
func (o objectRanges) ReadAt(p []byte, offset int64) (n int, _ error) {
	if o.object.OpenRange == nil {
		return o.objectBytes.ReadAt(p, offset)
	}

	for length := min(int64(len(p)), o.object.Size-offset); int64(n) < length; {
		if o.failure() != nil {
			return n, errDownload
		}

		// A download that breaks after some progress is continued.
		more, err := o.download(p[n:length], offset+int64(n))
		if n += more; more == 0 {
			o.failed.Store(&err)
		}
	}

	if n < len(p) {
		return n, io.EOF
	}

	return n, nil
}

func (o objectRanges) download(p []byte, offset int64) (int, error) {
	body, err := o.object.OpenRange(o.life, offset, int64(len(p)))
	if err != nil {
		return 0, err
	}
	defer body.Close()

	return io.ReadFull(body, p)
}
