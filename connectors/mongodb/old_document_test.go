//go:build servers

package mongodb_test

import (
	"slices"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

func TestAChangeHasItsTimeAndItsOldDocument(t *testing.T) {
	t.Parallel()
	server := harness.Mongo(t)
	db := server.NewDatabase(t)
	source, coll := newSource(t, server.URL(""), db, "pre_images: true"), db.Collection("c")
	_, err := coll.InsertMany(t.Context(), []bson.M{{"_id": 1, "n": 1}, {"_id": 2, "n": 1}})
	must(t, err)

	reader := openReader(t, source, message.Position{})
	readAll(t, reader, 2)

	update := func(n int) {
		_, err := coll.UpdateByID(t.Context(), 1, bson.M{"$set": bson.M{"n": n}})
		must(t, err)
	}

	first := time.Now().UnixMilli()
	update(2)
	must(t, db.RunCommand(t.Context(), bson.D{{Key: "collMod", Value: "c"}, {Key: "changeStreamPreAndPostImages", Value: bson.M{"enabled": true}}}).Err())
	update(3)
	_, err = coll.DeleteOne(t.Context(), bson.M{"_id": 2})
	must(t, err)
	last := time.Now().UnixMilli()

	before, err := route.CompileTemplate("${message:before}")
	must(t, err)

	var got []string
	for len(got) < 3 {
		batch, err := reader.Read(t.Context())
		must(t, err)

		for i := range batch.Len() {
			old, _ := before.Append(nil, batch, i, route.RenderOptions{})
			got = append(got, string(old))

			if millis, _ := batch.Time(i); millis < first || millis > last {
				t.Errorf("the time %d is not from %d to %d", millis, first, last)
			}
		}

		batch.Release()
	}

	if want := []string{`{"_id":1}`, `{"_id":1,"n":2}`, `{"_id":2,"n":1}`}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
