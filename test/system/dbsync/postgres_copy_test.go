//go:build servers

package dbsync

import (
	"bytes"
	"context"
	"errors"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/relay"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/test/harness"
)

// movingRows has room in its first and its last page, so that updates move rows in both directions.
const movingRows = `CREATE TYPE mood AS ENUM ('good'); CREATE TABLE t (id int PRIMARY KEY, a text NOT NULL, b text, m mood, large text);
	INSERT INTO t SELECT n, 'a' || n, 'b' || n, 'good', CASE WHEN n % 100 = 0 THEN n || ` + largeValue + ` END FROM generate_series(1, 2000) n;
	DELETE FROM t WHERE id < 90`

//tier:soak NULL_is_allowed|a_column_goes|names_swap
func TestPostgresCopyEndsEqualWhateverHappensBetweenItsRanges(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		sql         string
		startsAgain bool
	}{
		"rows move":       {"UPDATE t SET a = a || repeat('x', 500) WHERE id % 100 = 0 AND id > 1500; UPDATE t SET b = repeat('y', 1500) WHERE id BETWEEN 300 AND 320", false},
		"keys change":     {"UPDATE t SET id = -id WHERE id IN (100, 1900); UPDATE t SET id = 2000 + id WHERE id < 0", false},
		"names swap":      {"ALTER TABLE t RENAME a TO c; ALTER TABLE t RENAME b TO a; ALTER TABLE t RENAME c TO b; ALTER TABLE t ADD c int DEFAULT 7", false},
		"it is rewritten": {"VACUUM FULL t", true},
		"a column goes":   {"ALTER TABLE t DROP b; ALTER TABLE t ADD b text", true},
		"NULL is allowed": {"ALTER TABLE t ALTER a DROP NOT NULL; UPDATE t SET a = NULL WHERE id > 1500", true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPostgresPair(t, movingRows)
			p.inSource("VACUUM ANALYZE t")
			p.RangeRows, p.Connections = 600, 1

			migrate := sync.OnceFunc(func() { p.inSource(c.sql) })
			err := p.run(t.Context(), replica.Job{Drains: true, OnCommit: func(rows int64, position db.Position) {
				if rows > 0 && position == "" {
					migrate()
				}
			}})
			if err != nil {
				t.Fatal(err)
			}

			if err := p.comparePostgres("t"); err != nil {
				t.Error(err)
			}

			if got := strings.Contains(p.log.String(), "starts again"); got != c.startsAgain {
				t.Errorf("the copy started again: %v", got)
			}
		})
	}
}

func TestPostgresCopyNoticesARewriteWhileItIsStopped(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, movingRows+"; CREATE INDEX backwards ON t (id DESC); ANALYZE")
	p.RangeRows, p.Connections = 600, 1
	p.interruptCopy(1)
	p.inSource("CLUSTER t USING backwards")
	p.catchUp("t")
}

// All of these types are copied in binary.
func TestPostgresCopyKeepsTrailingSpaces(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, `CREATE TABLE t (id char(9) PRIMARY KEY, a text, b char(30), c bpchar, d char(30)[], f int, g char, h varchar(30));
		INSERT INTO t SELECT n, v, v, v, ARRAY[v], 32, left(v, 1), v FROM generate_series(0, 999) n,
			LATERAL (SELECT repeat(' ', n % 3) || (ARRAY['', 'a', 'ä†', E'a\t', U&'\00A0', 'a        b', NULL])[1 + n % 7] || repeat(' ', n % 19)) s(v)`)
	p.catchUp("t")
}

// readOnlyTable counts the rows in a range of the source's only table. It calls a function in place of a slow target.
func (p *pair) readOnlyTable(part db.Range, bytesPerSecond int64, atFirstRow func()) (count int, err error) {
	ctx := relay.WithThrottle(p.t.Context(), relay.NewThrottle(bytesPerSecond))
	err = p.with(func(s *replica.Sync) error {
		tables, err := s.Source.Tables(ctx)
		if err != nil {
			return err
		}

		snapshot, err := s.Source.Snapshot(ctx, tables)
		if err != nil {
			return err
		}
		defer snapshot.Close()

		return snapshot.Rows(snapshot.Tables()[0], part).Each(ctx, func(db.Row) error {
			if count++; count == 1 {
				atFirstRow()
			}

			return nil
		})
	})

	return count, err
}

const (
	wideRows      = "CREATE TABLE t AS SELECT md5(n::text)::uuid id, repeat('x', 1000) pad FROM generate_series(1, 20000) n; "
	otherSessions = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND backend_type = 'client backend' AND pid <> pg_backend_pid()"
)

func TestPostgresCopyHoldsNothingWhileTheTargetWaitsAndReadsEachPageOnce(t *testing.T) {
	t.Parallel()
	for _, key := range []string{"ALTER TABLE t ADD PRIMARY KEY (id)", ""} {
		p := newPostgresPair(t, wideRows+"ALTER TABLE t SET (autovacuum_enabled = false); "+key)
		readPages := func() int {
			p.awaitInSource(otherSessions, 0)
			return harness.PostgresValue[int](t, p.SourceURL, "SELECT heap_blks_read + heap_blks_hit FROM pg_statio_user_tables")
		}

		before := readPages()
		count, err := p.readOnlyTable("", 0, func() {
			p.awaitInSource(otherSessions+" AND (state <> 'idle' OR state_change > now() - interval '500 ms')", 0)
			p.inSource("ALTER TABLE t ADD note text")
		})
		if err != nil || count != 20000 {
			t.Errorf("%q: got %d rows and %v", key, count, err)
		}

		// Version 13 counts a hit for each possible row of a page.
		limit := harness.PostgresValue[int](t, p.SourceURL, "SELECT pg_relation_size('t') / 8192 * CASE WHEN version() ~ '^PostgreSQL 13' THEN 400 ELSE 2 END")
		if pages := readPages() - before; pages >= limit {
			t.Errorf("%q: %d pages were read, want fewer than %d", key, pages, limit)
		}
	}
}

func TestPostgresCopyWithoutAKeyGivesUpItsSnapshotOnlyIfItMust(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, wideRows)
	migrate := func() { p.inSource("ALTER TABLE t RENAME pad TO filler; INSERT INTO t SELECT * FROM t LIMIT 1") }
	count, err := p.readOnlyTable("", 8<<20, migrate)
	if err != nil && strings.Contains(err.Error(), "waited for its end") { // it must if the server stalls during the cancel request
		p = newPostgresPair(t, wideRows)
		count, err = p.readOnlyTable("", 8<<20, migrate)
	}

	if err != nil || count != 20000 {
		t.Errorf("got %d rows and %v", count, err)
	}

	for _, sql := range []string{"CREATE INDEX CONCURRENTLY ON t (id)", "TRUNCATE t"} {
		if _, err := p.readOnlyTable("", 100<<10, func() { p.inSource(sql) }); !errors.Is(err, db.ErrInterrupted) {
			t.Errorf("%s: got %v", sql, err)
		}
	}
}

// A copy gives way by itself, so it can't while it is frozen. To the server, the stalled proxy looks the same.
func TestPostgresFrozenCopyBlocksAMigrationUntilItWakes(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, "CREATE TABLE t (id int PRIMARY KEY)")
	migration := harness.PostgresConnect(t, p.SourceURL)

	source, err := url.Parse(p.SourceURL)
	p.must(err)
	proxy := harness.NewProxy(t, source.Host)
	source.Host = proxy.Addr
	p.SourceURL = source.String()

	isLocked, release := proxy.Hold(func(request []byte) bool { return bytes.Contains(request, []byte("ROLLBACK TO unlocked")) })
	copied := make(chan error, 1)
	go func() {
		_, err := p.readOnlyTable("", 0, func() {})
		copied <- err
	}()

	select {
	case <-isLocked:
	case err := <-copied:
		t.Fatalf("the copy has ended without a lock: %v", err)
	}

	proxy.Still(harness.Requests, harness.Replies)

	const lockNotAvailable = "55P03"
	if _, err := migration.Exec(t.Context(), "SET LOCAL lock_timeout = '800ms'; ALTER TABLE t ADD v int"); postgres.Code(err) != lockNotAvailable {
		t.Errorf("the migration has not waited for the frozen copy: %v", err)
	}

	proxy.Heal()
	release()
	p.must(<-copied)
	p.inSource("ALTER TABLE t ADD w int")
}

func TestPostgresCopyReadsTheKeyRangesOfEarlierReleases(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, movingRows)
	if count, err := p.readOnlyTable(`("id") >= ('100'::integer) AND ("id") < ('350'::integer)`, 0, func() {}); err != nil || count != 250 {
		t.Errorf("got %d rows and %v", count, err)
	}
}

// A copy that kept a while it waited for b would be in a deadlock with this migration, whose server looks for one at once.
func TestPostgresCopyNeverMakesAMigrationTheVictimOfADeadlock(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, "CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY)")
	migration := harness.PostgresConnect(t, p.SourceURL)
	err := p.with(func(s *replica.Sync) error {
		tables, err := s.Source.Tables(t.Context())
		if err != nil {
			return err
		}

		if _, err := migration.Exec(t.Context(), "SET deadlock_timeout = 1; BEGIN; LOCK b"); err != nil {
			return err
		}

		taken := make(chan error, 1)
		go func() {
			snapshot, err := s.Source.Snapshot(t.Context(), tables)
			if taken <- err; err == nil {
				_ = snapshot.Close()
			}
		}()

		_, err = migration.Exec(t.Context(), "DO 'BEGIN FOR i IN 1..100 LOOP BEGIN PERFORM pg_sleep(0.02); LOCK a; RAISE no_data_found; EXCEPTION WHEN no_data_found THEN END; END LOOP; END'; COMMIT")
		return errors.Join(err, <-taken)
	})
	if err != nil {
		t.Error(err)
	}
}

// The trigger makes the first ALTER PUBLICATION outlast a cancel request, as on an overloaded server.
func TestPostgresSyncStartsAfterItDisconnectedForAMigration(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, `CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1); CREATE SEQUENCE calls;
		CREATE FUNCTION stall() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN
			IF current_query() LIKE '%ADD TABLE%' AND nextval('public.calls') = 1 THEN PERFORM pg_sleep(600); END IF;
			EXCEPTION WHEN query_canceled THEN PERFORM pg_sleep(600); END $$;
		CREATE EVENT TRIGGER stall ON ddl_command_end WHEN TAG IN ('ALTER PUBLICATION') EXECUTE FUNCTION stall()`)

	captured := make(chan error, 1)
	go func() {
		captured <- p.with(func(s *replica.Sync) error {
			tables, err := s.Source.Tables(t.Context())
			if err != nil {
				return err
			}

			return s.Source.Capture(t.Context(), "mqb_stalled", tables)
		})
	}()

	p.awaitInSource("SELECT count(*) FROM calls WHERE is_called", 1)
	p.inSource("ALTER TABLE t ADD v int")
	p.must(<-captured)

	if published := harness.PostgresValue[int](t, p.SourceURL, "SELECT count(*) FROM pg_publication_rel"); published != 1 {
		t.Errorf("%d tables are published", published)
	}
}

func TestPostgresCopyMissesNoRowWhoseUpdateIsNotLogged(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, movingRows+"; ALTER TABLE t REPLICA IDENTITY NOTHING; ANALYZE")
	p.RangeRows, p.Connections = 600, 1
	p.interruptCopy(1)
	p.inSource("UPDATE t SET b = repeat('y', 1500)")
	p.catchUp("SELECT id FROM t")
}

// busySource runs a transaction before each lookup.
type busySource struct {
	db.Source
	db.Surveyor
	write func()
}

func (b busySource) Lookup(ctx context.Context, table *db.Table, keys []db.Row, each func(db.Row) error) error {
	b.write()
	return b.Source.Lookup(ctx, table, keys, each)
}

//tier:soak
func TestPostgresCopyEndsWhileKeysKeepChanging(t *testing.T) {
	t.Parallel()
	p, changes := newPostgresPair(t, movingRows), 0
	changeKey := func() {
		changes++
		p.inSource("UPDATE t SET id = -id WHERE id = (SELECT max(id) FROM t WHERE id > 0 AND large IS NOT NULL)")
	}

	p.interruptCopy(1)
	changeKey()
	err := p.with(func(s *replica.Sync) error {
		s.Source = busySource{s.Source, s.Source.(db.Surveyor), changeKey}
		return s.Run(t.Context(), replica.Job{Drains: true})
	})
	if err != nil || changes < 2 || changes > 10 {
		t.Errorf("got %v after %d changes", err, changes)
	}

	p.catchUp("t")
}

func TestPostgresCopyAppearsOnlyAfterTheRowsThatItHasFetched(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, movingRows)
	p.interruptCopy(1)
	p.inSource("UPDATE t SET id = -id WHERE id = 100")

	// The transaction is too large for one chunk, so the sync could commit before it.
	write := sync.OnceFunc(func() {
		p.inSource("UPDATE t SET b = '' WHERE id = 101", "UPDATE t SET a = 'later', b = repeat('y', 10000)")
	})

	var checks atomic.Int64
	err := p.with(func(s *replica.Sync) error {
		s.Source = busySource{s.Source, s.Source.(db.Surveyor), write}
		return s.Run(t.Context(), replica.Job{Drains: true, OnCommit: func(int64, db.Position) {
			if harness.PostgresValue[bool](t, p.TargetURL, "SELECT to_regclass('t') IS NOT NULL") {
				checks.Add(1)
				p.wantInTarget("SELECT count(DISTINCT a) FROM t", "1")
			}
		}})
	})
	if err != nil || checks.Load() == 0 {
		t.Fatalf("the run ended with %v, after %d commits that showed the table", err, checks.Load())
	}

	p.wantInTarget("SELECT DISTINCT a FROM t", "later")
}

//tier:soak
func TestPostgresNewTableLetsItsMigrationEnd(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, "CREATE TABLE old (id int PRIMARY KEY)")
	p.drain()
	p.inSource("CREATE TABLE t (id int PRIMARY KEY)")
	migration := harness.PostgresConnect(t, p.SourceURL)
	if _, err := migration.Exec(t.Context(), "SET deadlock_timeout = 1; BEGIN; CREATE INDEX ON t (id)"); err != nil {
		t.Fatal(err)
	}

	p.follow()
	p.awaitInSource(otherSessions+" AND wait_event = 'relation'", 1)
	if _, err := migration.Exec(t.Context(), "INSERT INTO t VALUES (1); COMMIT"); err != nil {
		t.Fatal(err)
	}

	p.awaitEqual("t")
}
