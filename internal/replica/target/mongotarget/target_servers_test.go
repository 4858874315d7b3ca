//go:build servers

package mongotarget

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/internal/replica/source/mongosource"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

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
	f.source, f.target = must(mongosource.NewSource(settings)), must(New(settings))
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
	return []*db.Set{{Placement: db.Placement{From: mongodb.NewTable(name), Name: name}, Inserts: []db.Row{must(new(mongodb.RowMaker).MakeRow(document, document))}}}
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
