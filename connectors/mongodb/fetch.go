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

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/wait"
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
	// isLast: the first pass ends here.
	isLast bool
	// idle is the server's resume token if there were no changes.
	idle bson.Raw
}

// fetcher reads a collection in a goroutine of its own, so that a batch fills while the server
// works. Only one more chunk waits.
type fetcher struct {
	source *source
	coll   *mongo.Collection
	chunks chan *chunk
	err    error // valid when chunks is closed
	// start is the time of the first view. The changes after it are read.
	start bson.Timestamp
}

func (f *fetcher) run(ctx context.Context, from position) {
	defer close(f.chunks)
	if len(from.Views) > 0 {
		f.start = from.Views[0].At
	}

	if from.Scanning {
		if f.err = f.scan(ctx, from); f.err != nil || f.source.config.Consume == consumeSnapshot {
			return
		}
	}

	f.err = f.follow(ctx, from)
}

// Codes of a cursor that the server has given up, and of a state that it no longer has.
const (
	codeCursorNotFound = 43
	codeCursorKilled   = 237
	codeSnapshotTooOld = 239
)

// scan reads the documents after from.Last. If the server no longer has the snapshot, scan continues
// with a newer one.
func (f *fetcher) scan(ctx context.Context, from position) error {
	last := from.Last
	for {
		next, err := f.scanView(ctx, last)
		var server mongo.ServerError
		isOver := errors.As(err, &server) && slices.ContainsFunc([]int{codeCursorNotFound, codeCursorKilled, codeSnapshotTooOld}, server.HasErrorCode)
		if !isOver || next == last {
			return err
		}

		last = next
	}
}

// scanView reads the documents after last from one snapshot. It returns the last _id that it read.
func (f *fetcher) scanView(ctx context.Context, last *bson.RawValue) (*bson.RawValue, error) {
	filter, err := f.source.receiveQuery()
	if err != nil {
		return last, err
	}

	sorted := bson.D{{Key: "_id", Value: 1}}
	command := bson.D{{Key: "find", Value: f.coll.Name()}, {Key: "filter", Value: filter}, {Key: "sort", Value: sorted}, {Key: "batchSize", Value: fetchRows}}
	if last != nil {
		// A filter would compare only ids of the same type.
		command = append(command, bson.E{Key: "min", Value: bson.D{{Key: "_id", Value: *last}}}, bson.E{Key: "hint", Value: sorted})
	}

	var view bson.Timestamp
	if f.source.config.Consume != consumeSnapshot {
		if view, err = clusterTime(ctx, f.coll); err != nil {
			return last, err
		}

		if f.start.IsZero() {
			f.start = view
		}

		command = append(command, bson.E{Key: "readConcern", Value: bson.D{{Key: "level", Value: "snapshot"}, {Key: "atClusterTime", Value: view}}})
	}

	cursor, err := f.coll.Database().RunCommandCursor(ctx, command)
	if err != nil {
		return last, err
	}

	defer closeCursor(cursor)
	cursor.SetBatchSize(fetchRows)
	c := &chunk{view: view}
	for cursor.Next(ctx) {
		id := cursor.Current.Lookup("_id")
		if last == nil || !id.Equal(*last) {
			c.add(cursor.Current)
			last = &bson.RawValue{Type: id.Type, Value: slices.Clone(id.Value)}
		}

		if isAnswerEnd := cursor.RemainingBatchLength() == 0; isAnswerEnd && cursor.ID() == 0 {
			break
		} else if isAnswerEnd || len(c.buf) >= chunkBytes {
			if err := wait.Send(ctx, f.chunks, c); err != nil {
				return last, err
			}

			c = &chunk{view: view}
		}
	}

	c.isLast = cursor.Err() == nil
	if c.isLast || len(c.rows) > 0 {
		if err := wait.Send(ctx, f.chunks, c); err != nil {
			return last, err
		}
	}

	return last, cursor.Err()
}

// add copies a document.
func (d *documents) add(doc bson.Raw) {
	from := len(d.buf)
	d.buf = append(d.buf, doc...)
	d.rows = append(d.rows, span{from: from, end: len(d.buf)})
}

func closeCursor(cursor interface{ Close(context.Context) error }) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = cursor.Close(ctx)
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

// follow reads the changes after from, or after the beginning of the first pass.
func (f *fetcher) follow(ctx context.Context, from position) error {
	o := options.ChangeStream().SetFullDocument(options.UpdateLookup).SetMaxAwaitTime(changeWait).SetBatchSize(fetchRows)
	if from.Resume != nil {
		o.SetResumeAfter(from.Resume)
	} else {
		o.SetStartAtOperationTime(&f.start)
	}

	// With the changed fields beside the document, a change may be too large for the server to send.
	changes, err := f.coll.Watch(ctx, mongo.Pipeline{{{Key: "$unset", Value: "updateDescription"}}}, o)
	if err != nil {
		return lostChanges(err)
	}

	defer closeCursor(changes)
	c := &chunk{isChanges: true}
	for {
		if !changes.TryNext(ctx) {
			if err := changes.Err(); err != nil {
				return lostChanges(err)
			}

			if ctx.Err() != nil {
				return ctx.Err()
			}

			c.idle = slices.Clone(changes.ResumeToken())
		} else {
			c.add(changes.Current)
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

// Codes of a change stream whose position the server no longer has.
const (
	codeStreamFatal = 280
	codeHistoryLost = 286
)

func lostChanges(err error) error {
	if server, ok := errors.AsType[mongo.ServerError](err); ok && (server.HasErrorCode(codeHistoryLost) || server.HasErrorCode(codeStreamFatal)) {
		return fmt.Errorf("%w: the oplog no longer has the changes after the position: %v (enlarge the oplog; then reset the route to read the whole collection again)", connectors.ErrGap, err)
	}

	return err
}
