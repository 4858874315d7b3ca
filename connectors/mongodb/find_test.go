//go:build servers

package mongodb_test

import (
	"errors"
	"fmt"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// askCustomers asks a new collection, whose database logs its commands. It returns the answers,
// each after the number of its message.
func askCustomers(t *testing.T, keys string, payloads ...string) (db *mongo.Database, answers string, err error) {
	t.Helper()
	server := harness.Mongo(t)
	db = server.NewDatabase(t)
	_, err = db.Collection("c").InsertMany(t.Context(), bson.A{
		bson.D{{Key: "_id", Value: 1}, {Key: "k", Value: bson.A{7, "$a"}}}, bson.D{{Key: "_id", Value: 2}, {Key: "k", Value: 7}},
	})
	if err = errors.Join(err, db.RunCommand(t.Context(), bson.D{{Key: "profile", Value: 2}}).Err()); err != nil {
		t.Fatal(err)
	}

	spec := decode(t, "static: x", fmt.Sprintf("request: {to: {mongodb: {url: %q, database: %s, collection: c, %s}}, forward_to: {}}", server.URL(""), db.Name(), keys))
	sink, err := builtin.Registry().RequestSink(*spec.Output.Config.(route.Requester).Request(), spec, connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = sink.Close() })
	replies := message.NewBatch()
	err = openWriter(t, sink, newClaim("")).(connectors.ReplyWriter).WriteReply(t.Context(), batchOf(payloads...), 0, len(payloads), replies)
	for i := range replies.Len() {
		answers += fmt.Sprintf("%d%s ", replies.Msg(i).Ordinal, replies.Payload(i))
	}

	return db, answers, err
}

func TestALookupByOneKeyMakesOneQuery(t *testing.T) {
	t.Parallel()
	payloads := []string{`{"k":"$a"}`, `{}`, `{"k":7.0}`, `{"k":"7"}`}
	for k := range 1020 {
		payloads = append(payloads, fmt.Sprintf(`{"k":%d}`, 100+k))
	}

	for keys, want := range map[string]string{
		`find: '{"k": "${payload:k}"}'`:                                                      `0{"_id":1,"k":[7,"$a"]} 2{"_id":1,"k":[7,"$a"]} `,
		`find: '{"_id": {"$gt": 1}, "k": "${payload:k}"}'`:                                   `2{"_id":2,"k":7} `,
		`aggregate_query: '[{"$match": {"k": {"$in": ["${payload:k}"]}}}, {"$count": "n"}]'`: `0{"n":1} 2{"n":2} `,
	} {
		db, got, err := askCustomers(t, keys, payloads...)
		if queries := len(find(t, db.Collection("system.profile"), bson.D{{Key: "ns", Value: db.Name() + ".c"}})); err != nil || got != want || queries != 1 {
			t.Errorf("%s: %s in %d queries, %v", keys, got, queries, err)
		}
	}
}

// Regression: a sender could read any document, or stop the route with an unknown operator.
func TestAMessageCannotAddOperatorsToAQuery(t *testing.T) {
	t.Parallel()
	_, got, err := askCustomers(t, `find: '{"_id": "${payload:k}"}'`,
		`{"k":{"$ne":null}}`, `{"k":{"\u0024gt":0}}`, `{"k":{"$regularExpression":{"pattern":"","options":""}}}`, `{"k":{"$numberLong":"2"}}`, `{"k":{"a":1}}`)
	if refused, ok := errors.AsType[*connectors.RowsError](err); !ok || len(refused.Rows) != 3 || got != `3{"_id":2,"k":7} ` {
		t.Errorf("%s, %v", got, err)
	}
}

func TestAMessageCannotNameAFieldInAnExpression(t *testing.T) {
	t.Parallel()
	for _, keys := range []string{
		`find: '{"$expr": {"$eq": ["$_id", "${payload:k}"]}}'`,
		`aggregate_query: '[{"$match": {"_id": 2}}, {"$set": {"_id": "${payload:k}"}}]'`,
	} {
		_, got, err := askCustomers(t, keys, `{"k":"$_id"}`, `{"k":["\u0024k"]}`, `{"k":2}`)
		if refused, ok := errors.AsType[*connectors.RowsError](err); !ok || len(refused.Rows) != 2 || got != `2{"_id":2,"k":7} ` {
			t.Errorf("%s: %s, %v", keys, got, err)
		}
	}
}
