package mongodb

import (
	"context"
	"math"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/mqbridge/mqb/connectors"
	dial "github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/message"
)

var (
	_ connectors.TimeSeeker  = (*source)(nil)
	_ connectors.TimeChecker = (*source)(nil)
)

const timeHint = `use consume: capture_new for changes, or consume: snapshot with a receive_query such as {"at": {"$gte": {"$date": "2026-03-01T00:00:00Z"}}}`

// clusterTimeAt returns a cluster time between the changes before t and the others. The server counts
// seconds, and numbers the changes of each from 1.
func clusterTimeAt(t time.Time) bson.Timestamp {
	return bson.Timestamp{T: uint32(min(max(connectors.CeilTime(t, time.Second).Unix(), 1), math.MaxUint32))}
}

// SeekTime implements connectors.TimeSeeker.
func (s *source) SeekTime(ctx context.Context, _ connectors.Partition, t time.Time) (message.Position, error) {
	coll, err := s.check(ctx)
	if err != nil {
		return message.Position{}, err
	}

	p, err := s.startAt(ctx, coll, t)
	return p.encode(), err
}

// CheckTime implements connectors.TimeChecker.
func (s *source) CheckTime(ctx context.Context, since time.Time) error {
	_, err := s.SeekTime(ctx, connectors.Partition{}, since)
	return err
}

// startAt returns the position before the first change at or after t, if the oplog reaches back that far.
func (s *source) startAt(ctx context.Context, coll *mongo.Collection, t time.Time) (position, error) {
	at := clusterTimeAt(t)
	changes, err := coll.Watch(ctx, mongo.Pipeline{{{Key: "$project", Value: bson.M{"_id": 1}}}},
		options.ChangeStream().SetStartAtOperationTime(&at).SetBatchSize(1).SetMaxAwaitTime(time.Millisecond))
	if err == nil {
		changes.TryNext(ctx)
		err = changes.Err()
		dial.CleanUp(changes.Close)
	}

	switch {
	case dial.HasCode(err, dial.CodeHistoryLost):
		return position{}, connectors.RefuseTime("the oplog no longer has the changes since "+t.UTC().Format(time.RFC3339), "choose a later time, or read all documents with consume: capture_all")
	case err != nil:
		return position{}, s.wrapError("find a time in the changes of "+coll.Name(), err)
	}

	return position{Views: []view{{At: at}}, number: changeNumber(at)}, nil
}

// applyTimes moves a reader without a position to Since, and finds how far a reader that ends must get.
func (r *reader) applyTimes(ctx context.Context) (err error) {
	times := r.claim.Times
	if times.IsZero() || r.source.config.Consume != consumeNew {
		return nil
	}

	if r.end.IsZero() {
		if times.Since.IsZero() {
			return connectors.RefuseTime("changes have no beginning", "add --since")
		}

		if r.at, err = r.source.startAt(ctx, r.coll, times.Since); err != nil {
			return err
		}
	}

	if r.goal, err = clusterTime(ctx, r.coll); err != nil {
		return r.source.wrapError("read "+r.coll.Name(), err)
	}

	if !times.Until.IsZero() {
		if r.until = clusterTimeAt(times.Until); r.until.Before(r.goal) {
			r.goal = r.until
		}
	}

	return nil
}

// isPastUntil reports whether the next change is after the end of the range of time.
func (r *reader) isPastUntil() bool {
	return !r.until.IsZero() && r.chunk != nil && r.row < len(r.chunk.rows) && !timeOf(r.chunk.at(r.row)).Before(r.until)
}

// isBeforeGoal reports whether the server is still searching the oplog. It then answers without changes
// too, and only its resume token tells how far it is.
func (r *reader) isBeforeGoal(token bson.Raw) bool {
	at, err := dial.TimeOfToken(token)
	return err == nil && at.Before(r.goal)
}
