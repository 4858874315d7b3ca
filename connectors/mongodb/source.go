package mongodb

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/delivery"
	dial "github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// Values of consume.
const (
	consumeAll      = "capture_all"
	consumeNew      = "capture_new"
	consumeSnapshot = "snapshot"
)

const metaDocumentID = "mongodb.document_id"

// source is an input.
type source struct {
	client
	meter backlogMeter
	// claimTurns lets the readers of a queue claim one at a time. Otherwise all would compete for its first documents.
	claimTurns *wait.Queue
}

var (
	_ connectors.Connector = (*source)(nil)
	_ connectors.Seeker    = (*source)(nil)
	_ connectors.Splitter  = (*source)(nil)
)

// isQueue reports whether reading deletes the documents.
func (c *Config) isQueue() bool { return c.Consume == "consumer" || c.Consume == "delete" }

// Partitions implements connectors.Source.
func (s *source) Partitions(ctx context.Context) ([]connectors.Partition, error) {
	if s.config.isSplit() {
		return s.rangePartitions(), s.Check(ctx) // no run would report that the collection can't be split
	}

	name := s.collectionName()
	if s.config.isQueue() {
		return delivery.Partitions(s.spec, name), nil
	}

	return []connectors.Partition{{ID: name, PartSource: name}}, nil
}

// Connect implements connectors.Connector.
func (s *source) Connect(ctx context.Context) error {
	_, err := s.check(ctx)
	return err
}

// Seek implements connectors.Seeker.
func (s *source) Seek(ctx context.Context, _ connectors.Partition, value string) (message.Position, error) {
	coll, err := s.check(ctx)
	if err != nil {
		return message.Position{}, err
	}

	switch p, err := s.start(ctx, coll, value == "latest"); {
	case s.config.isQueue() || value != "earliest" && value != "latest" || value == "latest" && s.config.Consume == consumeSnapshot:
		return message.Position{}, connectors.Permanent(fmt.Errorf("%q is not a position of collection %s", value, coll.Name()), "earliest, or latest for changes")
	case err != nil:
		return message.Position{}, s.wrapError("seek", err)
	default:
		return p.encode(), nil
	}
}

// start returns the position of a first run: before all documents, or before all new changes.
func (s *source) start(ctx context.Context, coll *mongo.Collection, isNew bool) (p position, err error) {
	if !isNew {
		return position{Scanning: true}, nil
	}

	now, err := clusterTime(ctx, coll)
	return position{Views: []view{{At: now}}, number: changeNumber(now)}, err
}

// receiveQuery returns the documents that receive_query selects.
func (s *source) receiveQuery() (bson.Raw, error) {
	text := []byte(cmp.Or(s.config.ReceiveQuery, "{}"))

	query, _, err := appendObject(nil, text, jsontext.SkipSpace(text, 0), 0, nil)
	return query, err
}

// Open implements connectors.Source.
func (s *source) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	coll, err := s.check(ctx)
	if err != nil {
		return nil, err
	}

	found, keys, err := s.findRange(ctx, coll, claim.Partition, claim.Record.Source)
	if err != nil {
		return nil, err
	}

	if s.config.isQueue() {
		return delivery.NewReader(claim, newQueue(ctx, s, coll, claim.Spec.ExitOnEmpty))
	}

	first, _, err := message.RunNumbers(claim.Epoch)
	if err != nil {
		return nil, connectors.Permanent(err, "")
	}

	r := &reader{
		source: s, claim: claim, coll: coll, decoder: s.newDecoder(), pool: message.NewPool(claim.Budget, batchBytes),
		end: claim.Record.Position, scanned: first, moved: time.Now(),
	}
	if r.end.IsZero() {
		r.at, err = s.start(ctx, coll, s.config.Consume == consumeNew)
		r.isUnsaved = !r.at.Scanning
	} else {
		r.at, err = decodePosition(r.end)
		r.at.Interrupted = r.at.Interrupted || r.at.Scanning && len(r.at.Views) > 0
	}

	if err != nil {
		return nil, s.wrapError("read "+coll.Name(), err)
	}

	if err := r.applyTimes(ctx); err != nil {
		return nil, err
	}

	r.warnOfOldDocuments(s.checkOldDocuments(found))
	if found.hasPreImages {
		r.decoder.onMissing = func() {
			r.warnOfOldDocuments(s.oldDocumentWarnings("keep changeStreamPreAndPostImages enabled, and let old documents expire later"))
		}
	}

	r.life = wait.NewLifetime()
	r.fetcher = &fetcher{source: s, coll: coll, found: found, keys: keys, at: r.at, chunks: make(chan *chunk, 1)}
	if r.at.isEnd() {
		close(r.fetcher.chunks)
		return r, nil
	}

	r.fetching.Go(func() { r.fetcher.run(r.life) })
	return r, nil
}

// isEnd reports whether a snapshot was read completely.
func (p *position) isEnd() bool { return !p.Scanning && p.Views == nil && p.Resume == nil }

const (
	// batchBytes is how much of the memory budget one batch uses.
	batchBytes = 256 << 10
	// idleInterval is how often the position moves while nothing changes. Otherwise the
	// oplog would overtake it.
	idleInterval = 10 * time.Second
)

// reader is a connectors.Reader of documents and their changes.
type reader struct {
	source  *source
	claim   connectors.Claim
	coll    *mongo.Collection
	pool    *message.Pool
	fetcher *fetcher
	decoder *decoder
	scratch []byte // for a value of metadata

	at      position
	end     message.Position // of the last batch
	moved   time.Time        // when end last moved
	scanned int64            // number of the next document of the first pass
	// isUnsaved: the first position of new changes isn't durable. A crash would choose a
	// later one, and lose what came in between.
	isUnsaved bool
	// until is the end of a range of time. A reader with a range doesn't end before goal. Both may be zero.
	until, goal bson.Timestamp

	chunk *chunk // nil if all of it was read
	row   int

	life     wait.Lifetime
	fetching sync.WaitGroup
}

// Read implements connectors.Reader.
func (r *reader) Read(ctx context.Context) (*message.Batch, error) {
	ctx, cancel := r.life.Limit(ctx)
	defer cancel()

	for {
		for r.chunk == nil && !r.isUnsaved {
			if err := r.receive(ctx); err != nil {
				return nil, err
			}
		}

		if r.isPastUntil() {
			return nil, connectors.ErrEndOfInput
		}

		batch, err := r.pool.Get(ctx)
		if err != nil {
			return nil, err
		}

		positions := &batchPositions{before: r.at, collection: r.coll.Name()}
		batch.From, batch.Positions = r.end, positions
		if err := r.fillBatch(ctx, batch, positions); err != nil {
			batch.Release()
			return nil, err
		}

		batch.End = r.at.encode()
		if batch.Read > 0 || batch.End.Compare(r.end) > 0 {
			r.end, r.moved, r.isUnsaved = batch.End, time.Now(), false
			return batch, nil
		}

		batch.Release() // the first pass has covered all of these changes
	}
}

// receive waits for a chunk.
func (r *reader) receive(ctx context.Context) error {
	select {
	case c, ok := <-r.fetcher.chunks:
		if !ok {
			if r.fetcher.err != nil {
				return r.source.wrapError("read "+r.coll.Name(), r.fetcher.err)
			}

			return connectors.ErrEndOfInput
		}

		r.at.Mark = dial.Later(r.at.Mark, c.mark)
		if c.idle != nil && len(c.rows) == 0 {
			return r.idle(c.idle)
		}

		r.chunk, r.row = c, 0
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// idle moves the position while nothing changes.
func (r *reader) idle(token bson.Raw) error {
	if r.claim.Spec.ExitOnEmpty && r.isBeforeGoal(token) {
		return nil
	}

	if r.claim.Spec.ExitOnEmpty {
		return connectors.ErrEndOfInput
	}

	if time.Since(r.moved) >= idleInterval && !bytes.Equal(token, r.at.Resume) {
		// The next change is seconds later, so its number is larger.
		r.at.Resume, r.at.Views = token, nil
		r.at.number++
		r.isUnsaved = true
	}

	return nil
}

// fillBatch moves documents of the chunk into the batch.
func (r *reader) fillBatch(ctx context.Context, batch *message.Batch, positions *batchPositions) error {
	if r.chunk == nil {
		return nil
	}

	if !r.chunk.isChanges {
		r.at.enterView(r.chunk.view)
		positions.before = r.at
	}

	for r.row < len(r.chunk.rows) && batch.Read < r.claim.Spec.BatchSize && batch.Bytes() < batchBytes && !r.isPastUntil() {
		var err error
		if doc := r.chunk.at(r.row); r.chunk.isChanges {
			err = r.addChange(ctx, batch, positions, doc)
		} else {
			err = r.addScanned(ctx, batch, positions, doc)
		}

		if err != nil {
			return err
		}

		r.row++
	}

	if r.row < len(r.chunk.rows) {
		return nil
	}

	if r.chunk.isLast {
		r.at.Scanning, r.at.Last, r.at.Collated = false, bson.RawValue{}, ""
		if len(r.at.Views) > 0 {
			r.at.number = changeNumber(r.at.Views[0].At)
		}
	}

	r.chunk = nil
	return nil
}

func (r *reader) addScanned(ctx context.Context, batch *message.Batch, positions *batchPositions, doc bson.Raw) error {
	id := doc.Lookup("_id")
	if err := r.addMessage(ctx, batch, positions, doc, nil, id, "insert", message.OpRead, r.scanned, viewVersion(r.chunk.view)); err != nil {
		return err
	}

	r.scanned++
	positions.add(r.scanned, id.Type, id.Value)
	r.at.Last = id
	if r.chunk.collated != nil {
		r.at.Collated = r.chunk.collated[r.row]
		positions.collated = append(positions.collated, r.at.Collated)
	}

	return nil
}

func (r *reader) addChange(ctx context.Context, batch *message.Batch, positions *batchPositions, change bson.Raw) error {
	operation := change.Lookup("operationType").StringValue()
	doc, _ := change.Lookup("fullDocument").DocumentOK()
	key, _ := change.Lookup("documentKey").DocumentOK()
	token := change.Lookup("_id").Document()
	at := timeOf(change)

	var op message.Op
	switch operation {
	case "insert":
		op = message.OpInsert
	case "update", "replace":
		op = message.OpUpdate
	case "delete":
		op, doc = message.OpDelete, key
	case "drop", "rename", "dropDatabase", "invalidate":
		return r.source.wrapError("read "+r.coll.Name(), r.source.replacedError())
	default:
		return nil // such as a new index
	}

	r.at.Version, r.at.Mark = max(r.at.Version+1, firstVersion(at)), dial.Later(r.at.Mark, at)
	if r.at.covers(change) && !r.chunk.isGone[r.row] {
		if r.at.mayHaveCopied(change) {
			// It would take a number if it were passed on, as it may be when it is read again.
			r.at.number = max(r.at.number, changeNumber(at)) + 1
		}

		r.at.Resume = token
		return nil
	}

	if views := r.at.Views; len(views) > 0 && at.After(views[len(views)-1].At) {
		r.at.Views, r.at.Interrupted = nil, false
	}

	number := max(r.at.number, changeNumber(at))
	if doc == nil {
		// The document has since been deleted. Its delete event follows.
		batch.Read++
		batch.Filtered++
	} else if err := r.addMessage(ctx, batch, positions, doc, change, key.Lookup("_id"), operation, op, number, r.at.Version); err != nil {
		return err
	}

	r.at.Resume, r.at.number = token, number+1
	positions.add(r.at.number, bson.TypeEmbeddedDocument, token)
	positions.versions = append(positions.versions, r.at.Version)
	return nil
}

// addMessage adds a document to the batch. change is nil in the first pass.
func (r *reader) addMessage(ctx context.Context, batch *message.Batch, positions *batchPositions, doc, change bson.Raw, id bson.RawValue, operation string, op message.Op, number, version int64) error {
	batch.Read++
	if size := int64(len(doc)); size > r.claim.Spec.MaxRecordBytes {
		err := r.claim.Reject(ctx, connectors.BadRecord{
			Ordinal: number,
			Place:   nameDocument(r.coll.Name(), string(idText(id))),
			Err:     fmt.Errorf("document of %d bytes is larger than max_record_bytes %d", size, r.claim.Spec.MaxRecordBytes),
			Payload: appendJSON(nil, bson.RawValue{Type: bson.TypeEmbeddedDocument, Value: doc}),
		})
		if err != nil {
			return err
		}

		batch.Dropped++
		return nil
	}

	r.decoder.appendMessage(batch, doc, op, number)
	if change != nil {
		r.decoder.describeChange(batch, change)
	}

	batch.AddText("mongodb.operation", operation)
	text := idText(id)
	batch.AddMeta(metaDocumentID, text)
	positions.ids.Add(number, text)
	changes.AddVersion(batch, version)
	if r.source.config.SourceMetadata {
		r.addSourceMetadata(batch, change, id, version)
	}

	return nil
}

// idText returns an _id as text: a string as it is, an ObjectID in hex, others as JSON.
func idText(id bson.RawValue) []byte {
	if text, ok := id.StringValueOK(); ok {
		return []byte(text)
	}

	if oid, ok := id.ObjectIDOK(); ok {
		return []byte(oid.Hex())
	}

	return appendJSON(nil, id)
}

// Settle has nothing to do: the server keeps no position for us.
func (r *reader) Settle(context.Context, message.Position) error { return nil }

// Lag implements connectors.Reader. The server doesn't count changes.
func (r *reader) Lag() int64 { return -1 }

// Close implements connectors.Reader.
func (r *reader) Close() error {
	r.life.End()
	r.fetching.Wait()

	return nil
}
