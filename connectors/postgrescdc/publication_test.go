//go:build servers

package postgrescdc_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/test/harness"
)

//tier:soak generated.*
func TestCreatedPublicationNeverMakesUpdatesFail(t *testing.T) {
	t.Parallel()
	const keyed, generated = "CREATE TABLE t (id int PRIMARY KEY);", "CREATE TABLE t (id int PRIMARY KEY, twice int GENERATED ALWAYS AS (id * 2) STORED);"
	for name, test := range map[string]struct {
		version int
		sql     string
		refusal string
		later   string // runs after the route
	}{
		"a deferrable key": {sql: "CREATE TABLE t (id int PRIMARY KEY DEFERRABLE)", refusal: "no replica identity in t,"},
		"a dropped index": {
			sql: "CREATE TABLE t (id int NOT NULL); CREATE UNIQUE INDEX i ON t (id); ALTER TABLE t REPLICA IDENTITY USING INDEX i; DROP INDEX i", refusal: "no replica identity in t,",
		},
		"a grandchild": {sql: keyed + "CREATE TABLE child (PRIMARY KEY (id)) INHERITS (t); CREATE TABLE grandchild () INHERITS (child)", refusal: "no replica identity in grandchild,"},
		"a partition": {
			sql: "CREATE TABLE t (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE leaf PARTITION OF t DEFAULT; ALTER TABLE leaf REPLICA IDENTITY NOTHING", refusal: "no replica identity in leaf,",
		},
		"a later partition": {
			sql: "CREATE TABLE t (id int) PARTITION BY LIST (id); ALTER TABLE t REPLICA IDENTITY FULL", refusal: "new partitions of t", later: "CREATE TABLE leaf PARTITION OF t DEFAULT;",
		},
		"a later partition with a key": {sql: "CREATE TABLE t (id int PRIMARY KEY) PARTITION BY LIST (id)", later: "CREATE TABLE leaf PARTITION OF t DEFAULT;"},
		"generated in the identity":    {version: 18, sql: generated + "ALTER TABLE t REPLICA IDENTITY FULL", refusal: "generated column"},
		"generated in the key":         {version: 18, sql: "CREATE TABLE t (id int, twice int GENERATED ALWAYS AS (id * 2) STORED PRIMARY KEY)", refusal: "generated column"},
		"generated outside the key":    {version: 18, sql: generated},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := newDatabaseOn(t, harness.PostgresVersion(t, test.version), test.sql)
			db.allowPublishing(t, harness.PostgresValue[[]string](t, db.url, "SELECT array_agg(tablename::text) FROM pg_tables WHERE schemaname = 'public'")...)
			_, err := (&repeatedRoute{db: db, keys: ", create_publication: true, publication_tables: t"}).run(t)
			if (err == nil) != (test.refusal == "") || err != nil && !strings.Contains(err.Error(), test.refusal) {
				t.Errorf("got %v, want %q", err, test.refusal)
			}

			db.exec(t, test.later+"INSERT INTO t (id) VALUES (1); UPDATE t SET id = 2; DELETE FROM t")
		})
	}
}

func TestWarningsSayWhatThePublicationLeavesOut(t *testing.T) {
	t.Parallel()
	db := newDatabaseOn(t, harness.Postgres(t), watchedTables+"CREATE TABLE leaf PARTITION OF days DEFAULT")
	for publish, want := range map[string]string{
		"FOR TABLE t, days": "",
		"":                  "has no tables",
		"FOR ALL TABLES":    "unlogged tables are not read: public.scratch",
		"FOR TABLE t WITH (publish = 'insert, update')":    "leaves out deletes, truncates",
		"FOR TABLE days WITH (publish_via_partition_root)": "TRUNCATE of a single partition",
		"; DROP PUBLICATION p":                             "all future tables",
	} {
		db.exec(t, "DROP PUBLICATION IF EXISTS p; CREATE PUBLICATION p "+publish)
		warnings, err := db.newSource(t, ", create_publication: true").(connectors.Warner).Warnings(t.Context())
		if said := strings.Join(warnings, "\n"); err != nil || !strings.Contains(said, want) || (said == "") != (want == "") {
			t.Errorf("%s: %q, %v", publish, said, err)
		}
	}
}

//tier:soak
func TestOldServerIsToldTheLowestVersion(t *testing.T) {
	t.Parallel()
	url := harness.PostgresVersion(t, 12).NewDatabase(t)
	db := &database{readerURL: harness.PostgresRole(t, url, harness.PostgresChangeReader), slot: "s"}
	err := db.newSource(t, "").Check(t.Context())
	if connectors.Classify(err) != connectors.ClassPermanent || !strings.Contains(err.Error(), "has version 12, and postgres_cdc needs PostgreSQL 13 or later") {
		t.Error(err)
	}
}
