package mongodb

import (
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/mqbridge/mqb/connectors/delivery"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

const (
	// lockTime is how long a claimed document belongs to its reader. The reader extends it while the
	// document is being processed.
	lockTime = time.Minute
	// claimRows is how many documents a reader claims at once.
	claimRows = 500
	// slowClaim is how long a claim may hold up the other readers on its node.
	slowClaim = 10 * time.Second

	fieldLock  = "locked_until"
	fieldClaim = "claimed_by"
)

// queue is a delivery.Queue: a collection whose documents go to one reader each. A reader
// marks documents with a new claim before it reads them. All times are those of the server.
type queue struct {
	source  *source
	coll    *mongo.Collection
	decoder *decoder

	received []bson.Raw    // from the last claim, not yet returned by Receive
	claim    bson.ObjectID // the last one
	scratch  *message.Batch
	drains   bool // exit_on_empty
	isEmpty  bool // no document was left at the last poll

	mu     sync.Mutex
	claims map[bson.ObjectID]int // how many documents of a claim are not acknowledged

	life    wait.Lifetime
	renewal sync.WaitGroup
}

// tag names a document and the claim with which it was delivered.
type tag struct {
	id    bson.RawValue
	claim bson.ObjectID
}

func newQueue(ctx context.Context, s *source, coll *mongo.Collection, drains bool) *queue {
	q := &queue{source: s, coll: coll, decoder: s.newDecoder(), drains: drains, claims: map[bson.ObjectID]int{}, scratch: message.NewBatch(), life: wait.NewLifetime()}
	q.renewal.Go(panics.Supervise(ctx, q.renewLocks))
	return q
}

// lockUntil is when a claim that is made now expires.
var lockUntil = bson.D{{Key: "$add", Value: bson.A{"$$NOW", lockTime.Milliseconds()}}}

// own selects the documents with claims of this reader.
func (q *queue) own() bson.D {
	q.mu.Lock()
	defer q.mu.Unlock()
	return bson.D{{Key: fieldClaim, Value: bson.D{{Key: "$in", Value: slices.AppendSeq([]bson.ObjectID{}, maps.Keys(q.claims))}}}}
}

func (q *queue) renewLocks() {
	for range wait.Ticks(q.life, lockTime/4) {
		// After an error, the next renewal comes in time.
		_, _ = q.coll.UpdateMany(q.life, q.own(), mongo.Pipeline{{{Key: "$set", Value: bson.D{{Key: fieldLock, Value: lockUntil}}}}})
	}
}

// Receive implements delivery.Queue.
func (q *queue) Receive(ctx context.Context, mayWait bool) (*delivery.Message[tag], error) {
	for len(q.received) == 0 {
		if !mayWait {
			return nil, nil
		}

		if err := q.claimInTime(ctx); err != nil {
			return nil, q.source.wrapError("claim documents of "+q.coll.Name(), err)
		}

		if len(q.received) > 0 {
			break
		}

		if err := wait.Sleep(ctx, q.source.config.PollingInterval); err != nil {
			return nil, err
		}
	}

	doc := q.received[0]
	q.received = q.received[1:]
	return q.newMessage(doc), nil
}

// claimInTime claims documents even if the deadline of ctx passes meanwhile: a slow server isn't an
// empty queue.
func (q *queue) claimInTime(ctx context.Context) error {
	q.isEmpty = false
	ctx, stop := q.life.Extend(ctx, math.MaxInt64)
	defer stop()

	endTurn, err := q.source.claimTurns.Turn(ctx)
	if err != nil {
		return err
	}
	defer endTurn()

	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()

	filter, err := q.source.receiveQuery()
	if err != nil {
		return err
	}

	if err := q.claimDocuments(ctx, filter); err != nil || len(q.received) > 0 || !q.drains {
		return err
	}

	// Another reader may be dead. Its documents return when their claims expire.
	soon := bson.M{"$expr": bson.M{"$lte": bson.A{"$" + fieldLock, lockUntil}}}
	left, err := q.coll.CountDocuments(ctx, bson.M{"$and": bson.A{filter, soon}, "$nor": bson.A{q.own()}}, options.Count().SetLimit(1))
	q.isEmpty = err == nil && left == 0
	return err
}

// IsEmpty implements delivery.Ender. The next Read looks again.
func (q *queue) IsEmpty() (isEmpty bool) {
	isEmpty, q.isEmpty = q.isEmpty, false
	return isEmpty
}

// claimDocuments takes unclaimed documents. Another reader may take some of them at the same time. So
// the update changes only those that are still free, and the claim says which we got.
func (q *queue) claimDocuments(ctx context.Context, filter bson.Raw) error {
	// A missing field is less than any time.
	free := bson.D{{Key: "$expr", Value: bson.D{{Key: "$lt", Value: bson.A{"$" + fieldLock, "$$NOW"}}}}}
	selected := bson.D{{Key: "$and", Value: bson.A{filter, free}}}
	cursor, err := q.coll.Find(ctx, selected, options.Find().SetProjection(bson.D{{Key: "_id", Value: 1}}).SetLimit(claimRows))
	if err != nil {
		return err
	}

	var found []bson.Raw
	if err := cursor.All(ctx, &found); err != nil || len(found) == 0 {
		return err
	}

	ids := lists.Map(found, func(doc bson.Raw) bson.RawValue { return doc.Lookup("_id") })

	these := bson.D{{Key: "_id", Value: bson.D{{Key: "$in", Value: ids}}}}
	q.claim = bson.NewObjectID()
	q.countClaim(q.claim, len(ids)) // before the update, so that Close frees them
	lock := mongo.Pipeline{{{Key: "$set", Value: bson.D{{Key: fieldLock, Value: lockUntil}, {Key: fieldClaim, Value: q.claim}}}}}
	if _, err := q.coll.UpdateMany(ctx, append(these, free...), lock); err != nil {
		return err
	}

	if cursor, err = q.coll.Find(ctx, append(these, bson.E{Key: fieldClaim, Value: q.claim})); err != nil {
		return err
	}

	err = cursor.All(ctx, &q.received)
	if err == nil {
		q.countClaim(q.claim, len(q.received)-len(ids))
	}

	return err
}

func (q *queue) countClaim(claim bson.ObjectID, n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.claims[claim] += n
	if q.claims[claim] == 0 {
		delete(q.claims, claim)
	}
}

func (q *queue) newMessage(doc bson.Raw) *delivery.Message[tag] {
	id := doc.Lookup("_id")
	m := &delivery.Message[tag]{Tag: tag{id, q.claim}, ID: string(idText(id))}
	q.scratch.Clear()
	q.decoder.appendMessage(q.scratch, withoutFields(doc, fieldLock, fieldClaim), message.OpRead, 0)
	row := q.scratch.Row(0)
	m.Payload, m.Table, m.Original = q.scratch.Payload(0), row.Table, row.Original()
	for i := range q.scratch.MetaLen(0) {
		name, value := q.scratch.MetaAt(0, i)
		m.Metadata = append(m.Metadata, delivery.Pair{Name: string(name), Value: string(value)})
	}

	return m
}

// Acknowledge implements delivery.Queue.
func (q *queue) Acknowledge(ctx context.Context, tags []tag) error {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()

	for len(tags) > 0 {
		claim := tags[0].claim
		var ids bson.A
		for len(tags) > 0 && tags[0].claim == claim {
			ids, tags = append(ids, tags[0].id), tags[1:]
		}

		// If the claim has expired, the document may belong to another reader now.
		own := bson.D{{Key: "_id", Value: bson.D{{Key: "$in", Value: ids}}}, {Key: fieldClaim, Value: claim}}
		if _, err := q.coll.DeleteMany(ctx, own); err != nil {
			return q.source.wrapError("delete documents of "+q.coll.Name(), err)
		}

		q.countClaim(claim, -len(ids))
	}

	return nil
}

// Waiting implements delivery.Queue. Counting takes too long.
func (q *queue) Waiting() int64 { return -1 }

// Close implements delivery.Queue. It frees the documents that were not acknowledged.
func (q *queue) Close() error {
	q.life.End()
	q.renewal.Wait()
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	free := bson.D{{Key: "$unset", Value: bson.D{{Key: fieldLock, Value: ""}, {Key: fieldClaim, Value: ""}}}}
	_, _ = q.coll.UpdateMany(ctx, q.own(), free) // else the claim expires
	return nil
}
