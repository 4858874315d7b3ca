//go:build servers

package dbsync

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/state"
	"github.com/mqbridge/mqb/test/harness"
)

const columnTypes = `SELECT attname, format_type(atttypid, atttypmod), attnotnull, attcollation FROM pg_attribute WHERE attrelid = '"odd schema"."Kinds"'::regclass AND attnum > 0`

func TestPostgresValuesAndTypesArriveUnchanged(t *testing.T) {
	t.Parallel()
	const table, rows = `"odd schema"."Kinds"`, `(E'tab\t "q" \\ ''\n😀', 'a ', 'NaN', '-0', 'infinity', '0044-03-15 BC', '1 mon -2 days', '\x00ff', '{"b": 1,  "a": null}', 'null',
		'[0:1]={1,NULL}', '{sad,ok}', 'ok', 5, '(1,2)', '[1,5)', B'0101', 1.5::money), ('', '', 1.50, 1e-45, now(), now(), '0', '', 'null', NULL, '{}', '{}', NULL, NULL, NULL, 'empty', NULL, NULL)`
	p := newPostgresPair(t, `CREATE SCHEMA "odd schema"; CREATE TYPE "odd schema".mood AS ENUM ('sad', 'ok'); CREATE DOMAIN positive AS int CHECK (VALUE > 0);
		CREATE TABLE `+table+` ("a ""b" text COLLATE "C" NOT NULL, c char(3), n numeric(12,2), f real, z timestamptz(3), d date, i interval, b bytea, j json, jb jsonb,
			list int[], moods "odd schema".mood[], m "odd schema".mood, p positive, pt point, r int4range, bits varbit, price money, id serial PRIMARY KEY);
		INSERT INTO `+table+` VALUES `+rows+`;
		CREATE TABLE plain AS SELECT id, "a ""b", c, n, f, z, d, i, b, j, jb, list, bits FROM `+table+`; ALTER TABLE plain REPLICA IDENTITY FULL;
		CREATE INDEX plain_lower ON plain (lower(c) DESC) WHERE id > 0`)
	p.catchUp(table, "plain", columnTypes, "SELECT indexdef FROM pg_indexes WHERE tablename IN ('plain', 'Kinds')")

	p.inSource("INSERT INTO "+table+" VALUES "+rows, "UPDATE "+table+" SET p = 7 WHERE id < 3", "UPDATE plain SET id = id + 1")
	p.catchUp(table, "plain")
}

func TestPostgresChangesOfEachKindAreApplied(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, `CREATE TABLE docs (shop text, id int, note text, body text, PRIMARY KEY (id, shop));
		INSERT INTO docs SELECT 's', n, 'first', `+largeValue+` FROM generate_series(1, 6) n;
		CREATE TABLE bag (a int, b json); ALTER TABLE bag REPLICA IDENTITY FULL; INSERT INTO bag VALUES (1, '{}'), (1, '{}'), (1, '{}'), (NULL, NULL), (2, '[]');
		CREATE TABLE swapped (id int PRIMARY KEY DEFERRABLE, v text); ALTER TABLE swapped REPLICA IDENTITY FULL; INSERT INTO swapped VALUES (1, 'a'), (2, 'b');
		CREATE TABLE events (at int); INSERT INTO events VALUES (1), (1);
		CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE heir (PRIMARY KEY (id)) INHERITS (parent); INSERT INTO parent VALUES (1); INSERT INTO heir VALUES (1), (2)`)
	tables := []string{"docs", "bag", "swapped", "events", "ONLY parent", "heir"}
	p.catchUp(tables...)

	p.inSource(`UPDATE docs SET note = 'large value stays' WHERE id = 1; UPDATE docs SET id = 20 WHERE id = 2; UPDATE docs SET note = 'moved' WHERE id = 20;
			DELETE FROM docs WHERE id = 3; INSERT INTO docs VALUES ('s', 3, 'again', NULL); INSERT INTO docs VALUES ('s', 7, 'new', `+largeValue+`); UPDATE docs SET note = NULL WHERE id = 7;
			UPDATE docs SET id = 0 WHERE id = 4; UPDATE docs SET id = 4 WHERE id = 5; UPDATE docs SET id = 5 WHERE id = 0`,
		`DELETE FROM bag WHERE ctid = (SELECT min(ctid) FROM bag WHERE a = 1); DELETE FROM bag WHERE a IS NULL; UPDATE bag SET b = '[ 1]' WHERE a = 2`,
		`UPDATE swapped SET id = 3 - id`, `TRUNCATE events; INSERT INTO events VALUES (2), (2)`, `DELETE FROM parent WHERE id = 1`)
	p.catchUp(tables...)
	p.wantCopiesAgain(0)

	// The server would refuse this if the table's updates were published.
	p.inSource("UPDATE events SET at = 3")
}

func TestPostgresTablesAndColumnsAreSelectedAndRenamed(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, `CREATE SCHEMA sales; CREATE TABLE sales.users (id int PRIMARY KEY, password text NOT NULL, name text); INSERT INTO sales.users VALUES (1, 'secret', 'Ada');
		CREATE INDEX ON sales.users (password); CREATE TABLE sales.tmp_1 (id int PRIMARY KEY); CREATE TABLE other (id int PRIMARY KEY)`)
	p.Selection = db.Selection{Tables: []string{"sales.*"}, ExcludedTables: []string{"tmp_*"}, ExcludedColumns: []string{"users.password"}}
	p.Schemas = map[string]string{"sales": "archive"}
	p.drain()
	p.inSource("INSERT INTO sales.users VALUES (2, 'secret', 'Bo'); UPDATE sales.users SET password = 'x'; INSERT INTO other VALUES (1)")
	p.drain()
	p.wantInTarget("SELECT string_agg(u::text, ' ' ORDER BY id) FROM archive.users u", "(1,Ada) (2,Bo)")
	p.wantInTarget("SELECT string_agg(tablename, ' ' ORDER BY tablename) FROM pg_tables WHERE schemaname IN ('public', 'sales', 'archive')", "__mqb_sync users")

	p.Selection.ExcludedColumns, p.CopyExcluded = nil, p.Selection.ExcludedColumns
	p.drain()
	p.wantInTarget("SELECT string_agg(password, ' ') FROM archive.users", "x x")
}

func TestPostgresConstraintsOfTheTargetStayOn(t *testing.T) {
	t.Parallel()
	const schema = `CREATE TABLE a_lines (id int PRIMARY KEY, orders int, above int REFERENCES a_lines);
		CREATE TABLE orders (id int PRIMARY KEY, rank int UNIQUE, first_line int REFERENCES a_lines);
		ALTER TABLE a_lines ADD FOREIGN KEY (orders) REFERENCES orders ON DELETE CASCADE ON UPDATE CASCADE`
	p := newPostgresPair(t, schema+`; INSERT INTO orders SELECT n, n FROM generate_series(1, 9) n; INSERT INTO a_lines SELECT n, n FROM generate_series(1, 9) n; UPDATE orders SET first_line = 1 WHERE id = 1`)
	p.TargetURL = newOwner(t, p.TargetURL)
	p.inTarget(schema)
	p.catchUp("orders", "a_lines")

	p.inSource(`UPDATE orders SET rank = 0 WHERE id = 1; UPDATE orders SET rank = 1 WHERE id = 2; UPDATE orders SET rank = 2 WHERE id = 1`,
		`INSERT INTO orders VALUES (10, 10); INSERT INTO a_lines VALUES (10, 10, 11), (11, 10, NULL); UPDATE orders SET first_line = 10 WHERE id = 10`,
		`DELETE FROM orders WHERE id = 3`, `UPDATE orders SET id = 40 WHERE id = 4`)
	p.catchUp("orders", "a_lines")

	p.inTarget("UPDATE a_lines SET above = 1 WHERE id = 5")
	p.recopy("orders", "a_lines")
	p.catchUp("orders", "a_lines")

	p.inSource("TRUNCATE orders, a_lines")
	p.catchUp("orders", "a_lines")
}

// newOwner returns the URL of an ordinary role that may create tables in a database.
func newOwner(t *testing.T, superuserURL string) string {
	role := harness.PostgresValue[string](t, superuserURL, "SELECT 'owner_' || current_database()")
	harness.PostgresExec(t, superuserURL, "CREATE ROLE "+role+" LOGIN PASSWORD 'p'; GRANT CREATE ON SCHEMA public TO "+role)
	return withUser(superuserURL, role, "p")
}

func withUser(url, user, password string) string {
	_, address, _ := strings.Cut(url, "@")
	return "postgres://" + user + ":" + password + "@" + address
}

func (p *pair) recopy(tables ...string) {
	p.t.Helper()
	if err := p.with(func(s *replica.Sync) error { return s.Recopy(p.t.Context(), tables) }); err != nil {
		p.t.Fatal(err)
	}
}

// interruptCopy ends a run when it has committed so many ranges, and returns the rows that it has copied.
func (p *pair) interruptCopy(ranges int64) int64 {
	p.t.Helper()
	ctx, cancel := context.WithCancel(p.t.Context())
	defer cancel()

	var seen, copied atomic.Int64
	err := p.run(ctx, replica.Job{Drains: true, OnCommit: func(rows int64, position db.Position) {
		if position == "" && rows > 0 && copied.Add(rows) > 0 && seen.Add(1) == ranges {
			cancel()
		}
	}})
	if err != nil && ctx.Err() == nil {
		p.t.Fatal(err)
	}

	return copied.Load()
}

func TestPostgresCopyResumesByRangeWhileRowsChange(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, `CREATE TABLE big (name text, n int, rank int UNIQUE, v int, PRIMARY KEY (name, n)); INSERT INTO big SELECT md5((n % 50)::text), n, n, 0 FROM generate_series(1, 4000) n;
		CREATE TABLE log AS SELECT n % 7 AS n FROM generate_series(1, 2000) n; ALTER TABLE log REPLICA IDENTITY FULL; ANALYZE`)
	p.RangeRows, p.Connections = 400, 1
	const changes = `UPDATE big SET v = v + 1, rank = -rank WHERE n % 3 = 0; UPDATE big SET name = md5(name) WHERE n % 5 = 0; DELETE FROM big WHERE n = (SELECT min(n) FROM big); INSERT INTO log VALUES (1)`
	first := p.interruptCopy(4)
	p.inSource(changes)
	p.wantInTarget("SELECT to_regclass('big')", "NULL")

	second := p.interruptCopy(3)
	p.inSource(changes, "ALTER TABLE big ADD note text DEFAULT 'new'")
	last := p.interruptCopy(-1) - 2002 // those of log
	if first > 2000 || second > 2000 || last >= 3900 {
		t.Errorf("the runs copied %d, %d and %d rows of big", first, second, last)
	}

	p.catchUp("big", "log")
}

func TestPostgresNewTableJoinsWhileTheOthersGoOn(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, "CREATE TABLE old (id serial PRIMARY KEY)")
	p.drain()

	// The copy of the new table waits here, after its snapshot.
	copying, release := make(chan struct{}), make(chan struct{})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	p.inSource("CREATE TABLE new (n int); INSERT INTO new VALUES (1)")
	go func() {
		done <- p.run(ctx, replica.Job{OnCommit: func(rows int64, position db.Position) {
			if position == "" {
				close(copying)
				<-release
			}
		}})
	}()

	<-copying
	p.inSource("INSERT INTO new VALUES (2); INSERT INTO old DEFAULT VALUES")
	p.awaitEqual("old")
	p.wantInTarget("SELECT to_regclass('new')", "NULL")
	close(release)
	p.awaitEqual("new")

	p.inSource("INSERT INTO new VALUES (3); INSERT INTO old DEFAULT VALUES")
	p.awaitEqual("new")
	p.awaitEqual("old")
	cancel()
	<-done
}

//tier:soak
func TestPostgresNewTableWithAProblemStopsOnlyItself(t *testing.T) {
	t.Parallel()
	p, _ := newRolePair(t, "CREATE TABLE old (id int PRIMARY KEY)")
	p.drain()
	p.inTarget("CREATE TABLE taken AS SELECT 1 AS n")
	p.inSource("CREATE TABLE taken (n int); CREATE TABLE free AS SELECT 2 AS n; INSERT INTO old VALUES (1)")
	wantErrorWith(t, p.tryDrain(), "public.taken is not synced", "has rows")
	if err := p.comparePostgres("old", "free"); err != nil {
		t.Error(err)
	}

	if tables := p.status().Tables; tables[len(tables)-1].Phase != replica.PhaseRefused {
		t.Errorf("the status is %+v", tables)
	}

	p.inTarget("DROP TABLE taken")
	p.catchUp("taken")
}

func TestPostgresFrozenCopyHoldsNoLocksAfterATakeover(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, "CREATE TABLE t AS SELECT 1 AS n")
	frozen, thaw, done := make(chan struct{}), make(chan struct{}), make(chan error)
	go func() {
		done <- p.run(t.Context(), replica.Job{OnCommit: func(rows int64, _ db.Position) {
			if rows > 0 {
				close(frozen)
				<-thaw
			}
		}})
	}()

	// A run holds no lock between its reads, so a session with its name stands for one that froze in a read.
	<-frozen
	const readAsCopy = `SELECT set_config('application_name', (SELECT min(application_name) FROM pg_stat_activity
		WHERE datname = current_database() AND application_name LIKE '% copy'), false); BEGIN; TABLE t`
	if _, err := harness.PostgresConnect(t, p.SourceURL).Exec(t.Context(), readAsCopy); err != nil {
		t.Error(err)
	}

	lock := func() error {
		_, err := harness.PostgresConnect(t, p.SourceURL).Exec(t.Context(), "BEGIN; LOCK TABLE t NOWAIT; COMMIT")
		return err
	}
	if lock() == nil {
		t.Error("the table is free before the takeover")
	}

	p.catchUp("t")
	err := lock()
	if close(thaw); <-done == nil || err != nil {
		t.Errorf("the frozen run has continued, or has kept its lock: %v", err)
	}
}

//tier:soak
func TestPostgresRecopyKeepsViewsAndMendsRows(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, "CREATE TABLE t (id int PRIMARY KEY, u int UNIQUE); INSERT INTO t VALUES (1, 1), (2, 2); CREATE TABLE gone (id int PRIMARY KEY)")
	p.drain()
	p.inTarget("CREATE VIEW v AS TABLE t; INSERT INTO t VALUES (9, 3); DELETE FROM t WHERE id = 1; DROP TABLE gone")
	p.inSource("INSERT INTO t VALUES (3, 3)")
	wantErrorWith(t, p.tryDrain(), "t_u_key", "sync recopy")

	p.inSource("INSERT INTO gone VALUES (1)")
	p.recopy("t", "gone")
	p.catchUp("t", "gone")
	p.wantInTarget("SELECT count(*) FROM v", "3")
	p.wantInTarget("SELECT count(*) FROM pg_tables WHERE tablename LIKE '\\_\\_mqb\\_copy%'", "0")
}

func TestPostgresLostSlotIsAGapUntilAllIsCopiedAgain(t *testing.T) {
	t.Parallel()
	p, _ := newRolePair(t, "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2)")
	p.drain()
	harness.Eventually(t, patience, func() error {
		_, err := harness.PostgresConnect(t, p.SourceURL).Exec(t.Context(), "SELECT pg_drop_replication_slot($1)", p.status().Slot)
		return err
	})
	p.inSource("DELETE FROM t WHERE id = 1")
	err := p.tryDrain()
	if wantErrorWith(t, err, "the slot was dropped", "--all"); !errors.Is(err, connectors.ErrGap) {
		t.Errorf("%v is not a gap", err)
	}

	p.recopy()
	p.catchUp("t")
}

func TestPostgresRowsOfTheTargetAreOnlyReplacedOnRequest(t *testing.T) {
	t.Parallel()
	p, _ := newRolePair(t, "CREATE TABLE t (id int PRIMARY KEY, v numeric); INSERT INTO t VALUES (1, 1.005); CREATE TABLE k (id int PRIMARY KEY)")
	p.inTarget("CREATE TABLE t (id int PRIMARY KEY, v numeric(5,2)); INSERT INTO t VALUES (7, 7); CREATE TABLE k (id int)")
	wantErrorWith(t, p.tryDrain(), "public.t of the target has rows", "public.k of the target doesn't have the key")
	if created := harness.PostgresValue[int](t, p.SourceURL, "SELECT count(*) FROM pg_publication"); created > 0 {
		t.Error("the source was changed before the check")
	}

	p.inTarget("ALTER TABLE k ADD PRIMARY KEY (id)")
	p.Overwrite = true
	wantErrorWith(t, p.tryDrain(), "column v of public.t", "1.005")
	p.wantInTarget("SELECT v FROM t", "7.00")

	p.Values.OnInexact = "round"
	p.drain()
	p.wantInTarget("SELECT v FROM t", "1.01")
}

func TestPostgresAnOldRunIsFenced(t *testing.T) {
	t.Parallel()
	p, _ := newRolePair(t, "CREATE TABLE log (n int)")
	p.drain()
	runAs := func(job replica.Job) error {
		job.Drains = true
		return p.with(func(s *replica.Sync) error { return s.Run(t.Context(), job) })
	}

	// The first run freezes with a written row, just before its commit.
	p.inSource("INSERT INTO log VALUES (1)")
	frozen, thaw, done := make(chan struct{}), make(chan struct{}), make(chan error)
	go func() {
		done <- runAs(replica.Job{Owner: state.Owner{ID: "route", Epoch: 1}, Gate: func() error {
			if harness.PostgresValue[bool](t, p.TargetURL, "SELECT EXISTS (SELECT FROM pg_locks WHERE relation = 'log'::regclass AND mode = 'RowExclusiveLock' AND database = (SELECT oid FROM pg_database WHERE datname = current_database()))") {
				close(frozen)
				<-thaw
			}

			return nil
		}})
	}()

	<-frozen
	if err := runAs(replica.Job{Owner: state.Owner{ID: "route", Epoch: 2}}); err != nil {
		t.Fatal(err)
	}

	if close(thaw); <-done == nil {
		t.Error("the frozen run has committed")
	}

	p.wantInTarget("SELECT count(*) FROM log", "1")
	if err := runAs(replica.Job{Owner: state.Owner{ID: "route", Epoch: 1}}); !errors.Is(err, checkpoint.ErrFenced) {
		t.Errorf("a lower epoch got %v", err)
	}

	if err := runAs(replica.Job{Owner: state.Owner{ID: "command"}, Yields: true}); !errors.Is(err, state.ErrTakenOver) {
		t.Errorf("a displaced command got %v", err)
	}
}

func TestPostgresHugeTransactionIsOneCommit(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, "CREATE TABLE t (id int PRIMARY KEY, filler text)")
	p.drain()
	p.inSource("INSERT INTO t SELECT n, repeat('x', 1000) FROM generate_series(1, 20000) n")
	p.drainKeeping("SELECT (count(*) IN (0, 20000))::text FROM t", "true")
	p.wantInTarget("SELECT count(*) || ' rows, several statements: ' || (count(DISTINCT cmin::text) > 1) FROM t", "20000 rows, several statements: true")
}

//tier:soak
func TestPostgresBacklogOfUpdatesInRangesArrivesWhole(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, `CREATE TABLE t (id int PRIMARY KEY, n int, at timestamptz, filler text);
		INSERT INTO t SELECT n, 0, now(), repeat('x', 1000) FROM generate_series(-2000, 2000) n`)
	p.drain()

	// The second update has a value that only the server parses, and the target lacks one of its rows.
	p.inTarget("DELETE FROM t WHERE id = 7")
	p.inSource("UPDATE t SET n = n + 1", "UPDATE t SET at = 'infinity' WHERE id > 0", "UPDATE t SET n = n + 1 WHERE id % 2 = 0", "UPDATE t SET n = -n")
	p.inSource("ALTER TABLE t ADD late int DEFAULT 1; UPDATE t SET late = id WHERE id < 0")
	p.catchUp("SELECT md5(string_agg(t::text, '' ORDER BY id)) FROM t")
	p.wantCopiesAgain(0)
}
