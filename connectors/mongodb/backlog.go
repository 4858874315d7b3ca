package mongodb

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/lagtrail"
	dial "github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/message"
)

var _ connectors.Backlogger = (*source)(nil)

// peekWait is how long the server looks for the first waiting change.
const peekWait = 100 * time.Millisecond

// backlogMeter is what a source remembers between two calls of Backlogs.
type backlogMeter struct {
	// passes has when the first pass of a partition was first seen unfinished.
	passes map[string]time.Time
	queue  lagtrail.Trail[documentID]
	peek   changePeek
}

// documentID is a bson.RawValue that can be compared.
type documentID struct {
	kind  bson.Type
	value string
}

// changePeek is the search for the first change after a position. While the position stays, the search
// continues where it has stopped, so that the server reads its oplog only once.
type changePeek struct {
	position []byte
	searched bson.Raw  // resume token up to which there is no change
	first    time.Time // zero until a change is found
}

// Backlogs implements connectors.Backlogger. It counts nothing, since that would read the documents. The
// time of a change is the server's. That of a first pass or a queue is an estimate.
func (s *source) Backlogs(ctx context.Context, from []connectors.Committed) ([]connectors.Backlog, error) {
	coll, err := s.check(ctx)
	if err != nil {
		return nil, err
	}

	backlogs := make([]connectors.Backlog, len(from))
	for i, committed := range from {
		var since time.Time
		switch {
		case s.config.isQueue() && i > 0: // all partitions share the documents
			since = backlogs[0].Since
		case s.config.isQueue():
			since, err = s.queuedSince(ctx, coll)
		case committed.Position.IsZero() && s.config.Consume == consumeNew:
			backlogs[i].Count = -1
		default:
			since, err = s.unreadSince(ctx, coll, committed)
		}

		if err != nil {
			return nil, s.wrapError("measure the lag of "+coll.Name(), err)
		}

		if !since.IsZero() {
			backlogs[i] = connectors.Backlog{Count: -1, Since: since}
		}
	}

	return backlogs, nil
}

// unreadSince returns how long documents or changes after a position have waited, or zero if there are none.
func (s *source) unreadSince(ctx context.Context, coll *mongo.Collection, from connectors.Committed) (_ time.Time, err error) {
	at := position{Scanning: true}
	if !from.Position.IsZero() {
		if at, err = decodePosition(from.Position); err != nil {
			return time.Time{}, err
		}
	}

	if at.Scanning {
		return s.meter.passSeen(from.Partition.ID), nil
	}

	delete(s.meter.passes, from.Partition.ID)
	if at.isEnd() {
		return time.Time{}, nil
	}

	return s.meter.peek.findFirst(ctx, coll, from.Position, at)
}

func (m *backlogMeter) passSeen(partition string) time.Time {
	if m.passes == nil {
		m.passes = map[string]time.Time{}
	}

	if m.passes[partition].IsZero() {
		m.passes[partition] = time.Now()
	}

	return m.passes[partition]
}

// findFirst returns the time of the first change after a position, or zero if there is none.
func (p *changePeek) findFirst(ctx context.Context, coll *mongo.Collection, encoded message.Position, at position) (time.Time, error) {
	if !bytes.Equal(p.position, encoded.Token) {
		*p = changePeek{position: encoded.Token, searched: at.Resume}
	}

	if !p.first.IsZero() {
		return p.first, nil
	}

	o := options.ChangeStream().SetMaxAwaitTime(peekWait).SetBatchSize(1)
	if p.searched != nil {
		o.SetResumeAfter(p.searched)
	} else { // the first view has the changes up to its own time
		o.SetStartAtOperationTime(&bson.Timestamp{T: at.Views[0].At.T, I: at.Views[0].At.I + 1})
	}

	changes, err := coll.Watch(ctx, mongo.Pipeline{{{Key: "$project", Value: bson.M{"clusterTime": 1}}}}, o)
	if err != nil {
		return time.Time{}, err
	}
	defer dial.CleanUp(changes.Close)

	// The first answer of a sharded cluster is always empty.
	for range 2 {
		if changes.TryNext(ctx) {
			p.first = time.Unix(int64(timeOf(changes.Current).T), 0)
			return p.first, nil
		}
	}

	if token := changes.ResumeToken(); token != nil && changes.Err() == nil {
		p.searched = slices.Clone(token)
	}

	return time.Time{}, changes.Err()
}

// queuedSince returns how long the documents of a queue have waited, or zero if there are none.
func (s *source) queuedSince(ctx context.Context, coll *mongo.Collection) (time.Time, error) {
	selected, err := s.receiveQuery()
	if err != nil {
		return time.Time{}, err
	}

	findLast := func(filter bson.M) (id documentID, found bool, err error) {
		o := options.FindOne().SetSort(bson.M{"_id": -1}).SetProjection(bson.M{"_id": 1})
		doc, err := coll.FindOne(ctx, bson.M{"$and": bson.A{selected, filter}}, o).Raw()
		if errors.Is(err, mongo.ErrNoDocuments) {
			return id, false, nil
		}

		value := doc.Lookup("_id")
		return documentID{value.Type, string(value.Value)}, err == nil, err
	}

	end, found, err := findLast(bson.M{})
	if err != nil {
		return time.Time{}, err
	}

	if !found {
		s.meter.queue = lagtrail.Trail[documentID]{}
		return time.Time{}, nil
	}

	return s.meter.queue.Since(end, func(end documentID) (bool, error) {
		_, found, err := findLast(bson.M{"_id": bson.M{"$lte": bson.RawValue{Type: end.kind, Value: []byte(end.value)}}})
		return found, err
	})
}
