package mongodb

import (
	"context"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
)

// IDRange has the documents whose _id is at least From, and less than Before. A missing bound is open.
// Ranges are stored as BSON, so the names of the fields must not change.
type IDRange struct {
	From   bson.RawValue `bson:"from,omitempty"`
	Before bson.RawValue `bson:"before,omitempty"`
}

// Filter returns the query for the range. It uses $expr, which compares like a sort. A plain $gte matches
// only ids of its own type.
func (r IDRange) Filter() bson.M {
	conditions := bson.A{}
	for operator, bound := range map[string]bson.RawValue{"$gte": r.From, "$lt": r.Before} {
		if !bound.IsZero() {
			conditions = append(conditions, bson.M{operator: bson.A{"$_id", bson.M{"$literal": bound}}})
		}
	}

	return bson.M{"$expr": bson.M{"$and": conditions}}
}

// OpenLongCursor runs a command that the cluster's defaultMaxTimeMS doesn't end. The driver sends the deadline of a
// command as its own limit, but not that of Find or Aggregate.
func OpenLongCursor(ctx context.Context, database *mongo.Database, command bson.D) (*mongo.Cursor, error) {
	ctx, cancel := context.WithTimeout(ctx, 20*24*time.Hour)
	defer cancel()

	return database.RunCommandCursor(ctx, command)
}

// SampleIDs returns at most size random ids of a collection, in rising order. The server sorts them, since
// only it knows the order of mixed types under a collation.
func SampleIDs(ctx context.Context, coll *mongo.Collection, size int64) ([]bson.RawValue, error) {
	pipeline := []bson.M{{"$sample": bson.M{"size": size}}, {"$project": bson.M{"_id": 1}}, {"$sort": bson.M{"_id": 1}}}
	cursor, err := OpenLongCursor(ctx, coll.Database(), bson.D{{Key: "aggregate", Value: coll.Name()}, {Key: "pipeline", Value: pipeline}, {Key: "cursor", Value: bson.M{}}})
	if err != nil {
		return nil, err
	}

	var sample []bson.Raw
	if err := cursor.All(ctx, &sample); err != nil {
		return nil, err
	}

	ids := make([]bson.RawValue, len(sample))
	for i, doc := range sample {
		ids[i] = doc.Lookup("_id")
	}

	return ids, nil
}
