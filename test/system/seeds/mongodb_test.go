//go:build servers

package seeds

import (
	"fmt"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// storedOrders returns the _id and the body of all documents.
func storedOrders(t *testing.T, collection *mongo.Collection) string {
	t.Helper()
	cursor, err := collection.Find(t.Context(), bson.D{}, options.Find().SetSort(bson.D{{Key: "_id", Value: 1}}))
	fleettest.Must(t, err)
	var documents []struct {
		ID      any `bson:"_id"`
		Payload struct{ Body string }
	}
	fleettest.Must(t, cursor.All(t.Context(), &documents))
	all := make([]string, len(documents))
	for i, document := range documents {
		all[i] = fmt.Sprintf("%T %[1]v %s", document.ID, document.Payload.Body)
	}

	return strings.Join(all, ", ")
}

func TestMongoDBHasOneDocumentForEachOrder(t *testing.T) {
	server := harness.Mongo(t)
	database := server.NewDatabase(t)
	r, send := newKafkaRoute(t, "mongodb-id-field.yaml", "orders_to_mongo",
		"MONGODB=mongodb://"+server.Addr, "MQB__ORDERS_TO_MONGO__OUTPUT__MONGODB__DATABASE="+database.Name())
	send(`{"order_id":"A-1","body":"first"}`, `{"order_id":7,"body":"number"}`)
	r.crash()
	r.run()
	send(`{"order_id":"A-1","body":"again"}`, `{"order_id":7,"body":"again"}`)
	r.run()
	expect(t, "documents", storedOrders(t, database.Collection("orders")), "int32 7 number, string A-1 first")
}

func TestTheIDOfTheInputNamesTheDocument(t *testing.T) {
	server := harness.Mongo(t)
	database := server.NewDatabase(t)
	r := newRoute(t, "mongodb-identity.yaml", "MONGODB=mongodb://"+server.Addr, "MQB__MONGODB_IDENTITY__OUTPUT__MONGODB__DATABASE="+database.Name())
	r.write(`{"order_id":"A-1","body":"first"}`, `{"order_id":"A-2","body":"other"}`)
	r.runThroughRepeats()
	expect(t, "documents", storedOrders(t, database.Collection("identified_orders")), "string A-1 first, string A-2 other")
}

// An order that was inserted right before a crash is still a new one.
func TestNewAndKnownOrdersTakeTheirBranches(t *testing.T) {
	server := harness.Mongo(t)
	database := server.NewDatabase(t)
	r, send := newKafkaRoute(t, "mongodb-branch.yaml", "orders_upsert_branch",
		"MONGODB=mongodb://"+server.Addr, "MQB__ORDERS_UPSERT_BRANCH__OUTPUT__REQUEST__TO__MONGODB__DATABASE="+database.Name())
	send(`{"order_id":"A-1"}`)
	r.crash()
	r.run()
	send(`{"order_id":"A-1","again":true}`, `{"order_id":"A-2"}`)
	r.run()
	expect(t, "new orders", r.lines("new.jsonl"), distinctOrders)
	expect(t, "known orders", r.lines("known.jsonl"), `{"order_id":"A-1","again":true}`)
	expect(t, "other orders", r.lines("orders-unrouted.jsonl"), "")
}
