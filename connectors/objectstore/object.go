package objectstore

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/connectors/internal/records"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// openObject is the object that a reader is in.
type openObject struct {
	blob.Object // after a resume, only its key is known
	name        string
	positions   *objectPositions
	identity    message.Identity    // of its records
	place       records.ObjectPlace // after the last batch
	records     *records.ObjectReader
	bytesRead   int64
	wasStop     bool // on_error has refused a bad record
}

func (r *reader) newObject(o blob.Object) *openObject {
	t := r.progress.toToken()
	t.Key, t.Version = o.Key, o.Version()

	opened := r.resumedObject(t)
	opened.Object = o
	return opened
}

func (r *reader) resumedObject(t token) *openObject {
	content := xxh3.HashString128(t.Version + "/" + t.Key).Bytes()
	return &openObject{
		Object:    blob.Object{Key: t.Key},
		name:      r.source.selection.urlOf(t.Key),
		positions: &objectPositions{token: t, first: r.number - t.Record, name: r.source.selection.urlOf(t.Key)},
		identity:  r.claim.Identity() + message.Identity("/"+hex.EncodeToString(content[:])),
		place:     records.ObjectPlace{Offset: t.Offset, Record: t.Record},
	}
}

func (o *openObject) closeRecords() {
	if o.records != nil {
		o.records.Close()
		o.records = nil
	}
}

// readObject returns the next batch of the current object. Without a batch or an error, it has made
// another step.
func (r *reader) readObject(ctx context.Context) (*message.Batch, error) {
	o := r.current
	if !o.IsListed() {
		return nil, r.findObject(ctx)
	}

	batch, err := r.decodeBatch(ctx)
	if err == nil {
		r.completeBatch(batch)
	}

	if err != nil || ctx.Err() != nil {
		o.closeRecords() // a later Read opens it again at its place
	}

	class := connectors.Classify(err)
	isUndecodable := (class == connectors.ClassData || class == connectors.ClassPermanent) && !o.wasStop && !errors.As(err, new(storeError))
	switch {
	case errors.Is(err, connectors.ErrEndOfInput):
		r.finishObject()
		return nil, nil
	case errors.Is(err, blob.ErrChanged):
		return nil, r.findObject(ctx)
	case isUndecodable && r.source.config.OnDecodeError == "skip":
		return r.skipObject(err), nil
	case isUndecodable && !strings.Contains(err.Error(), o.name):
		return nil, fmt.Errorf("%s: %w", o.name, err)
	}

	return batch, err
}

func (r *reader) decodeBatch(ctx context.Context) (*message.Batch, error) {
	o := r.current
	if o.records == nil {
		if err := r.openRecords(ctx); err != nil {
			return nil, err
		}
	}

	return o.records.Read(ctx)
}

// openRecords returns ErrEndOfInput for an object that has no records.
func (r *reader) openRecords(ctx context.Context) error {
	o, config := r.current, r.source.config
	if err := r.skipCheckpoint(ctx); err != nil {
		return err
	}

	if limit := int64(config.MaxObjectBytes); limit > 0 && o.Size > limit {
		return storeError{connectors.Permanent(fmt.Errorf("%s has %d bytes, more than max_object_bytes", o.name, o.Size), "raise the limit, or move the object out of the prefix")}
	}

	if extension := contentExtension(o.Key); config.Format == format.Normal && (extension == ".csv" || extension == ".tsv") && !r.warnedOfCSV {
		r.warnedOfCSV = true
		r.claim.Log.Warn(o.name+" is read line by line, not as CSV (set format: csv, or raw for plain lines)", logging.Surprise)
	}

	listed := o.Object
	o.wasStop = false
	openRange := func(ctx context.Context, offset, length int64) (io.ReadCloser, error) {
		return r.store.download(ctx, listed, blob.Range{Offset: offset, Length: length})
	}
	openRest := func(ctx context.Context, offset int64) (io.ReadCloser, error) { return openRange(ctx, offset, 0) }

	o.records = r.decoder.Open(records.Object{Name: o.name, Size: o.Size, Open: openRest, OpenRange: openRange}, o.place)
	return nil
}

// skipCheckpoint returns ErrEndOfInput if the current object is a checkpoint record of mqb. Its key alone
// doesn't prove that.
func (r *reader) skipCheckpoint(ctx context.Context) error {
	o := r.current
	if o.Size > checkpoint.MaxRecordBytes || !checkpointKey.MatchString(o.Key) {
		return nil
	}

	body, err := r.store.download(ctx, o.Object, blob.Range{})
	if errors.Is(err, blob.ErrChanged) && o.place.Record == 0 {
		return connectors.ErrEndOfInput // records change all the time, and a later listing has the new version
	}

	if err != nil {
		return err
	}

	defer body.Close()

	content, err := io.ReadAll(io.LimitReader(body, o.Size))
	if err != nil {
		return err
	}

	if record, err := checkpoint.Decode(content); err == nil && record.RouteUID == checkpointKey.FindStringSubmatch(o.Key)[1] {
		return connectors.ErrEndOfInput
	}

	return nil
}

// completeBatch gives a batch the numbers and positions of the partition.
func (r *reader) completeBatch(batch *message.Batch) {
	o := r.current
	var text [32]byte
	for i := range batch.Len() {
		msg := batch.Msg(i)
		if _, ok := batch.Meta(i, route.MessageIDKey); !ok && r.restore == nil {
			// Outputs drop repeats by this id. The number in the partition may belong to another record after a crash.
			id := o.identity.MessageID(msg.Ordinal)
			batch.PutMeta(i, route.MessageIDKey, hex.AppendEncode(text[:0], id[:]))
		}

		msg.Ordinal += o.positions.first
	}

	var isEnd bool
	o.place, isEnd = o.records.Place()
	r.number = o.positions.first + o.place.Record
	r.countRead(o.Size - o.records.BytesLeft())

	batch.Positions = o.positions
	if isEnd {
		r.finishObject()
		r.endBatch(batch, r.progress.toToken().toPosition(r.number))
	} else {
		r.endBatch(batch, o.positions.at(o.place.Offset, o.place.Record))
	}
}

func (r *reader) endBatch(batch *message.Batch, end message.Position) {
	batch.From, batch.End, r.position = r.position, end, end
}

// countRead updates the lag after n bytes of the current object.
func (r *reader) countRead(n int64) {
	if o := r.current; r.round == nil && (r.restore == nil || r.restore.opened == "") { // the object of an earlier run
		r.lag.Store(o.Size - n)
	} else {
		r.lag.Store(max(r.lag.Load()-(n-o.bytesRead), 0))
		o.bytesRead = n
	}
}

func (r *reader) finishObject() {
	r.countRead(r.current.Size)
	r.current.closeRecords()
	if r.restore != nil {
		r.progress.cursor = r.current.Key
	} else {
		r.progress.markRead(r.current.Object)
	}

	r.current = nil
}

// skipObject counts the rest of the current object as one dropped record.
func (r *reader) skipObject(cause error) *message.Batch {
	//advice:none it reports what the setting has done
	r.claim.Log.Warn(fmt.Sprintf("%s is skipped from record %d on (on_decode_error: skip)", r.current.name, r.current.place.Record+1), "error", cause, logging.Loss)
	r.finishObject()
	r.number++

	batch := message.NewBatch()
	batch.Read, batch.Dropped = 1, 1
	r.endBatch(batch, r.progress.toToken().toPosition(r.number))
	return batch
}

// rejectRecord is the Reject of the decoder, which numbers the records of each object from 0.
func (r *reader) rejectRecord(ctx context.Context, bad connectors.BadRecord) error {
	bad.Ordinal += r.current.positions.first
	err := r.claim.Reject(ctx, bad)
	r.current.wasStop = err != nil
	return err
}

// findObject lists the current object, after a resume or because it has changed. The reader either
// continues in the same version, or leaves the object.
func (r *reader) findObject(ctx context.Context) error {
	o := r.current
	listed, err := r.store.listPage(ctx, o.Key, "", blob.PageSize)
	if err != nil {
		return err
	}

	now, fate := blob.Object{}, "deleted"
	for _, entry := range listed.Objects {
		if entry.Key == o.Key {
			now, fate = entry, "replaced"
		}
	}

	switch isSame := now.Key != "" && now.Version() == o.positions.token.Version; {
	case isSame && o.IsListed() && now.Generation == o.Generation:
		return fmt.Errorf("object_store: read %s: the store lists version %s, but doesn't return it", o.name, now.Version())
	case isSame:
		o.Object = now
		return nil
	case o.place.Record == 0:
		r.claim.Log.Warn(fmt.Sprintf("%s was %s before it was read", o.name, fate), logging.Loss)
	case now.Key != "" && now.Size == 0:
		r.claim.Log.Warn(fmt.Sprintf("%s was emptied: its records from number %d on are missing", o.name, o.place.Record+1), logging.Loss)
	default:
		return &connectors.Error{
			Class: connectors.ClassGap,
			Err:   fmt.Errorf("%w: %s was %s before it was read to its end: the position is record %d at byte %d", connectors.ErrGap, o.name, fate, o.place.Record, o.place.Offset),
			Hint:  remedy.ObjectChanged(r.source.selection.HashesContent),
		}
	}

	r.current = nil
	return nil
}
