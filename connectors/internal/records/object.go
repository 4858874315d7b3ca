package records

import (
	"context"
	"io"
	"math"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/message"
)

// Object is a file that is stored elsewhere and never changes, such as an object in a bucket.
type Object struct {
	// Name appears in errors and metadata. Its extension has the same meaning as that of a file.
	Name string
	Size int64
	// Open returns the bytes from offset to the end. Cancelling ctx ends their download.
	Open func(ctx context.Context, offset int64) (io.ReadCloser, error)
	// OpenRange is like Open for a part of the bytes. It may be nil.
	OpenRange func(ctx context.Context, offset, length int64) (io.ReadCloser, error)
}

// ObjectDecoder reads the records of objects, as the input "file" reads those of files. It serves one
// run, and one object at a time.
type ObjectDecoder struct {
	input   *Input
	claim   connectors.Claim
	pool    *message.Pool
	assumed assumptions
}

// NewObjectDecoder returns a decoder with the settings of config that describe content.
func NewObjectDecoder(config *fileconfig.Config, claim connectors.Claim) (*ObjectDecoder, error) {
	// Reading ahead goes back and forth in a file, which a download cannot do.
	s := &Input{Config: config, Spec: claim.Spec, Budget: claim.Budget, MinReadAhead: math.MaxInt64}
	if err := s.prepareDecoding(); err != nil {
		return nil, err
	}

	claim.Record.Intents = nil // they don't count the records of one object
	return &ObjectDecoder{input: s, claim: claim, pool: message.NewPool(claim.Budget, disk.BlockBytes), assumed: assumptions{}}, nil
}

// ObjectPlace is where a record begins in an object.
type ObjectPlace struct {
	// Offset counts bytes after decryption, decompression and conversion to UTF-8.
	Offset int64
	// Record counts from 0.
	Record int64
}

// ObjectReader reads one object. Only one goroutine may use it.
type ObjectReader struct {
	reader *Reader      // nil for Parquet and Avro
	typed  *typedObject // nil for other formats
	bytes  *objectBytes
}

// Open returns a reader that begins at a place. It sends no request yet.
func (d *ObjectDecoder) Open(object Object, at ObjectPlace) *ObjectReader {
	bytes := &objectBytes{object: object, life: wait.NewLifetime()}
	if d.input.Config.IsTyped() {
		decoder := typedDecoder{cfg: d.input.Config, claim: d.claim, name: object.Name, assumed: d.assumed, place: typed.Place(at)}
		return &ObjectReader{typed: &typedObject{typedDecoder: decoder, input: d.input, pool: d.pool, bytes: bytes}, bytes: bytes}
	}

	r := d.input.configureReader(bytes, object.Name, d.claim, Position{Offset: at.Offset, Record: at.Record})
	r.isObject, r.exitOnEmpty, r.pool, r.assumed = true, true, d.pool, d.assumed

	return &ObjectReader{reader: r, bytes: bytes}
}

// Read returns the next batch, or connectors.ErrEndOfInput. Ordinals are the numbers of records in
// the object, and Message.Next is the offset of the next record. The caller sets the positions of the
// batch. After an error, or if ctx has ended, the reader must be closed.
func (o *ObjectReader) Read(ctx context.Context) (*message.Batch, error) {
	defer context.AfterFunc(ctx, o.bytes.life.End)()

	batch, err := o.readBatch(ctx)
	if failure := o.bytes.failure(); err != nil && failure != nil {
		return nil, failure // a decoder takes a broken download for broken data
	}

	return batch, err
}

func (o *ObjectReader) readBatch(ctx context.Context) (*message.Batch, error) {
	if o.typed != nil {
		return o.typed.read(ctx)
	}

	if o.reader.content == nil {
		if err := o.reader.openContent(); err != nil {
			return nil, err
		}

		if err := o.bytes.failure(); err != nil {
			return nil, err // the kind of content was chosen without seeing it
		}
	}

	return o.reader.Read(ctx)
}

// Place returns the place after the last batch. isEnd means that the object is known to end there.
func (o *ObjectReader) Place() (at ObjectPlace, isEnd bool) {
	if o.typed != nil {
		return ObjectPlace(o.typed.place), o.typed.isAtEnd()
	}

	position := o.reader.position
	isEnd = position.AtEnd && o.reader.content.EndError(true) == nil && o.bytes.failure() == nil
	return ObjectPlace{Offset: position.Offset, Record: position.Record}, isEnd
}

// BytesLeft returns how many bytes of the object follow the last batch.
func (o *ObjectReader) BytesLeft() int64 {
	if o.typed != nil {
		return min(o.typed.size-o.typed.place.Offset, o.bytes.object.Size)
	}

	return o.reader.Lag()
}

// Close ends the download.
func (o *ObjectReader) Close() {
	o.bytes.life.End()
	defer o.bytes.Close()
	if o.typed != nil {
		o.typed.close()
		o.typed.unpacked.close()
		return
	}

	o.reader.life.End()
	if o.reader.content != nil {
		o.reader.content.Close()
	}
}

// assumptions remembers what was logged about the content of objects, since there may be millions of
// one kind.
type assumptions map[string]bool

const maxAssumptions = 100

func (a assumptions) isNew(what string) bool {
	if a[what] || len(a) == maxAssumptions {
		return false
	}

	a[what] = true
	return true
}
