//go:build servers

package dbsync

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/test/harness"
)

// mongoPair is a sync between two new databases, by users with the least rights.
type mongoPair struct {
	*pair
	source, target *mongo.Database
}

func mongoUserURL(t *testing.T, db *mongo.Database, actions string) string {
	url := harness.SecuredMongo(t).UserURL(t, db, map[string][]string{"": strings.Fields(actions)})
	return strings.Replace(url, "/?", "/"+db.Name()+"?authSource=admin&", 1)
}

const (
	mongoReading = "find changeStream listCollections listIndexes"
	mongoWriting = "find insert update remove listCollections listIndexes createCollection dropCollection renameCollectionSameDB createIndex dropIndex"
)

func newMongoPair(t *testing.T) *mongoPair {
	t.Parallel()
	server := harness.SecuredMongo(t)
	p := &mongoPair{source: server.NewDatabase(t), target: server.NewDatabase(t)}
	p.pair = newPair(t, mongoUserURL(t, p.source, mongoReading), mongoUserURL(t, p.target, mongoWriting))
	return p
}

// command runs commands in the source. They are extended JSON.
func (p *mongoPair) command(commands ...string) {
	p.t.Helper()
	for _, text := range commands {
		var command bson.D
		if err := bson.UnmarshalExtJSON([]byte(text), false, &command); err != nil {
			p.t.Fatal(err)
		}

		db := p.source
		if command[0].Key == "renameCollection" {
			db = db.Client().Database("admin")
		}

		p.check(nil, db.RunCommand(p.t.Context(), command).Err())
	}
}

func (p *mongoPair) check(_ any, err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

// all returns the bytes of the documents of a cursor, sorted.
func (p *mongoPair) all(cursor *mongo.Cursor, err error) (documents []string) {
	p.t.Helper()
	p.check(nil, err)
	for cursor.Next(p.t.Context()) {
		documents = append(documents, string(cursor.Current))
	}

	p.check(nil, cursor.Err())
	slices.Sort(documents)
	return documents
}

func (p *mongoPair) compare(collections ...string) error {
	p.t.Helper()
	for _, name := range collections {
		want, got := p.all(p.source.Collection(name).Find(p.t.Context(), bson.M{})), p.all(p.target.Collection(name).Find(p.t.Context(), bson.M{}))
		if len(want) == 0 || !slices.Equal(got, want) {
			return fmt.Errorf("%s has %d documents in the target and %d in the source, and they differ:\n%.200q\n%.200q", name, len(got), len(want), got[:min(len(got), 9)], want[:min(len(want), 9)])
		}
	}

	return nil
}

func (p *mongoPair) catchUp(collections ...string) {
	p.t.Helper()
	p.drain()
	p.check(nil, p.compare(collections...))
}

// indexes describes the indexes of a collection, whatever the order of their options is.
func (p *mongoPair) indexes(db *mongo.Database, collection string) (described []string) {
	p.t.Helper()
	for _, document := range p.all(db.Collection(collection).Indexes().List(p.t.Context())) {
		fields, _ := bson.Raw(document).Elements()
		for _, field := range fields {
			described = append(described, bson.Raw(document).Lookup("name").StringValue()+" "+field.String())
		}
	}

	slices.Sort(described)
	return described
}

//tier:soak
func TestMongoDocumentsArriveByteForByte(t *testing.T) {
	p := newMongoPair(t)
	p.command(`{"create": "kinds", "collation": {"locale": "en", "strength": 2}}`, `{"create": "clustered", "clusteredIndex": {"key": {"_id": 1}, "unique": true}}`,
		`{"insert": "clustered", "documents": [{"_id": 1}]}`)
	insert := func(ids ...any) {
		for _, id := range ids {
			document := bson.D{
				{Key: "_id", Value: id}, {Key: "z", Value: int64(1)}, {Key: "$price", Value: math.Copysign(0, -1)}, {Key: "a.b", Value: bson.Undefined{}},
				{Key: "never", Value: bson.Timestamp{}}, {Key: "z", Value: bson.Regex{Pattern: "^a"}}, {Key: "data", Value: bson.Binary{Subtype: 0x80, Data: []byte{0}}},
			}
			p.check(nil, p.source.RunCommand(t.Context(), bson.D{
				{Key: "insert", Value: "kinds"}, {Key: "documents", Value: bson.A{document}}, {Key: "bypassEmptyTsReplacement", Value: true},
			}).Err())
		}
	}
	insert(1, "a", nil, bson.MaxKey{}, bson.M{"n": 1})
	p.catchUp("kinds", "clustered")

	// The new ids are equal to deleted ones, in another spelling.
	p.command(`{"delete": "kinds", "deletes": [{"q": {"_id": {"$in": [1, "a", null]}}, "limit": 0}]}`)
	insert(1.0, "A", bson.MinKey{})
	p.check(p.source.Collection("kinds").InsertOne(t.Context(), bson.D{{Key: "_id", Value: "order"}, {Key: "a", Value: 1}, {Key: "b", Value: 1}}))
	p.catchUp("kinds")

	kinds := p.target.Collection("kinds")
	p.check(kinds.ReplaceOne(t.Context(), bson.M{"_id": "order"}, bson.D{{Key: "b", Value: 1}, {Key: "a", Value: 1}}))
	p.check(kinds.DeleteOne(t.Context(), bson.M{"_id": 1}))
	p.check(kinds.InsertOne(t.Context(), bson.M{"_id": 1}))
	wantRepair(p.pair, "changed 1, missing 1, extra 1")

	p.check(p.source.Collection("kinds").InsertOne(t.Context(), bson.M{"_id": "large"}))
	p.check(p.source.Collection("kinds").UpdateByID(t.Context(), "large", bson.M{"$set": bson.M{"text": strings.Repeat("x", 16<<20-40)}}))
	p.catchUp("kinds")
}

func TestMongoCopyResumesWhileDocumentsChange(t *testing.T) {
	p := newMongoPair(t)
	p.RangeRows, p.Connections = 100, 1
	people, documents := p.source.Collection("people"), make([]any, 1000)
	for i := range documents {
		documents[i] = bson.M{"_id": i, "n": 0}
	}

	p.check(people.InsertMany(t.Context(), documents))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	var ranges atomic.Int32
	_ = p.run(ctx, replica.Job{Drains: true, OnCommit: func(rows int64, _ db.Position) {
		if rows > 0 && ranges.Add(1) == 3 {
			cancel()
		}
	}})

	// The run has also written a part of the next range.
	staging, err := p.target.ListCollectionNames(t.Context(), bson.M{"name": bson.M{"$regex": "copy"}})
	if err != nil || len(staging) != 1 {
		t.Fatalf("the staging collections are %v (%v)", staging, err)
	}

	p.check(p.target.Collection(staging[0]).InsertMany(t.Context(), documents[998:]))
	p.check(people.DeleteMany(t.Context(), bson.M{"_id": bson.M{"$mod": bson.A{9, 0}}}))
	p.check(people.UpdateMany(t.Context(), bson.M{"_id": bson.M{"$mod": bson.A{7, 0}}}, bson.M{"$inc": bson.M{"n": 1}}))
	p.catchUp("people")
}

//tier:soak
func TestMongoFollowsNewDroppedAndRenamedCollections(t *testing.T) {
	p := newMongoPair(t)
	p.Selection.ExcludedColumns = []string{"users.password"}
	p.command(`{"insert": "a", "documents": [{"_id": 1}, {"_id": 2}]}`, `{"insert": "b", "documents": [{"_id": 2, "of": "b"}, {"_id": 3}]}`,
		`{"insert": "c", "documents": [{"_id": 1}]}`, `{"insert": "users", "documents": [{"_id": 1, "password": "secret", "name": "Ada"}]}`)
	stop := p.follow()
	harness.Eventually(t, patience, func() error { return p.compare("a", "b", "c") })

	p.command(fmt.Sprintf(`{"renameCollection": "%[1]s.b", "to": "%[1]s.a", "dropTarget": true}`, p.source.Name()),
		`{"drop": "c"}`, `{"insert": "c", "documents": [{"_id": 4}]}`, `{"insert": "new", "documents": [{"_id": 5}]}`)
	harness.Eventually(t, patience, func() error { return p.compare("a", "c", "new") })
	stop()

	if user, err := p.target.Collection("users").FindOne(t.Context(), bson.M{}).Raw(); err != nil || user.String() != `{"_id": {"$numberInt":"1"},"name": "Ada"}` {
		t.Fatalf("the user is %s (%v)", user, err)
	}

	p.Selection.ExcludedColumns, p.CopyExcluded = nil, p.Selection.ExcludedColumns
	p.catchUp("users")
}

func TestMongoConstraintsArriveWhenTheSyncIsFinished(t *testing.T) {
	p := newMongoPair(t)
	p.TargetURL = mongoUserURL(t, p.target, mongoWriting+" collMod")
	p.command(`{"create": "seats", "collation": {"locale": "fr"}, "validator": {"seat": {"$gte": 0}}}`, `{"create": "front", "viewOn": "seats", "collation": {"locale": "fr"}}`,
		`{"createIndexes": "seats", "indexes": [{"name": "one", "key": {"seat": 1}, "unique": true}, {"name": "old", "key": {"at": 1}, "expireAfterSeconds": 60},
			{"name": "words", "key": {"note": "text"}, "collation": {"locale": "simple"}}, {"name": "some", "key": {"b": -1, "a": 1}, "partialFilterExpression": {"a": {"$gt": 1}}}]}`,
		`{"insert": "seats", "documents": [{"_id": 1, "seat": 1}, {"_id": 2, "seat": 2}]}`)
	p.catchUp("seats")
	if during := strings.Join(p.indexes(p.target, "seats"), "\n"); strings.Count(during, `"name"`) != 5 || strings.Contains(during, "unique") || strings.Contains(during, "expire") {
		t.Fatalf("during the sync the indexes are\n%s", during)
	}

	for _, step := range [][2]int{{1, 0}, {2, 1}, {1, 2}} {
		p.check(p.source.Collection("seats").UpdateByID(t.Context(), step[0], bson.M{"$set": bson.M{"seat": step[1]}}))
	}

	p.catchUp("seats")
	if first, second := p.finishSteps(), p.finishSteps(); first == 0 || second > 0 {
		t.Errorf("finishing took %d steps, and %d more when it was repeated", first, second)
	}

	if got, want := p.indexes(p.target, "seats"), p.indexes(p.source, "seats"); !slices.Equal(got, want) {
		t.Errorf("the indexes are\n%q, want\n%q", got, want)
	}

	p.check(nil, p.compare("front"))
	if _, err := p.target.Collection("seats").InsertOne(t.Context(), bson.M{"seat": -1}); err == nil {
		t.Error("the target has no validator")
	}
}

// finishSteps runs the finishing steps, and returns their number.
func (p *mongoPair) finishSteps() (count int) {
	p.t.Helper()
	ctx := p.t.Context()
	p.check(nil, p.with(func(s *replica.Sync) error {
		placements, err := s.Placements(ctx)
		p.check(nil, err)
		session, err := s.Target.Connect(ctx, 0)
		p.check(nil, err)
		defer session.Close()

		steps, err := s.Source.(db.Finisher).FinishingSteps(ctx, session, db.Handover{Tables: placements})
		for _, step := range steps {
			p.check(nil, session.(db.Executor).Execute(ctx, step.Statement))
		}

		count = len(steps)
		return err
	}))

	return count
}

func TestMongoFencesAFrozenOwner(t *testing.T) {
	p := newMongoPair(t)
	p.command(`{"insert": "people", "documents": [{"_id": 1}]}`)
	p.drain()

	// Three commits come before the run follows the log. The fourth has the insert.
	p.command(`{"insert": "people", "documents": [{"_id": 2}]}`)
	var commits atomic.Int32
	thaw := freezeAtCommit(p.pair, func() bool { return commits.Add(1) == 4 })

	p.command(`{"delete": "people", "deletes": [{"q": {"_id": 2}, "limit": 1}]}`)
	p.drain()
	if err := thaw(); !errors.Is(err, checkpoint.ErrFenced) {
		t.Errorf("the frozen run returned %v, want ErrFenced", err)
	}

	p.check(nil, p.compare("people"))
}

func TestMongoNamesMissingRights(t *testing.T) {
	p := newMongoPair(t)
	p.command(`{"insert": "people", "documents": [{"_id": 1}]}`)
	p.SourceURL, p.TargetURL = mongoUserURL(t, p.source, "find listCollections listIndexes"), mongoUserURL(t, p.target, mongoReading)

	err := p.tryDrain()
	for _, want := range []string{"lacks changeStream", `role: "read"`, "lacks insert, update", `role: "readWrite"`} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the sync returned %v, want an error with %q", err, want)
		}
	}
}
