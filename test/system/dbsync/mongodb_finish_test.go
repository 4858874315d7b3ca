//go:build servers

package dbsync

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/finish"
)

func (p *mongoPair) commandInTarget(commands ...string) {
	p.t.Helper()
	(&mongoPair{pair: p.pair, source: p.target}).command(commands...)
}

// finishAsPredicted returns the differences that remain.
func (p *mongoPair) finishAsPredicted() []string {
	p.t.Helper()
	var predicted []db.Mismatch
	p.check(nil, p.with(func(s *replica.Sync) (err error) {
		predicted, err = s.Schema().CompareSchemas(p.t.Context())
		return err
	}))

	remaining, err := p.finishUnverified(func(string) {})
	p.check(nil, err)

	line := func(mismatch db.Mismatch) string { return mismatch.Object + " " + mismatch.What }
	got, want := lists.Map(remaining, line), lists.Map(finish.Unplanned(predicted), line)
	if !slices.Equal(got, want) {
		p.t.Errorf("these remain:\n%q\nbut these were predicted:\n%q", got, want)
	}

	return got
}

// options returns the server's own description of a collection or a view.
func (p *mongoPair) options(database *mongo.Database, name string) string {
	found, err := database.ListCollectionSpecifications(p.t.Context(), bson.M{"name": name})
	p.check(nil, err)
	return found[0].Options.String()
}

//tier:soak
func TestMongoFinishUpdatesItsObjectsAndListsTheOthers(t *testing.T) {
	p := newMongoPair(t)
	p.TargetURL, p.Selection.ExcludedTables = mongoUserURL(t, p.target, mongoWriting+" collMod"), []string{"private"}
	p.command(`{"create": "users"}`, `{"create": "mine"}`, `{"insert": "sessions", "documents": [{"_id": 1}]}`, `{"create": "report"}`,
		`{"create": "adults", "viewOn": "users", "pipeline": [{"$match": {"age": {"$gte": 18}}}]}`, `{"create": "all", "viewOn": "users"}`,
		`{"create": "events", "clusteredIndex": {"key": {"_id": 1}, "unique": true}, "expireAfterSeconds": 60}`)
	p.commandInTarget(`{"create": "mine", "validator": {"n": 1}}`, `{"create": "private"}`, `{"create": "adults", "viewOn": "users", "collation": {"locale": "fr"}}`)
	p.drain()

	p.command(`{"drop": "sessions"}`, `{"drop": "report"}`, `{"create": "report", "viewOn": "users"}`,
		`{"create": "packed", "storageEngine": {"wiredTiger": {"configString": "block_compressor=zlib"}}}`)
	p.commandInTarget(`{"collMod": "users", "validator": {"n": 1}}`, `{"createIndexes": "users", "indexes": [{"name": "added", "key": {"n": 1}}]}`)

	want := []string{
		"view adults differs", "option validator of mine differs", "option storageEngine of packed differs", "view report differs",
		"option validator of users differs", "index added on users is only in the target", "collection sessions is only in the target",
	}
	if got := p.finishAsPredicted(); !slices.Equal(got, want) {
		t.Errorf("these remain:\n%q, want\n%q", got, want)
	}

	for _, name := range []string{"all", "events"} {
		if got, want := p.options(p.target, name), p.options(p.source, name); got != want {
			t.Errorf("%s has %s, want %s", name, got, want)
		}
	}
}

//tier:soak
func TestMongoFollowsAgainAfterAnInterruptedFinish(t *testing.T) {
	p := newMongoPair(t)
	p.command(`{"create": "seats", "validator": {"seat": {"$gte": 0}}}`, `{"createIndexes": "seats", "indexes": [{"name": "old", "key": {"at": 1}, "expireAfterSeconds": 60},
		{"name": "one", "key": {"seat": 1}, "unique": true}, {"name": "two", "key": {"row": 1}, "unique": true, "sparse": true}]}`)
	p.drain()
	before := p.indexes(p.target, "seats")

	_, err := p.finishUnverified(func(string) {})
	wantText(t, fmt.Sprint(err), "dbAdmin")
	p.drain()

	// The last step fails, because its name is taken.
	p.TargetURL = mongoUserURL(t, p.target, mongoWriting+" collMod")
	_, err = p.finishUnverified(func(step string) {
		if strings.Contains(step, `"name":"two"`) {
			p.commandInTarget(`{"createIndexes": "seats", "indexes": [{"name": "two", "key": {"other": 1}}]}`)
		}
	})
	wantText(t, fmt.Sprint(err), "same name")
	if left := fmt.Sprint(p.indexes(p.target, "seats")); strings.Contains(left, "expire") {
		t.Errorf("documents expire after a failure: %s", left)
	}

	// An interrupted finish can't undo its steps.
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()

	_, err = p.finishUntil(ctx, func(step string) {
		if strings.Contains(step, `"name":"two"`) && strings.Contains(step, "unique") {
			interrupt()
		}
	})
	wantText(t, fmt.Sprint(err, p.indexes(p.target, "seats")), "canceled", `one {"unique"`, `old {"expire`)

	p.check(nil, p.with(func(s *replica.Sync) error {
		problems, err := s.Check(t.Context())
		if slices.ContainsFunc(problems, func(problem db.Problem) bool { return !problem.IsWarning }) {
			t.Errorf("the check refuses to continue: %v", problems)
		}

		return err
	}))

	p.command(`{"insert": "seats", "documents": [{"seat": -1}], "bypassDocumentValidation": true}`)
	p.catchUp("seats")
	if after := p.indexes(p.target, "seats"); !slices.Equal(after, before) {
		t.Errorf("the indexes are\n%q, want\n%q", after, before)
	}
}

//tier:soak
func TestMongoCopiesAUniqueIndexBesideItsPlainTwin(t *testing.T) {
	p := newMongoPair(t)
	twins := []struct{ collection, plain, unique string }{
		{"same", `"key": {"a": 1}`, `"key": {"a": 1}`},
		{"hidden", `"key": {"a": 1}, "hidden": true`, `"key": {"a": 1}`},
		{"spelled", `"key": {"a": 1.0}, "sparse": false`, `"key": {"a": 1}`},
		{"filtered", `"key": {"a": 1}, "partialFilterExpression": {"n": 1, "m": 2}`, `"key": {"a": 1}, "partialFilterExpression": {"m": 2, "n": {"$eq": 1}}`},
	}

	// The server has another way to build the indexes of an empty collection.
	var names []string
	for _, twin := range twins {
		for _, name := range []string{twin.collection, twin.collection + "_empty"} {
			names = append(names, name)
			p.command(fmt.Sprintf(`{"createIndexes": %q, "indexes": [{"name": "plain", %s}, {"name": "strict", "unique": true, %s}, {"name": "third", "key": {"b": 1}}]}`,
				name, twin.plain, twin.unique))
		}

		p.command(`{"insert": "` + twin.collection + `", "documents": [{"a": 1}]}`)
	}

	p.drain()
	for _, name := range names {
		copied := fmt.Sprint(p.indexes(p.target, name))
		wantText(t, copied, `{"a"`, "third")
		if strings.Contains(copied, "hidden") || strings.Contains(copied, "unique") {
			t.Errorf("the copy of %s has %s, want a visible index that refuses nothing", name, copied)
		}
	}

	if remaining := p.finishAsPredicted(); len(remaining) > 0 {
		t.Errorf("these remain: %q", remaining)
	}

	for _, name := range names {
		if got, want := p.indexes(p.target, name), p.indexes(p.source, name); !slices.Equal(got, want) {
			t.Errorf("%s has\n%q, want\n%q", name, got, want)
		}
	}
}

// drawIndexes replaces the indexes of a collection. The server refuses those that conflict.
func (p *mongoPair) drawIndexes(random *rand.Rand, collection string) {
	_ = p.source.Collection(collection).Indexes().DropAll(p.t.Context())
	for range 3 {
		index := drawOne(random, bson.M{}, bson.M{}, bson.M{"unique": true}, bson.M{"sparse": true}, bson.M{"hidden": true}, bson.M{"expireAfterSeconds": 60.0},
			bson.M{"collation": bson.M{"locale": "fr"}}, bson.M{"partialFilterExpression": bson.M{"n": 1}})
		index["name"], index["key"] = drawOne(random, "x", "y", "z"), drawOne(random, bson.M{"a": 1}, bson.M{"a": 1}, bson.M{"b": -1}, bson.M{"a": "text"}, bson.M{"b": "text"})

		// The server can't create a text index with an expiry from its own description. TestMongoFinishStopsAtATextIndexWithAnExpiry pins that.
		if index["expireAfterSeconds"] != nil {
			index["key"] = bson.M{"a": 1}
		}

		_ = p.source.RunCommand(p.t.Context(), bson.D{{Key: "createIndexes", Value: collection}, {Key: "indexes", Value: bson.A{index}}})
	}
}

//tier:soak
func TestMongoFinishKeepsItsWordAboutDrawnIndexes(t *testing.T) {
	t.Parallel()
	for range oddRounds() {
		t.Run("round", finishWithDrawnIndexes)
	}
}

func finishWithDrawnIndexes(t *testing.T) {
	p, random := newMongoPair(t), newOddRandom(t)
	names := make([]string, 6)
	for range 2 {
		for i := range names {
			names[i] = fmt.Sprint("c", i)
			p.command(`{"create": "` + names[i] + `"}`)
			p.drawIndexes(random, names[i])
		}

		p.drain()
	}

	remaining := strings.Join(p.finishAsPredicted(), "\n")
	for _, name := range names {
		got, want := p.indexes(p.target, name), p.indexes(p.source, name)
		if slices.Equal(got, want) == strings.Contains(remaining, " on "+name+" ") {
			t.Errorf("%s has\n%q\nand the source\n%q\nbut finish lists\n%s", name, got, want, remaining)
		}
	}
}

func TestMongoFinishDropsOnlyItsOwnOutdatedIndexes(t *testing.T) {
	p := newMongoPair(t)
	p.command(`{"create": "mine"}`, `{"createIndexes": "posts", "indexes": [{"name": "title", "key": {"title": "text"}}, {"name": "dropped", "key": {"a": 1}},
		{"name": "rekeyed", "key": {"b": 1}}, {"name": "filtered", "key": {"c": 1}}, {"name": "expiring", "key": {"d": 1}, "expireAfterSeconds": 60}]}`)
	p.commandInTarget(`{"createIndexes": "mine", "indexes": [{"name": "same", "key": {"a": 1}}]}`)
	p.drain()

	p.command(`{"dropIndexes": "posts", "index": "*"}`, `{"createIndexes": "mine", "indexes": [{"name": "same", "key": {"b": 1}}]}`,
		`{"createIndexes": "posts", "indexes": [{"name": "words", "key": {"title": "text", "body": "text"}}, {"name": "rekeyed", "key": {"b": -1, "e": 1}},
		{"name": "filtered", "key": {"c": 1}, "sparse": true}, {"name": "lasting", "key": {"d": 1}, "expireAfterSeconds": 600}]}`)
	p.commandInTarget(`{"createIndexes": "posts", "indexes": [{"name": "added", "key": {"z": 1}}]}`)

	if got, want := p.finishAsPredicted(), []string{"index same on mine differs", "index added on posts is only in the target"}; !slices.Equal(got, want) {
		t.Errorf("these remain:\n%q, want\n%q", got, want)
	}
}
