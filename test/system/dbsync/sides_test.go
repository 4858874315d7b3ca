//go:build servers

package dbsync

import (
	"context"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/test/harness"
)

//tier:soak
func TestSidesThatAreSwappedOrIdenticalAreRefused(t *testing.T) {
	forSystems(t, func(t *testing.T, source, target string) {
		a, b := newTwoWayDatabase(t, source), newTwoWayDatabase(t, target)
		a.fill("t", 1)
		b.fill("t")
		namedPair(t, "self", a, a.throughProxy(t)).wantWritesRefused("are the same database")

		forth, back := namedPair(t, "forth", a, b, "t"), namedPair(t, "back", b, a, "t")
		back.wantWritesRefused("of the source are empty")
		forth.drain()
		back.wantWritesRefused("are swapped")
		forth.must(namedPair(t, "unnamed", a, b).tryRepair())

		// Other tables may go in the opposite direction, and the same ones on to a third database.
		b.fill("u", 1)
		namedPair(t, "other", b, a, "u").drain()
		namedPair(t, "forth", b, newTwoWayDatabase(t, source)).drain()
		if source != target {
			return
		}

		forth.must(forth.tryEnd(true))
		forth.wantWritesRefused("was finished")
		namedPair(t, "again", a, b, "t").wantWritesRefused("was finished")
		back.drain()
	}, "PostgreSQL to PostgreSQL", "MySQL to MySQL", "MongoDB to MongoDB", "MariaDB to PostgreSQL")
}

func TestSidesAreSwappedIfMostTablesWouldBeEmptied(t *testing.T) {
	t.Parallel()
	a, b := newTwoWayDatabase(t, "PostgreSQL"), newTwoWayDatabase(t, "PostgreSQL")
	for _, table := range []string{"migrations", "t", "u"} {
		a.fill(table)
		b.fill(table, 1)
	}

	a.fill("migrations", 1)
	p := namedPair(t, "shop", a, b)
	p.wantWritesRefused("of the source are empty")

	a.fill("t", 2)
	p.catchUp("u")
}

//tier:soak
func TestSidesOfMongoAreSwappedBeforeAnythingIsPublished(t *testing.T) {
	t.Parallel()
	a, b := newTwoWayDatabase(t, "MongoDB"), newTwoWayDatabase(t, "MongoDB")
	a.fill("t", 1)
	b.fill("t", 2)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()

	forth := namedPair(t, "shop", a, b)
	forth.Overwrite = true
	_ = forth.run(ctx, replica.Job{OnCommit: func(_ int64, position db.Position) {
		if position != "" {
			interrupt()
		}
	}})
	namedPair(t, "shop", b, a).wantWritesRefused("are swapped")
}

//tier:soak
func TestSidesKeepARefusedTableAfterANewStart(t *testing.T) {
	t.Parallel()
	a, b := newTwoWayDatabase(t, "PostgreSQL"), newTwoWayDatabase(t, "PostgreSQL")
	a.fill("u", 1)
	p := namedPair(t, "shop", a, b)
	p.drain()

	a.fill("t", 1)
	b.fill("t", 2)
	p.recopy()
	wantErrorWith(t, p.tryDrain(), "t is not synced", "has rows")
	p.wantInTarget("SELECT id FROM t", "2")
}

//tier:soak
func TestSidesMayBeTwoSchemasOfOneDatabase(t *testing.T) {
	t.Parallel()
	a := newTwoWayDatabase(t, "PostgreSQL")
	a.fill("t", 1)
	forth, back := namedPair(t, "forth", a, a, "public.*"), namedPair(t, "back", a, a, "copy.*")
	forth.Schemas, back.Schemas = map[string]string{"public": "copy"}, map[string]string{"copy": "public"}
	forth.drain()
	forth.recopy()
	forth.drain()
	forth.wantInTarget("SELECT id FROM copy.t", "1")
	back.wantWritesRefused("are swapped")
	forth.must(forth.tryEnd(false))
}

//tier:soak
func TestSidesTellAStandbyFromAPromotedClone(t *testing.T) {
	t.Parallel()
	primary := harness.StartPostgres(t)
	a := twoWayDatabase{url: newPrintedRole(t, primary.URL("postgres"), "source")}
	harness.PostgresExec(t, a.url, "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
	standby := primary.StartStandby(t)
	b := twoWayDatabase{url: withUser(standby.URL("postgres"), "mqb_postgres", "secret")}

	forth, back := namedPair(t, "shop", a, b), namedPair(t, "shop", b, a)
	back.wantWritesRefused("is a replica of the target")

	harness.PostgresExec(t, standby.URL("postgres"), "SELECT pg_promote()")
	target := newTwoWayDatabase(t, "SQLite")
	right, wrong := namedPair(t, "copy", a, target), namedPair(t, "copy", b, target)
	right.drain()
	refusal := wrong.run(t.Context(), replica.Job{Drains: true, OnClaim: func() { t.Error("the clone has claimed the sync") }})
	wantErrorWith(t, wrong.tryRepair(), "can't confirm")
	wantErrorWith(t, refusal, "can't confirm")
	right.must(right.health().Obstacle)

	forth.Overwrite = true
	forth.catchUp("t")
	back.wantWritesRefused("are swapped")
	forth.must(forth.tryEnd(true))
	back.catchUp("t")
}

// wantForeign tries each command with a source that the target doesn't follow, and then adopts that source.
func (p *pair) wantForeign() {
	p.t.Helper()
	p.wantWritesRefused("the target follows")
	wantErrorWith(p.t, p.health().Obstacle, "the target follows")
	wantErrorWith(p.t, p.tryEnd(false), "the target follows", "--target-only")
	wantErrorWith(p.t, p.with(func(s *replica.Sync) error { return s.Recopy(p.t.Context(), []string{"t"}) }), "the target follows")

	p.recopy()
	p.drain()
}

//tier:soak
func TestSidesOfAnotherMongoSetWithTheSameNameAreForeign(t *testing.T) {
	p := newMongoPair(t)
	p.command(`{"insert": "t", "documents": [{"_id": 1}]}`)
	p.drain()

	other := harness.Mongo(t)
	p.check(other.NewDatabase(t).Client().Database(p.source.Name()).Collection("t").InsertOne(t.Context(), bson.M{"_id": 2}))
	p.SourceURL = other.URL(p.source.Name())
	p.wantForeign()
}

//tier:soak
func TestSidesKeepOneOwnerForEachTable(t *testing.T) {
	forSystems(t, func(t *testing.T, source, target string) {
		a, c, b := newTwoWayDatabase(t, source), newTwoWayDatabase(t, source), newTwoWayDatabase(t, target)
		a.fill("t", 1)
		c.fill("u", 2)
		first, second := namedPair(t, "first", a, b), namedPair(t, "second", c, b)
		first.drain()
		second.drain()

		c.fill("t", 2)
		second.Overwrite = true
		wantErrorWith(t, second.tryDrain(), "t is not synced", "another sync, first")
		namedPair(t, "third", c, b, "t").wantWritesRefused("another sync, first")

		second.recopy()
		wantErrorWith(t, second.tryDrain(), "t is not synced", "another sync, first")

		// The table is free while its owner leaves it out.
		first.Selection.ExcludedTables = []string{"t"}
		first.drain()
		second.drain()
		first.Selection.ExcludedTables = nil
		wantErrorWith(t, first.tryDrain(), "another sync, second")
		second.drain()
	}, "PostgreSQL to PostgreSQL", "PostgreSQL to MariaDB", "PostgreSQL to SQLite", "PostgreSQL to ClickHouse", "MongoDB to MongoDB")
}

func TestSidesKeepOneOwnerIfTwoSyncsStartAtOnce(t *testing.T) {
	t.Parallel()
	a, c, b := newTwoWayDatabase(t, "PostgreSQL"), newTwoWayDatabase(t, "PostgreSQL"), newTwoWayDatabase(t, "PostgreSQL")
	a.fill("t", 1)
	c.fill("t", 2)

	// The slow one has passed its checks when the other begins.
	quick, slow := namedPair(t, "quick", a, b), namedPair(t, "slow", c, b)
	wantErrorWith(t, slow.run(t.Context(), replica.Job{Drains: true, OnClaim: quick.drain}), "another sync, quick")
	if tables := slow.status().Tables; len(tables) > 0 {
		t.Errorf("the refused sync still claims %v", tables)
	}

	quick.catchUp("t")
}
