//go:build servers

package mongodb_test

import (
	"fmt"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/sinktest"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// decode parses a route from YAML: "mongodb: {…}" on either side.
func decode(t *testing.T, input, output string) *route.Spec {
	t.Helper()
	spec, err := route.DecodeRoute("orders", fmt.Sprintf("input: {%s}\noutput: {%s}\n", input, output), builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	return spec
}

// newSink makes the sink of an endpoint for a collection of db. keys are further keys.
func newSink(t *testing.T, url string, db *mongo.Database, keys string) connectors.Sink {
	t.Helper()
	spec := decode(t, "static: x", fmt.Sprintf("mongodb: {url: %q, database: %s, collection: c, %s}", url, db.Name(), keys))
	sinktest.Declare(t, builtin.Registry().DeclaredOutput(spec.Outputs()[0]))
	sink, err := builtin.Registry().Sink(spec, spec.Outputs()[0], connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = sink.Close() })
	return sink
}

// find returns documents in the order in which they were written.
func find(t *testing.T, coll *mongo.Collection, filter bson.D, o ...options.Lister[options.FindOptions]) (out []string) {
	t.Helper()
	cursor, err := coll.Find(t.Context(), filter, o...)
	var docs []bson.Raw
	if err == nil {
		err = cursor.All(t.Context(), &docs)
	}

	if err != nil {
		t.Fatal(err)
	}

	for _, doc := range docs {
		text, err := bson.MarshalExtJSON(doc, false, false)
		if err != nil {
			t.Fatal(err)
		}

		out = append(out, string(text))
	}

	return out
}

// payloads returns raw documents without their _id.
func payloads(t *testing.T, coll *mongo.Collection) (out [][]byte) {
	t.Helper()
	withText := bson.D{{Key: "text", Value: bson.D{{Key: "$exists", Value: true}}}}
	for _, doc := range find(t, coll, withText, options.Find().SetProjection(bson.D{{Key: "_id", Value: 0}})) {
		out = append(out, []byte(doc))
	}

	return out
}

// addUnique makes the server refuse documents with the field taken.
func addUnique(t *testing.T, coll *mongo.Collection) {
	t.Helper()
	_, err := coll.Indexes().CreateOne(t.Context(), mongo.IndexModel{Keys: bson.D{{Key: "taken", Value: 1}}, Options: options.Index().SetUnique(true).SetSparse(true)})
	if err == nil {
		_, err = coll.InsertOne(t.Context(), bson.D{{Key: "taken", Value: 1}})
	}

	if err != nil {
		t.Fatal(err)
	}
}

func takenPayload(i int) []byte { return fmt.Appendf(nil, `{"id":%d,"text":"x","taken":1}`, i) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
