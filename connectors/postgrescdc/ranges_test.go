//go:build servers

package postgrescdc_test

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/internal/splittest"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

func TestPartitionsNeedASnapshot(t *testing.T) {
	for _, consume := range []string{"capture_new", "capture_all"} {
		_, err := route.DecodeRoute("r", `input: {postgres_cdc: {url: "postgres://h/d", publication: p, partitions: 2, consume: `+consume+"}}", builtin.Registry())
		if err == nil || !strings.Contains(err.Error(), "needs consume: snapshot") {
			t.Errorf("%s: %v", consume, err)
		}
	}
}

func TestMaxRateNeedsACopy(t *testing.T) {
	_, err := route.DecodeRoute("r", `input: {postgres_cdc: {url: "postgres://h/d", publication: p, max_rate: 1MB}}`, builtin.Registry())
	if err == nil || !strings.Contains(err.Error(), "limits only a copy") {
		t.Error(err)
	}
}

const inThreeRanges = ", consume: snapshot, partitions: 3"

//tier:soak a_quoted_name|an_extension
func TestRangesHaveEachRowOnce(t *testing.T) {
	const mixedText = `(ARRAY['a', 'B', 'ä''', 'Z\'])[n % 4 + 1] || n % 5`
	for name, sql := range map[string]string{
		"a quoted name": `CREATE TABLE "t""; %s" ("k %d" int PRIMARY KEY, n int); INSERT INTO "t""; %s" SELECT -n, n FROM numbers`,
		"a collation":   `CREATE TABLE t (n int, k text COLLATE "und-x-icu", PRIMARY KEY (k, n)); INSERT INTO t SELECT n, ` + mixedText + ` FROM numbers`,
		"an extension": `CREATE SCHEMA e; CREATE EXTENSION citext SCHEMA e; GRANT USAGE ON SCHEMA e TO PUBLIC;
			CREATE TABLE t (n int, k e.citext, PRIMARY KEY (k, n)); INSERT INTO t SELECT n, ` + mixedText + ` FROM numbers`,
	} {
		t.Run(name, func(t *testing.T) {
			db := newDatabase(t, "CREATE VIEW numbers AS SELECT generate_series(1, 12000) n; "+sql+`;
				CREATE TABLE small (n int PRIMARY KEY); INSERT INTO small VALUES (12001), (12002); ANALYZE`)
			source := db.newSource(t, inThreeRanges)
			partitions := splittest.Split(t, source)

			db.exec(t, "CREATE TABLE later (n int PRIMARY KEY); INSERT INTO later VALUES (12003)")
			splittest.ExpectOnce(t, source, partitions, 12003)
		})
	}
}

func TestRangesKeepTheFilterAndHaveOpenEnds(t *testing.T) {
	db := newDatabaseOn(t, harness.Postgres(t), `CREATE TABLE t (n int PRIMARY KEY) PARTITION BY HASH (n);
		CREATE TABLE t0 PARTITION OF t FOR VALUES WITH (MODULUS 2, REMAINDER 0); CREATE TABLE t1 PARTITION OF t FOR VALUES WITH (MODULUS 2, REMAINDER 1);
		INSERT INTO t SELECT generate_series(2, 11999); INSERT INTO t SELECT generate_series(-20000, -1); ANALYZE;
		CREATE PUBLICATION p FOR TABLE t WHERE (n = 1 OR n > 1) WITH (publish_via_partition_root)`)
	source := db.newSource(t, inThreeRanges)
	partitions := splittest.Split(t, source)

	db.exec(t, "INSERT INTO t VALUES (1), (12000)")
	splittest.ExpectOnce(t, source, partitions, 12000)
}

func TestRangesCreateTheirPublicationAndUseNoWALSender(t *testing.T) {
	db := newDatabaseOn(t, harness.Postgres(t), "CREATE TABLE t (n int PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 12000); ANALYZE")
	db.allowPublishing(t, "t")
	db.exec(t, "ALTER ROLE "+db.role()+" NOREPLICATION")
	source := db.newSource(t, inThreeRanges+", create_publication: true, publication_tables: t")
	if err := source.Check(t.Context()); err != nil {
		t.Fatal(err)
	}

	splittest.ExpectOnce(t, source, splittest.Split(t, source), 12000)
}

func TestRangesRefuseWhatNoLongerFits(t *testing.T) {
	db := newDatabase(t, `CREATE TABLE t (k text COLLATE "C" PRIMARY KEY, n int); INSERT INTO t SELECT n, n FROM generate_series(1, 12000) n; ANALYZE`)
	source := db.newSource(t, inThreeRanges)
	partitions := splittest.Split(t, source)
	splittest.ExpectOwnPositions(t, source, db.newSource(t, ", consume: snapshot"), partitions)

	for _, change := range []struct{ sql, words string }{
		{`ALTER TABLE t ALTER k TYPE text COLLATE "und-x-icu"`, "was changed after it was split"},
		{"ALTER TABLE t ALTER k TYPE int USING k::int", "was changed after it was split"},
		{"ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (n)", "was changed after it was split"},
		{"ALTER TABLE t RENAME TO u", "renamed or removed"},
	} {
		db.exec(t, change.sql)
		splittest.ExpectRefusal(t, source, partitions, change.words)
	}
}

func TestRangesNoticeACollationThatChangesWhileTheyWait(t *testing.T) {
	db := newDatabase(t, `CREATE TABLE t (k text COLLATE "C" PRIMARY KEY, n int); INSERT INTO t SELECT n, n FROM generate_series(1, 12000) n; ANALYZE`)
	source := db.newSource(t, inThreeRanges)
	partitions := splittest.Split(t, source)

	altering := harness.PostgresConnect(t, db.url)
	if _, err := altering.Exec(t.Context(), `BEGIN; ALTER TABLE t ALTER k TYPE text COLLATE "und-x-icu"`); err != nil {
		t.Fatal(err)
	}

	var reading sync.WaitGroup
	defer reading.Wait()
	defer altering.Close(t.Context())
	reading.Go(func() { splittest.ExpectRefusal(t, source, partitions[:1], "was changed after it was split") })

	harness.Eventually(t, 10*time.Second, func() error {
		if !harness.PostgresValue[bool](t, db.url, "SELECT EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'relation')") {
			return errors.New("the range doesn't wait for the table")
		}

		return nil
	})

	if _, err := altering.Exec(t.Context(), "COMMIT"); err != nil {
		t.Fatal(err)
	}
}
