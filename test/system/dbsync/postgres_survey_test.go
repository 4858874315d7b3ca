//go:build servers

package dbsync

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/test/harness"
)

// drainKeeping checks a query in the target after each commit, and fails if there is none.
func (p *pair) drainKeeping(query, want string) {
	p.t.Helper()
	var commits atomic.Int64
	err := p.run(p.t.Context(), replica.Job{Drains: true, OnCommit: func(int64, db.Position) {
		commits.Add(1)
		p.wantInTarget(query, want)
	}})
	if err != nil || commits.Load() == 0 {
		p.t.Fatalf("the run ended with %v, after %d commits", err, commits.Load())
	}
}

func TestPostgresMigrationIsOneCommitWithTheRowsOfOtherTables(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, "CREATE TABLE t (id int PRIMARY KEY, price int, next int); INSERT INTO t VALUES (1, 5, 500); CREATE TABLE unit (per int PRIMARY KEY); INSERT INTO unit VALUES (1)")
	p.drain()

	for _, migration := range []string{
		"ALTER TABLE t RENAME price TO former; ALTER TABLE t RENAME next TO price; UPDATE unit SET per = 100",
		"ALTER TABLE t DROP price; ALTER TABLE t ADD price int DEFAULT 50; UPDATE unit SET per = 10",
		"ALTER TABLE t ALTER price TYPE smallint USING 10; UPDATE unit SET per = 2",
	} {
		p.inSource(migration)
		p.drainKeeping("SELECT price / per FROM t, unit", "5")
	}

	p.wantInTarget("SELECT price FROM t", "10")
}

//tier:soak
func TestPostgresRemovedPartitionIsDeletedWithoutACopy(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, `CREATE TABLE t (at timestamptz, shop text, PRIMARY KEY (at, shop)) PARTITION BY RANGE (at); CREATE TABLE archive (LIKE t INCLUDING ALL);
		CREATE TABLE old PARTITION OF t FOR VALUES FROM (MINVALUE) TO ('2020-01-01'); CREATE TABLE rest PARTITION OF t DEFAULT;
		CREATE TABLE recent PARTITION OF t FOR VALUES FROM ('2020-01-01') TO ('2021-01-01') PARTITION BY LIST (shop);
		CREATE TABLE odd PARTITION OF recent FOR VALUES IN ('a'', ''b', ''); CREATE TABLE plain PARTITION OF recent FOR VALUES IN ('a');
		INSERT INTO t SELECT at, shop FROM unnest('{2019-12-31,2020-01-01,2021-01-01}'::timestamptz[]) at, unnest(ARRAY['a', 'a'', ''b', '']) shop`)
	p.drain()

	p.inSource("INSERT INTO archive TABLE old; DROP TABLE old", "INSERT INTO archive TABLE odd; ALTER TABLE recent DETACH PARTITION odd",
		"CREATE TABLE next PARTITION OF t FOR VALUES FROM ('2022-01-01') TO (MAXVALUE); UPDATE t SET at = '2022-01-01' WHERE at = '2021-01-01'")
	p.drainKeeping("SELECT count(*) FROM (TABLE t UNION ALL TABLE archive) both_tables", "9")
	p.catchUp("t", "archive", "odd")
	p.wantCopiesAgain(0)

	// The default partition takes over the values.
	p.inSource("DROP TABLE next", "INSERT INTO t VALUES ('2023-01-01', 'a')")
	p.catchUp("t")

	// The rows of a savepoint have a later id than the transaction that attaches them.
	p.inSource("BEGIN; CREATE TABLE late (LIKE t); SAVEPOINT s; INSERT INTO late VALUES ('2030-01-01', 'a'); RELEASE s; ALTER TABLE t ATTACH PARTITION late FOR VALUES FROM ('2030-01-01') TO (MAXVALUE); COMMIT")
	p.catchUp("t")
}

//tier:soak
func TestPostgresLongBacklogIsCommittedInPartsDespiteANewColumn(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, "CREATE TABLE t (id serial PRIMARY KEY, filler text)")
	p.drain()
	for range 6 {
		p.inSource("INSERT INTO t (filler) SELECT repeat('x', 1000000) FROM generate_series(1, 10)")
	}

	p.inSource("ALTER TABLE t ADD c int DEFAULT 7", "UPDATE t SET c = 8 WHERE id = 1")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	_ = p.run(ctx, replica.Job{Drains: true, OnCommit: func(rows int64, _ db.Position) {
		if rows > 0 {
			cancel()
		}
	}})
	if rows := harness.PostgresValue[int](t, p.TargetURL, "SELECT count(*) FROM t WHERE c = 7"); rows == 0 || rows > 50 {
		t.Errorf("the first commit has %d of 60 rows", rows)
	}

	// The next run begins with changes that are older than the version in the target.
	p.catchUp("SELECT id, length(filler), c FROM t")
	p.wantCopiesAgain(0)
}

//tier:soak
func TestPostgresAttachedRowsArriveDespiteAWriterWithAnOlderID(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, "CREATE TABLE t (id int PRIMARY KEY) PARTITION BY RANGE (id)")
	p.drain()

	var sessions [2]*pgx.Conn
	for i, statement := range []string{
		"BEGIN; CREATE TABLE late (LIKE t)",
		"BEGIN; SELECT txid_current()",
		"SAVEPOINT s; INSERT INTO late VALUES (1); RELEASE s; ALTER TABLE t ATTACH PARTITION late FOR VALUES FROM (0) TO (9); COMMIT",
		"INSERT INTO t VALUES (2); COMMIT",
	} {
		if sessions[i%2] == nil {
			sessions[i%2] = harness.PostgresConnect(t, p.SourceURL)
		}

		if _, err := sessions[i%2].Exec(t.Context(), statement); err != nil {
			t.Fatal(err)
		}
	}

	p.catchUp("t")
}

// The source refuses the updates of such a table until the sync has noticed it.
func TestPostgresLostKeyIsNoticedDuringABacklog(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, "CREATE TABLE t (id int PRIMARY KEY)")
	p.drain()

	status := p.status()
	err := p.with(func(s *replica.Sync) error {
		unread, err := s.Source.Follow(t.Context(), status.Slot, status.Position)
		if err != nil {
			return err
		}
		defer unread.Close()

		first, err := unread.(db.Stamper).Stamp(t.Context())
		p.inSource("ALTER TABLE t DROP CONSTRAINT t_pkey")
		harness.Eventually(t, patience, func() error {
			if stamp, err := unread.(db.Stamper).Stamp(t.Context()); err != nil || stamp != first {
				return err
			}

			return errors.New("the stamp has not changed")
		})

		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
