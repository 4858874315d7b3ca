package mongodb

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readconcern"

	"github.com/mqbridge/mqb/connectors"
	dial "github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/internal/db/relay"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

const (
	// chunkBytes is how much a fetcher copies before it hands it over.
	chunkBytes = 256 << 10
	// fetchRows is how many documents one reply has at most.
	fetchRows = 1000
	// changeWait is how long the server waits for a change before it answers.
	changeWait = time.Second
)

// chunk is what a fetcher has read: documents of the first pass, or changes.
type chunk struct {
	documents
	isChanges bool
	// view is the state that the documents are from.
	view bson.Timestamp
	// mark is position.Mark before the first row. It may be zero if the reader knows it.
	mark bson.Timestamp
	// collated has the collatedKey of each document, if the collection has a collation.
	collated []string
	// isLast: the first pass ends here.
	isLast bool
	// isGone has the rows of position.mayHaveCopied whose document doesn't exist. These deletes are passed on.
	isGone map[int]bool
	// idle is the server's resume token if there were no changes.
	idle bson.Raw
}

// fetcher reads a collection in a goroutine of its own, so that a batch fills while the server
// works. Only one more chunk waits.
type fetcher struct {
	source *source
	coll   *mongo.Collection
	found  collection
	keys   keyRange
	chunks chan *chunk
	err    error // valid when chunks is closed
	// at is the position after the documents that it has fetched.
	at position
	// start is the time of the first view. The changes after it are read.
	start bson.Timestamp
	// searched is the time of the last markUntil.
	searched bson.Timestamp
}

func (f *fetcher) run(ctx context.Context) {
	defer close(f.chunks)
	defer panics.Recover(func(bug error) { f.err = bug })

	if len(f.at.Views) > 0 {
		f.start = f.at.Views[0].At
	}

	if f.at.Scanning {
		if f.err = f.scan(ctx); f.err != nil || f.source.config.Consume == consumeSnapshot {
			return
		}
	}

	f.err = f.follow(ctx)
}

// Codes of a cursor that the server has given up, and of a state that it no longer has.
const (
	codeCursorNotFound = 43
	codeCursorKilled   = 237
	codeSnapshotTooOld = 239
)

// scan reads the remaining documents. If the server no longer has the snapshot, scan continues
// with a newer one.
func (f *fetcher) scan(ctx context.Context) error {
	shares := int64(max(1, f.source.config.Partitions))
	ctx = relay.WithThrottle(ctx, relay.NewThrottle((int64(f.source.config.MaxRate)+shares-1)/shares))

	for {
		last := f.at.Last
		err := f.scanView(ctx)
		if !dial.HasCode(err, codeCursorNotFound, codeCursorKilled, codeSnapshotTooOld) || f.at.Last.Equal(last) {
			return err
		}
	}
}

// scanView reads the remaining documents from one snapshot.
func (f *fetcher) scanView(ctx context.Context) error {
	var view bson.Timestamp
	if f.source.config.Consume != consumeSnapshot {
		var err error
		if view, err = clusterTime(ctx, f.coll); err != nil {
			return err
		}

		if f.start.IsZero() {
			f.start = view
		}
	}

	if err := f.markUntil(ctx, view); err != nil {
		return err
	}

	cursor, err := f.openCursor(ctx, view)
	if err != nil {
		return err
	}

	defer dial.CleanUp(cursor.Close)

	// An open cursor ends with its collection, but a new one would read the successor.
	if _, err := f.source.findCollection(ctx, f.coll, f.found.identity); err != nil {
		return err
	}

	f.at.enterView(view)
	c := &chunk{view: view, mark: f.at.Mark}
	for cursor.Next(ctx) {
		if err := f.addDocument(c, cursor.Current); err != nil {
			return err
		}

		if isAnswerEnd := cursor.RemainingBatchLength() == 0; isAnswerEnd && cursor.ID() == 0 {
			break
		} else if isAnswerEnd || len(c.buf) >= chunkBytes {
			if err := f.sendDocuments(ctx, c); err != nil {
				return err
			}

			c = &chunk{view: view}
		}
	}

	c.isLast = cursor.Err() == nil
	if c.isLast || len(c.rows) > 0 {
		if err := f.sendDocuments(ctx, c); err != nil {
			return err
		}
	}

	return cursor.Err()
}

// fieldSortKey is where the server adds the key that it sorts a document by.
const fieldSortKey = "__mqb_sort_key"

// openCursor finds the remaining documents in the order of their _id. A zero view is the present state.
func (f *fetcher) openCursor(ctx context.Context, view bson.Timestamp) (*mongo.Cursor, error) {
	var filter any
	filter, err := f.source.receiveQuery()
	if err != nil {
		return nil, err
	}

	if !f.keys.isWhole() {
		filter = bson.M{"$and": bson.A{filter, f.keys.IDs.Filter()}}
	}

	if !f.at.Last.IsZero() {
		// $expr compares like the sort. A plain $gt matches only ids of the same type, and min leaves out MaxKey.
		after := bson.M{"$expr": bson.M{"$gt": bson.A{"$_id", bson.M{"$literal": f.at.Last}}}}
		filter = bson.M{"$and": bson.A{filter, after}}
	}

	command := bson.D{{Key: "find", Value: f.coll.Name()}, {Key: "filter", Value: filter}, {Key: "sort", Value: bson.M{"_id": 1}}, {Key: "batchSize", Value: fetchRows}}
	if f.found.collation != nil {
		command = append(command, bson.E{Key: "projection", Value: bson.M{fieldSortKey: bson.M{"$meta": "sortKey"}}})
	}

	if !view.IsZero() {
		command = append(command, bson.E{Key: "readConcern", Value: bson.D{{Key: "level", Value: "snapshot"}, {Key: "atClusterTime", Value: view}}})
	} else if f.source.readsMajority() {
		command = append(command, bson.E{Key: "readConcern", Value: bson.M{"level": "majority"}})
	}

	cursor, err := f.coll.Database().RunCommandCursor(ctx, command)
	if err == nil {
		cursor.SetBatchSize(fetchRows)
	}

	return cursor, err
}

var errNoID = connectors.Permanent(errors.New("a document has no _id, so reading could not resume after it"), "give the documents of the view a unique _id")

func (f *fetcher) addDocument(c *chunk, doc bson.Raw) error {
	if doc.Lookup("_id").IsZero() {
		return errNoID
	}

	if f.found.collation != nil {
		c.collated = append(c.collated, collatedKey(doc.Lookup(fieldSortKey)))
		doc = withoutFields(doc, fieldSortKey)
	}

	c.add(doc)
	return nil
}

func (f *fetcher) sendDocuments(ctx context.Context, c *chunk) error {
	if err := relay.ThrottleOf(ctx).Wait(ctx, int64(len(c.buf))); err != nil {
		return err
	}

	if len(c.rows) > 0 {
		id := c.at(len(c.rows) - 1).Lookup("_id")
		f.at.Last = bson.RawValue{Type: id.Type, Value: slices.Clone(id.Value)}
	}

	return wait.Send(ctx, f.chunks, c)
}

// add copies a document.
func (d *documents) add(doc bson.Raw) {
	from := len(d.buf)
	d.buf = append(d.buf, doc...)
	d.rows = append(d.rows, span{from: from, end: len(d.buf)})
}

// clusterTime returns the time of the last change of the cluster.
func clusterTime(ctx context.Context, coll *mongo.Collection) (bson.Timestamp, error) {
	reply, err := coll.Database().RunCommand(ctx, bson.D{{Key: "ping", Value: 1}}).Raw()
	if err != nil {
		return bson.Timestamp{}, err
	}

	t, i, ok := reply.Lookup("operationTime").TimestampOK()
	if !ok {
		return bson.Timestamp{}, errNoChanges
	}

	return bson.Timestamp{T: t, I: i}, nil
}

var errNoChanges = &connectors.Error{
	Class: connectors.ClassRetryable, Err: errors.New("the server has no changes to read, since it is not in a replica set"),
	Hint: "make it a replica set of one member, or read with consume: snapshot",
}

// follow reads the changes after the position, or after the beginning of the first pass.
func (f *fetcher) follow(ctx context.Context) error {
	if err := f.markUntil(ctx, f.unmarkedUntil()); err != nil {
		return err
	}

	o := options.ChangeStream().SetFullDocument(options.UpdateLookup).SetMaxAwaitTime(changeWait).SetBatchSize(fetchRows)
	if f.at.Resume != nil {
		o.SetResumeAfter(f.at.Resume)
	} else {
		o.SetStartAtOperationTime(&f.start)
	}

	if f.source.config.PreImages {
		o.SetFullDocumentBeforeChange(options.WhenAvailable)
	}

	// With the changed fields beside the document, a change may be too large for the server to send.
	stages := mongo.Pipeline{{{Key: "$unset", Value: "updateDescription"}}}
	if f.found.collation != nil && len(f.at.Views) > 1 {
		stages = append(stages, bson.D{{Key: "$set", Value: bson.M{fieldViewTime: f.at.viewTime()}}})
		o.SetCustom(bson.M{"collation": f.found.collation})
	}

	changes, err := f.coll.Watch(ctx, stages, o)
	if err != nil {
		return f.lostChanges(err)
	}

	defer dial.CleanUp(changes.Close)
	return f.sendChanges(ctx, changes)
}

func (f *fetcher) sendChanges(ctx context.Context, changes *mongo.ChangeStream) error {
	c, cursor := &chunk{isChanges: true, mark: f.at.Mark}, changes.ID()
	for {
		hasChange := changes.TryNext(ctx)
		if changes.ID() != cursor && changes.Err() == nil { // the driver has resumed, perhaps on a restored server
			if err := f.checkMark(ctx); err != nil {
				return err
			}

			cursor = changes.ID()
		}

		if !hasChange {
			if err := changes.Err(); err != nil {
				return f.lostChanges(err)
			}

			if ctx.Err() != nil {
				return ctx.Err()
			}

			c.idle = slices.Clone(changes.ResumeToken())
		} else {
			if err := f.addChange(ctx, c, changes.Current); err != nil {
				return err
			}

			if changes.RemainingBatchLength() > 0 && len(c.buf) < chunkBytes {
				continue
			}
		}

		if err := wait.Send(ctx, f.chunks, c); err != nil {
			return err
		}

		c = &chunk{isChanges: true}
	}
}

func (f *fetcher) addChange(ctx context.Context, c *chunk, change bson.Raw) error {
	c.add(change)
	f.at.Mark = dial.Later(f.at.Mark, timeOf(change))
	if !f.at.mayHaveCopied(change) {
		return nil
	}

	// If the document exists again, the first pass or a later insert has its new state.
	filter := bson.M{"_id": bson.M{"$eq": change.Lookup("documentKey", "_id")}}
	committed := f.coll.Clone(options.Collection().SetReadConcern(readconcern.Majority()))
	err := committed.FindOne(ctx, filter, options.FindOne().SetProjection(bson.M{"_id": 1})).Err()
	if !errors.Is(err, mongo.ErrNoDocuments) {
		return err
	}

	if c.isGone == nil {
		c.isGone = map[int]bool{}
	}

	c.isGone[len(c.rows)-1] = true
	return nil
}

func (f *fetcher) lostChanges(err error) error {
	if dial.HasCode(err, dial.CodeHistoryLost, dial.CodeStreamFatal) {
		return fault.WithHint(fmt.Errorf("%w: the oplog no longer has the changes after the position: %v", connectors.ErrGap, err),
			"enlarge the oplog. Then, "+remedy.ChangesLost(f.source.spec))
	}

	return err
}
