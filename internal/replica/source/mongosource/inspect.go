package mongosource

import (
	"context"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mongodb"
)

var _ db.Inspector = (*source)(nil)

// HasRows implements db.Inspector.
func (s *source) HasRows(ctx context.Context, name db.Name) (bool, error) {
	database, err := s.Database("")
	if err != nil {
		return false, mongodb.WrapError("connect", err)
	}

	count, err := database.Collection(name.Table).CountDocuments(ctx, bson.M{}, options.Count().SetLimit(1))
	return count > 0, mongodb.WrapError("read "+name.String(), err)
}

// InspectLog implements db.Inspector. Only a stream can tell whether the oplog still has a position.
func (s *source) InspectLog(ctx context.Context, slot string, delivered db.Delivered) (log db.LogState, err error) {
	if mark := max(delivered.Evidence, delivered.Copied); mark != "" {
		if _, err := s.provenMark(ctx, mark, 0); err != nil {
			return log, mongodb.WrapError("read the changes", err)
		}
	}

	opened, err := s.Follow(ctx, "", delivered.Position)
	if err != nil {
		return log, err
	}
	defer opened.Close()

	probe := opened.(*stream)
	if err := probe.read(ctx); err != nil {
		return log, mongodb.WrapError("read the changes", err)
	}

	now, err := s.now(ctx)
	log.Behind = (time.Duration(max(now, probe.from)>>32-probe.from>>32) * time.Second).String()
	log.IsRead = isAwaitingChanges(ctx, probe.db.Client(), slot)
	return log, err
}

// isAwaitingChanges reports whether a stream of this user with a comment waits for changes right now.
func isAwaitingChanges(ctx context.Context, client *mongo.Client, comment string) bool {
	cursor, err := client.Database("admin").Aggregate(ctx, []bson.M{{"$currentOp": bson.M{}}, {"$match": bson.M{"command.comment": comment}}})
	if err != nil {
		return false
	}
	defer mongodb.CleanUp(cursor.Close)

	return cursor.Next(ctx)
}
