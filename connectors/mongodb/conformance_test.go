//go:build servers

package mongodb_test

import (
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	ckpt "github.com/mqbridge/mqb/checkpoint/mongodb"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sinktest"
	"github.com/mqbridge/mqb/test/harness"
)

// Blocked is longer than a round trip on a busy machine.
const blocked = 200 * time.Millisecond

func TestPlainSink(t *testing.T) {
	t.Parallel()
	server := harness.StartMongo(t) // a server has only one fail point for commands
	sinktest.Run(t, sinktest.Harness{
		Blocked: blocked,
		New: func(t *testing.T) *sinktest.Subject {
			db := server.NewDatabase(t)
			addUnique(t, db.Collection("c"))
			proxy := harness.NewProxy(t, server.Addr)
			return &sinktest.Subject{
				Troubles: []sinktest.Trouble{
					{Name: "the right to write is gone", Begin: failInserts(db, 13)},
					{Name: "a full disk", Begin: failInserts(db, 14031)},
					{Name: "the server is no longer the primary", Begin: failInserts(db, 10107)},
				},
				Open: func(t *testing.T) connectors.Sink {
					return newSink(t, "mongodb://"+proxy.Addr+"/?directConnection=true", db, "format: raw")
				},
				Rows:    func(t *testing.T) [][]byte { return payloads(t, db.Collection("c")) },
				Refused: takenPayload,
				Absorbs: true,
				Block: func(*testing.T) func() {
					proxy.Still(harness.Replies)
					return proxy.Heal
				},
			}
		},
	})
}

// failInserts makes the server answer all inserts with an error.
func failInserts(db *mongo.Database, code int) func(t *testing.T) func() {
	return func(t *testing.T) func() {
		setMode := func(mode string) {
			data := bson.M{"failCommands": bson.A{"insert"}, "errorCode": code}
			command := bson.D{{Key: "configureFailPoint", Value: "failCommand"}, {Key: "mode", Value: mode}, {Key: "data", Value: data}}
			if err := db.Client().Database("admin").RunCommand(t.Context(), command).Err(); err != nil {
				t.Fatal(err)
			}
		}

		setMode("alwaysOn")
		return func() { setMode("off") }
	}
}

func TestTransactionalSink(t *testing.T) {
	t.Parallel()
	server := harness.Mongo(t)
	sinktest.Run(t, sinktest.Harness{
		Blocked: blocked,
		New: func(t *testing.T) *sinktest.Subject {
			db := server.NewDatabase(t)
			addUnique(t, db.Collection("c"))
			proxy := harness.NewProxy(t, server.Addr)
			return &sinktest.Subject{
				Open: func(t *testing.T) connectors.Sink {
					return newSink(t, server.URLAt(proxy.Addr, ""), db, "format: raw, id_field: id")
				},
				Rows:        func(t *testing.T) [][]byte { return payloads(t, db.Collection("c")) },
				Refused:     takenPayload,
				Unencodable: func(int) []byte { return []byte(`{"text":"without id"}`) },
				Block: func(*testing.T) func() {
					proxy.Still(harness.Requests)
					return proxy.Heal
				},
				Freeze: func(t *testing.T) (string, func(string)) { return freeze(t, db) },
			}
		},
	})
}

// freeze opens a session that can hold the lock of a record.
func freeze(t *testing.T, db *mongo.Database) (name string, lock func(key string)) {
	session, err := db.Client().StartSession()
	if err != nil {
		t.Fatal(err)
	}

	return ckpt.SessionName(session), func(key string) {
		t.Helper()
		if err := session.StartTransaction(); err != nil {
			t.Fatal(err)
		}

		ctx := mongo.NewSessionContext(t.Context(), session)
		set := bson.D{{Key: "$set", Value: bson.D{{Key: "frozen", Value: true}}}}
		if got, err := db.Collection(ckpt.DefaultCollection).UpdateOne(ctx, bson.D{{Key: "_id", Value: key}}, set); err != nil || got.MatchedCount != 1 {
			t.Fatalf("lock %s: %+v, %v", key, got, err)
		}
	}
}
