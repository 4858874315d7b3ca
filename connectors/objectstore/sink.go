package objectstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/batches"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/connectors/parts"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/security/crypt"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// sink writes objects in the formats of files.
type sink struct {
	spec    *route.Spec
	options parts.Options
	config  *Config
	bucket  connectors.Shared[*partBucket]
	// written reads the objects back, for a check.
	written *source
	// hasReadFolder is set once a local folder has passed Check, which reads all its names.
	hasReadFolder atomic.Bool
}

func (s *sink) openBucket(ctx context.Context) (*partBucket, error) {
	opened, err := openBucket(ctx, s.config, s.spec.Access)
	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: object_store: %w", s.spec.Name, err), "")
	}

	place := &partBucket{bucket: opened, dateLayout: s.config.partDateLayout(), isAuto: s.config.naming.isChosen, isBackup: s.config.isFaithful}
	if s.config.writesParts() {
		if err := s.probe(ctx, place); err != nil {
			_ = opened.Close()
			return nil, err
		}
	}

	return place, nil
}

// Check implements connectors.Sink. It looks for an object.
func (s *sink) Check(ctx context.Context) error {
	bucket, err := s.bucket.Get(ctx)
	if err != nil {
		return err
	}

	if err := bucket.checkListing(ctx); err != nil {
		return bucket.Classify(fmt.Errorf("route %s: object_store: list %s: %w", s.spec.Name, bucket, err))
	}

	s.hasReadFolder.Store(bucket.isLocal)
	return nil
}

// Close implements connectors.Sink.
func (s *sink) Close() error { return errors.Join(s.bucket.Close(), s.written.Close()) }

// Prepare implements connectors.Sink.
func (s *sink) Prepare(ctx context.Context, _ connectors.Partition) (connectors.Prepared, error) {
	if s.hasReadFolder.Load() {
		return connectors.OpenFunc(s.openWriter), nil
	}

	return connectors.OpenFunc(s.openWriter), s.Check(ctx)
}

func (s *sink) openWriter(ctx context.Context, claim connectors.Claim) (connectors.Writer, error) {
	bucket, err := s.bucket.Get(ctx)
	if err != nil {
		return nil, err
	}

	if s.config.writesParts() && claim.Leg != connectors.LegDeadLetters {
		return s.openParts(ctx, claim, bucket)
	}

	w := &batchWriter{sink: s, bucket: bucket.bucket, claim: claim, life: wait.NewLifetime()}
	switch {
	case !s.options.Format.IsTyped():
		w.encoder, err = format.NewEncoder(s.options.Format, claim)
	case len(s.config.Folders) > 0:
		w.files, err = format.NewFolderEncoder(s.options.Format, claim, nil)
	default:
		w.files, err = format.NewFileEncoder(s.options.Format, claim, nil)
	}

	if err != nil {
		return nil, err
	}

	return w.withFolders()
}

// batchWriter is a connectors.PlainWriter that makes an object of each batch.
type batchWriter struct {
	sink     *sink
	bucket   *bucket
	claim    connectors.Claim
	encoder  *format.Encoder
	files    format.FileEncoder // replaces encoder for Parquet and Avro
	text     []byte
	splitter batches.Splitter
	folder   string // of the next object; see folderWriter

	life wait.Lifetime
}

// Close implements connectors.Writer.
func (w *batchWriter) Close() error { return w.life.Close() }

// Write implements connectors.PlainWriter.
func (w *batchWriter) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	ctx, cancel := w.life.Limit(ctx)
	defer cancel()

	return w.splitter.Write(ctx, i, j, func(ctx context.Context, i, j int) error { return w.writeObject(ctx, batch, i, j) })
}

func (w *batchWriter) writeObject(ctx context.Context, batch *message.Batch, i, j int) error {
	if w.files != nil {
		return w.writeTyped(ctx, batch, i, j)
	}

	w.encoder.StartFile()
	var refused *connectors.RowsError
	w.text, refused = w.encoder.Append(w.text[:0], batch, i, j)
	if refused == nil || len(refused.Rows) < j-i {
		if err := w.putOrSplit(ctx); err != nil {
			return err
		}
	}

	if refused != nil {
		return refused
	}

	return nil
}

// putOrSplit asks for smaller batches if the store refuses the size of the object.
func (w *batchWriter) putOrSplit(ctx context.Context) error {
	err := w.put(ctx)
	if w.bucket.failsAs(err, blob.TooLarge) {
		return batches.TooLarge(err)
	}

	return err
}

func (w *batchWriter) put(ctx context.Context) error {
	packer, err := crypt.NewPacker(w.sink.options.Keys, w.sink.options.Codec, crypt.Object)
	if err != nil {
		return err
	}

	content := w.text
	if packer != nil {
		defer packer.Close()

		var packed bytes.Buffer
		if err := errors.Join(packer.Add(&packed, w.text), packer.EndMember(&packed)); err != nil {
			return err
		}

		content = packed.Bytes()
	}

	id, err := uuid.NewV7()
	if err != nil {
		return err
	}

	name := w.sink.config.directoryOf(time.Now().UTC()) + w.folder + id.String() + "." + w.sink.options.Extension()
	if err := w.bucket.put(ctx, blob.Upload{Key: name, Content: blob.Bytes(content), Gate: w.claim.Gate}); err != nil {
		return w.bucket.Classify(fmt.Errorf("route %s: object_store: write %s to %s: %w", w.claim.Route, name, w.bucket, err))
	}

	return nil
}
