//go:build servers

package mongodb

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

// fixture is an empty database, as a source and as a target.
type fixture struct {
	*testing.T
	ctx    context.Context
	db     *mongo.Database
	source db.Source
	target db.Target
}

func newFixture(t *testing.T, selection db.Selection) *fixture {
	t.Parallel()
	server := harness.Mongo(t)
	ctx, cancel := context.WithTimeout(t.Context(), 45*time.Second) // less than the life of a transaction
	t.Cleanup(cancel)

	f := &fixture{T: t, ctx: ctx, db: server.NewDatabase(t)}
	settings := db.Options{URL: server.URL(f.db.Name()), Sync: "test", Selection: selection}
	f.source, f.target = must(NewSource(settings)), must(NewTarget(settings))
	t.Cleanup(func() { f.check(errors.Join(f.source.Close(), f.target.Close())) })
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

func (f *fixture) claim(term uint64) *session {
	f.Helper()
	claimed := must(f.target.Connect(f.ctx, term))
	f.Cleanup(func() { _ = claimed.Close() })
	f.check(claimed.Commit(f.ctx, db.Update{Term: term - 1, IsClaim: true}))
	return claimed.(*session)
}

func (f *fixture) insert(collection string, documents ...any) {
	must(f.db.Collection(collection).InsertMany(f.ctx, documents))
}

func insertOf(id int) []*db.Set {
	document, name := must(bson.Marshal(bson.M{"_id": id})), db.Name{Table: "people"}
	return []*db.Set{{Placement: db.Placement{From: newTable(name), Name: name}, Inserts: []db.Row{must(new(rowMaker).makeRow(document, document))}}}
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
	taken := must(f.source.Snapshot(f.ctx, must(f.source.Tables(f.ctx)), 1))
	table, seen := taken.Tables()[0], map[string]bool{}
	ranges := must(taken.Split(f.ctx, table, 10))
	for _, part := range ranges {
		f.check(taken.Rows(table, part).Each(f.ctx, func(row db.Row) error {
			id := string(spell(nil, idColumn, row[idColumn]))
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
			events = append(events, fmt.Sprint(event.Table.ID, " ", len(must(bson.Raw(event.New[documentColumn]).Elements()))))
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

func TestAClaimEndsTheTransactionOfAFrozenOwner(t *testing.T) {
	f := newFixture(t, db.Selection{})
	f.insert("people", bson.M{"_id": 0})
	stale := f.claim(1)
	f.check(stale.Commit(f.ctx, db.Update{Term: 1, Items: map[string][]byte{"position": []byte("1"), "empty": {}}}))

	var next *session
	f.check(stale.Apply(f.ctx, insertOf(1)))
	err := stale.transact(f.ctx, func(context.Context) error {
		next = f.claim(2)
		return nil
	})
	if !errors.Is(err, checkpoint.ErrFenced) {
		t.Fatalf("the frozen transaction returned %v, want ErrFenced", err)
	}

	late := must(f.target.Connect(f.ctx, 1)).(*session)
	f.check(late.Apply(f.ctx, insertOf(2)))
	for step, err := range map[string]error{
		"a write": late.flush(f.ctx),
		"a drop":  late.Drop(f.ctx, db.Name{Table: "people"}),
		"a claim": must(f.target.Connect(f.ctx, 2)).Commit(f.ctx, db.Update{Term: 1, IsClaim: true}),
	} {
		if !errors.Is(err, checkpoint.ErrFenced) {
			t.Errorf("%s of a late session returned %v, want ErrFenced", step, err)
		}
	}

	term, items, err := next.State(f.ctx)
	count := must(f.db.Collection("people").CountDocuments(f.ctx, bson.M{}))
	if err != nil || term != 2 || string(items["position"]) != "1" || items["empty"] == nil || count != 1 {
		t.Fatalf("the target has term %d, %q and %d documents (%v)", term, items, count, err)
	}
}

func TestCheckReportsAllProblems(t *testing.T) {
	f := newFixture(t, db.Selection{ExcludedColumns: []string{"people._id"}})
	f.check(f.db.CreateCollection(f.ctx, "log", options.CreateCollection().SetCapped(true).SetSizeInBytes(4096)))
	f.check(f.db.CreateCollection(f.ctx, "weather", options.CreateCollection().SetTimeSeriesOptions(options.TimeSeries().SetTimeField("at"))))
	f.check(f.db.CreateCollection(f.ctx, "words", options.CreateCollection().SetCollation(&options.Collation{Locale: "fr"})))
	f.check(f.db.CreateView(f.ctx, "adults", "people", bson.A{}))
	must(f.db.Collection("people").Indexes().CreateOne(f.ctx, mongo.IndexModel{Keys: bson.M{"mail": 1}, Options: options.Index().SetUnique(true)}))

	tables := must(f.source.Tables(f.ctx))
	people := tables[slices.IndexFunc(tables, func(table *db.Table) bool { return table.ID == "people" })]
	placements := []db.Placement{{From: people, Name: db.Name{Table: "people"}}, {From: people, Name: db.Name{Table: "words"}}}
	problems := append(must(f.source.Check(f.ctx, "", tables)), must(f.target.Check(f.ctx, placements))...)

	for want, isWarning := range map[string]bool{
		"log is capped": false, "weather is a time series": false, "_id of people": false, "view adults": true, "uniqueness of index mail_1": true,
		"unique index mail_1 of people": false, "words of the target has another collation": false,
	} {
		if !slices.ContainsFunc(problems, func(problem db.Problem) bool {
			return strings.Contains(problem.What, want) && problem.IsWarning == isWarning && problem.Fix != ""
		}) {
			t.Errorf("%q is missing in %v", want, problems)
		}
	}
}
