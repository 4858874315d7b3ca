//go:build servers

package dbsync

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/check"
	"github.com/mqbridge/mqb/test/harness"
)

// wantProblems checks that there is exactly one problem or warning for each text.
func wantProblems(t *testing.T, problems []db.Problem, texts ...string) {
	t.Helper()
	if wantText(t, fmt.Sprint(problems), texts...); len(problems) != len(texts) {
		t.Fatalf("got %+v, want %q", problems, texts)
	}
}

func (p *pair) wantCheckToFind(texts ...string) (problems []db.Problem) {
	p.t.Helper()
	err := p.with(func(s *replica.Sync) (err error) {
		problems, err = s.Check(p.t.Context())
		return err
	})
	if err != nil {
		p.t.Fatal(err)
	}

	wantProblems(p.t, problems, texts...)
	return problems
}

func (p *pair) wantRunToStopFor(texts ...string) []db.Problem {
	p.t.Helper()
	err := p.tryDrain()
	stop, ok := errors.AsType[*check.ProblemsError](err)
	if !ok {
		p.t.Fatalf("the run ended with %v, want %q", err, texts)
	}

	wantProblems(p.t, stop.Problems, texts...)
	return stop.Problems
}

//tier:soak
func TestPostgresRunFindsWhatWasDoneToItsTables(t *testing.T) {
	t.Parallel()
	const split = "CREATE TABLE split (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE leaf PARTITION OF split DEFAULT;"
	p, admin := newRolePair(t, split+"CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE kept (id int PRIMARY KEY, n int)")
	p.inTarget(split)
	p.drain()

	p.inTarget(`CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
		CREATE TRIGGER skip BEFORE INSERT ON leaf FOR EACH ROW EXECUTE FUNCTION skip(); ALTER TABLE leaf SET UNLOGGED;
		CREATE RULE keep AS ON DELETE TO t DO INSTEAD NOTHING; ALTER TABLE t ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
		CREATE TRIGGER wanted AFTER INSERT ON kept EXECUTE FUNCTION skip(); CREATE TRIGGER mirror AFTER INSERT ON kept EXECUTE FUNCTION skip();
		ALTER TABLE kept ENABLE ALWAYS TRIGGER wanted, ENABLE REPLICA TRIGGER mirror; CREATE TABLE heir () INHERITS (kept);
		CREATE TABLE outside (id int PRIMARY KEY); ALTER TABLE kept ADD FOREIGN KEY (id) REFERENCES outside ON DELETE CASCADE, ADD FOREIGN KEY (id) REFERENCES t ON DELETE CASCADE`)
	p.inSource("INSERT INTO split VALUES (1); INSERT INTO t VALUES (1)")
	for _, problem := range p.wantRunToStopFor("trigger skip of public.leaf", "rule keep", "row-level security") {
		admin.inTarget(problem.Fix)
	}

	p.catchUp("split", "t")
	warnings := []string{"trigger wanted", "rows of heir", "when outside changes", "public.leaf of the target is unlogged"}
	wantText(t, p.log.String(), warnings...)
	p.wantCheckToFind(warnings...)

	admin.inTarget("ALTER TABLE kept DROP n, ADD n int GENERATED ALWAYS AS (id) STORED")
	admin.wantCheckToFind(append(warnings, "trigger mirror", "column n of public.kept")...) // only a superuser writes as a replica
}

func TestPostgresCheckNamesTheGrantThatItLacks(t *testing.T) {
	t.Parallel()
	p, admin := newRolePair(t, "CREATE TABLE t (id int PRIMARY KEY)")
	admin.drain()
	for _, problem := range p.wantCheckToFind("may not write public.__mqb_sync", "may not write public.t", "may not alter public.t") {
		admin.inTarget(problem.Fix)
	}

	for _, right := range []string{"EXECUTE ON FUNCTION pg_control_system", "SELECT ON pg_replication_slots"} {
		admin.inSource("REVOKE " + right + " FROM PUBLIC")
		err := p.with(func(s *replica.Sync) error {
			_, err := s.Check(t.Context())
			return err
		})
		wantErrorWith(t, err, "run GRANT "+right+` TO "mqb_`)
		admin.inSource("GRANT " + right + " TO PUBLIC")
	}

	p.wantCheckToFind()
	p.Config = admin.Config // which owns the publications
}

//tier:soak
func TestSQLTargetRunFindsWhatWasDoneToItsTables(t *testing.T) {
	intoSQLTargets(t, allSQLTargets, func(t *testing.T, p *sqlTargetPair) {
		p.change("CREATE TABLE t (id int PRIMARY KEY, n int)")
		harness.MariaDBExec(t, p.owner, `DROP TABLE t; CREATE TABLE outside (id int PRIMARY KEY);
			CREATE TABLE t (id int, n int AS (1), FOREIGN KEY (id) REFERENCES outside (id) ON DELETE CASCADE);
			CREATE TRIGGER noise AFTER INSERT ON t FOR EACH ROW BEGIN DELETE FROM outside; END`)
		p.wantRunToStopFor("no longer has the key")

		if !p.isSQLite {
			wantText(t, p.log.String(), "were not checked", "GRANT TRIGGER ON")
			_, grant, _ := strings.Cut(p.log.String(), "GRANT TRIGGER")
			grant, _, _ = strings.Cut(grant, ";")
			harness.MariaDBExec(t, p.owner, "GRANT TRIGGER"+grant)
		}

		p.wantCheckToFind("no longer has the key", "noise", "column n of table t is generated", "outside changes")
	})
}

//tier:soak
func TestClickHouseRunFindsWhatWasDoneToItsTables(t *testing.T) {
	p := postgresToClickHouse(t, "CREATE TABLE t (id int PRIMARY KEY, at timestamptz NOT NULL, note text); INSERT INTO t VALUES (1, now()), (2, now())")
	p.drain()

	alter := "ALTER TABLE " + p.database + ".t "
	p.server.Query(t, alter+"MODIFY TTL toDateTime(at) + INTERVAL 5 YEAR")
	p.change("DELETE FROM t WHERE id = 2")
	p.server.Query(t, p.wantRunToStopFor("TTL of table t depends on at")[0].Fix)
	p.drain()
	p.wantRows("t", "id", "1")

	p.server.Query(t, alter+"MODIFY TTL toDateTime(at) + INTERVAL 5 YEAR RECOMPRESS CODEC(ZSTD)")
	p.server.Query(t, alter+"MODIFY COLUMN note Nullable(String) TTL toDateTime(at) + INTERVAL 5 YEAR")
	p.server.Query(t, p.wantCheckToFind("erases the values of column note", "GRANT SELECT ON system.row_policies")[0].Fix)

	p.server.Query(t, "CREATE OR REPLACE TABLE "+p.database+`.t (id Int32, at DateTime64(6, 'UTC'), note Nullable(String), day Date, __mqb_version UInt64, __mqb_deleted UInt8)
		ENGINE = ReplacingMergeTree(__mqb_version, __mqb_deleted) PARTITION BY toYYYYMM(day) ORDER BY (id, at) TTL toDateTime(at) + INTERVAL 5 YEAR`)
	p.wantRunToStopFor("no longer has the key")
	wantText(t, p.log.String(), "partitioned by day", "deletes rows that the source still has")

	p.server.Query(t, alter+"REMOVE TTL")
	p.recopy("t")
	p.drain()
	p.wantRows("t", "id", "1")
}

//tier:soak
func TestMongoRunFindsWhatWasDoneToItsCollections(t *testing.T) {
	p := newMongoPair(t)
	p.command(`{"create": "a"}`, `{"create": "b"}`)
	p.drain()

	p.check(nil, errors.Join(p.target.Collection("a").Drop(t.Context()), p.target.Collection("b").Drop(t.Context())))
	p.check(nil, p.target.CreateCollection(t.Context(), "a", options.CreateCollection().SetCapped(true).SetSizeInBytes(4096)))
	p.check(nil, p.target.CreateCollection(t.Context(), "b", options.CreateCollection().SetCollation(&options.Collation{Locale: "fr"}).
		SetClusteredIndex(bson.M{"key": bson.M{"_id": 1}, "unique": true}).SetExpireAfterSeconds(60)))
	p.check(p.target.Collection("b").Indexes().CreateOne(t.Context(), mongo.IndexModel{Keys: bson.M{"at": 1}, Options: options.Index().SetExpireAfterSeconds(60)}))

	p.wantRunToStopFor("capped")
	wantText(t, p.log.String(), "another collation", "deletes its old documents", "at_1 of b deletes documents")
}
