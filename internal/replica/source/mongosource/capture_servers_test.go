//go:build servers

package mongosource

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// fixture is an empty database, as a source.
type fixture struct {
	*testing.T
	ctx    context.Context
	db     *mongo.Database
	source db.Source
}

func newFixture(t *testing.T, selection db.Selection) *fixture {
	t.Parallel()
	server := harness.Mongo(t)
	ctx, cancel := context.WithTimeout(t.Context(), 45*time.Second) // less than the life of a transaction
	t.Cleanup(cancel)

	f := &fixture{T: t, ctx: ctx, db: server.NewDatabase(t)}
	settings := db.Options{URL: server.URL(f.db.Name()), Sync: "test", Selection: selection}
	f.source = must(NewSource(settings))
	t.Cleanup(func() { f.check(f.source.Close()) })
	return f
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}

	return value
}

func (f *fixture) check(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) insert(collection string, documents ...any) {
	must(f.db.Collection(collection).InsertMany(f.ctx, documents))
}

func TestRangesCoverMixedIDsOnce(t *testing.T) {
	f := newFixture(t, db.Selection{})
	f.check(f.db.CreateCollection(f.ctx, "mixed", options.CreateCollection().SetCollation(&options.Collation{Locale: "en", Strength: 2})))
	documents := []any{bson.M{"_id": bson.MinKey{}}, bson.M{"_id": bson.MaxKey{}}, bson.M{"_id": nil}}
	for i := range 30 {
		for _, id := range []any{i, float64(i) + 0.5, fmt.Sprint("a", i), fmt.Sprint("B", i), fmt.Sprint("$c", i), bson.M{"n": i}, bson.NewObjectID()} {
			documents = append(documents, bson.M{"_id": id})
		}
	}

	f.insert("mixed", documents...)
	taken := must(f.source.Snapshot(f.ctx, must(f.source.Tables(f.ctx))))
	table, seen := taken.Tables()[0], map[string]bool{}
	ranges := must(taken.Split(f.ctx, table, 10))
	for _, part := range ranges {
		f.check(taken.Rows(table, part).Each(f.ctx, func(row db.Row) error {
			id := string(table.Spell(nil, mongodb.IDColumn, row[mongodb.IDColumn]))
			if seen[id] {
				t.Errorf("two ranges have %s", id)
			}

			seen[id] = true
			return nil
		}))
	}

	if len(ranges) < 20 || len(seen) != len(documents) {
		t.Fatalf("%d ranges have %d of %d documents", len(ranges), len(seen), len(documents))
	}
}

// readUntilNow describes the events after a position, and returns the last position.
func (f *fixture) readUntilNow(from db.Position) (events []string, reached db.Position) {
	goal, changes := must(f.source.Now(f.ctx)), must(f.source.Follow(f.ctx, "", from))
	defer changes.Close()

	for !f.source.HasReached(reached, goal) {
		switch event := must(changes.Next(f.ctx)); {
		case event.Kind == db.EventCommit:
			reached = db.Position(event.Position)
		case changes.IsIn(db.View(from)) || reached != "" && changes.IsIn(db.View(reached)) || !changes.IsIn(db.View(goal)):
			f.Errorf("the event after %v is in the wrong views", events)
		case event.Kind == db.EventRewritten:
			events = append(events, "rewritten "+event.Table.ID)
		case event.Op == message.OpDelete:
			events = append(events, "delete "+event.Table.ID)
		default:
			events = append(events, fmt.Sprint(event.Table.ID, " ", len(must(bson.Raw(event.New[mongodb.DocumentColumn]).Elements()))))
		}
	}

	return events, reached
}

func TestTheStreamHasEachChangeAfterItsPosition(t *testing.T) {
	f := newFixture(t, db.Selection{ExcludedTables: []string{"skipped"}, ExcludedColumns: []string{"people.secret"}})
	f.insert("people", bson.M{"_id": 0})
	start := must(f.source.Start(f.ctx, ""))

	// With its changed field, this update is larger than a reply may be.
	f.insert("people", bson.M{"_id": 1, "secret": 1}, bson.M{"_id": 2})
	must(f.db.Collection("people").UpdateByID(f.ctx, 1, bson.M{"$set": bson.M{"large": strings.Repeat("x", 9<<20)}}))
	must(f.db.Collection("people").UpdateByID(f.ctx, 2, bson.M{"$set": bson.M{"a": 1}}))
	must(f.db.Collection("people").DeleteOne(f.ctx, bson.M{"_id": 2}))
	f.insert("skipped", bson.M{"_id": 1})

	events, reached := f.readUntilNow(start)
	if want := []string{"people 1", "people 1", "people 2", "delete people"}; !slices.Equal(events, want) {
		t.Fatalf("the events are %q, want %q", events, want)
	}

	rename := bson.D{{Key: "renameCollection", Value: f.db.Name() + ".skipped"}, {Key: "to", Value: f.db.Name() + ".people"}, {Key: "dropTarget", Value: true}}
	f.check(f.db.Client().Database("admin").RunCommand(f.ctx, rename).Err())
	f.check(f.db.Drop(f.ctx))
	f.insert("people", bson.M{"_id": 1})

	events, _ = f.readUntilNow(reached)
	if want := []string{"rewritten people", "rewritten people", "people 1"}; !slices.Equal(events, want) {
		t.Fatalf("the events are %q, want %q", events, want)
	}
}
