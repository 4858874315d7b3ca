//go:build servers

package postgrescdc_test

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// threeTables has several pages in m. The column home tells where a row belongs, even after a rename.
const threeTables = `CREATE TABLE a AS SELECT md5(n::text)::uuid id, 'a' home, 0 v, '' filler FROM generate_series(1, 5) n;
	CREATE TABLE m AS SELECT md5(n::text)::uuid id, 'm' home, 0 v, repeat('x', 50000) filler FROM generate_series(1, 100) n;
	CREATE TABLE z AS SELECT id, 'z' home, v, filler FROM a;
	ALTER TABLE a ADD PRIMARY KEY (id); ALTER TABLE m ADD PRIMARY KEY (id); ALTER TABLE z ADD PRIMARY KEY (id);`

// mirror applies messages, and fails if one repeats a row or changes a missing one.
type mirror struct {
	repeatedRoute
	reader connectors.Reader
	rows   map[string]string // v by home and id
}

// startMirror returns when the copy is within m.
func startMirror(t *testing.T, db *database, keys string) *mirror {
	t.Helper()
	m := &mirror{repeatedRoute: repeatedRoute{db: db, keys: keys}, rows: map[string]string{}}
	for err := m.open(t); len(m.rows) <= 5; err = m.read(t) {
		if err != nil {
			t.Fatal(err)
		}
	}

	t.Cleanup(func() { _ = m.reader.Close() })
	return m
}

func (m *mirror) open(t *testing.T) error {
	reader, err := m.db.newSource(t, m.keys).Open(t.Context(), connectors.Claim{
		Record: checkpoint.Record{Position: m.position}, Budget: message.NewBudget(message.DefaultBudget),
		Spec: &route.Spec{Name: "orders", BatchSize: 1024, MaxRecordBytes: 16 << 20, ExitOnEmpty: true},
		Log:  slog.New(slog.NewTextHandler(&m.log, nil)),
	})
	if err == nil {
		m.reader = reader
	}

	return err
}

func (m *mirror) read(t *testing.T) error {
	batch, err := m.reader.Read(t.Context())
	if err != nil {
		return err
	}
	defer batch.Release()

	for i := range batch.Len() {
		row := batch.Row(i)
		if row.Op == message.OpTruncate {
			maps.DeleteFunc(m.rows, func(key, _ string) bool { return strings.HasPrefix(key, row.Table.Name) })
			continue
		}

		fields := strings.FieldsFunc(string(batch.Payload(i)[:min(80, len(batch.Payload(i)))]), func(c rune) bool { return strings.ContainsRune(`{}":,`, c) })
		key := fields[3] + fields[1]
		if _, exists := m.rows[key]; exists != (row.Op == message.OpUpdate) {
			return fmt.Errorf("%s of %s, which exists: %t", row.Op, key, exists)
		}

		m.rows[key] = fields[5]
	}

	m.position = batch.End
	return nil
}

func (m *mirror) drain(t *testing.T) (err error) {
	for err == nil {
		err = m.read(t)
	}

	if errors.Is(err, connectors.ErrEndOfInput) {
		return nil
	}

	return err
}

func (m *mirror) expectEqual(t *testing.T) {
	t.Helper()
	tables := harness.PostgresValue[string](t, m.db.url, "SELECT string_agg('SELECT home, id::text, v FROM ' || tablename, ' UNION ALL ') FROM pg_tables WHERE schemaname = 'public'")
	want := harness.PostgresValue[map[string]string](t, m.db.url, "SELECT json_object_agg(home || id, v::text) FROM ("+tables+") t")
	if !maps.Equal(m.rows, want) {
		t.Errorf("got the values %v, want %v", slices.Sorted(maps.Values(m.rows)), slices.Sorted(maps.Values(want)))
	}
}

// migrate fails if a statement waits for a reader that never gives way. | separates transactions.
func (db *database) migrate(t *testing.T, steps string) {
	t.Helper()
	conn := harness.PostgresConnect(t, db.url+"?lock_timeout=30s")
	defer conn.Close(t.Context())

	for sql := range strings.SplitSeq(steps, "|") {
		if _, err := conn.Exec(t.Context(), sql); err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
	}
}

// awaitSession waits until a condition on pg_stat_activity holds for a session of the reader, or for none.
func (db *database) awaitSession(t *testing.T, condition string, exists bool) {
	t.Helper()
	conn := harness.PostgresConnect(t, db.url)
	harness.Eventually(t, time.Minute, func() error {
		var found bool
		err := conn.QueryRow(t.Context(), "SELECT EXISTS (SELECT FROM pg_stat_activity WHERE usename = $1 AND "+condition+")", db.role()).Scan(&found)
		if err == nil && found != exists {
			err = fmt.Errorf("a session with %s exists: %t", condition, found)
		}

		return err
	})
}

//tier:soak a_(dropped|wait|later).*|VACUUM.*|rewritten.*|.*other.*|.*renamed|replaced|row-level.*|truncated
func TestMigrationsPassACopyWhoseOutputWaits(t *testing.T) {
	t.Parallel()
	const (
		all, snapshot = ", consume: capture_all", ", consume: snapshot"
		updates       = "UPDATE a SET v = v + 1; UPDATE m SET v = v + 1; UPDATE z SET v = v + 1|"
		newKeys       = "ALTER TABLE m ALTER id TYPE uuid USING md5(id::text)::uuid"
	)

	for name, test := range map[string]struct{ keys, before, steps, warning, failure string }{
		"a new column":            {keys: all, steps: updates + "ALTER TABLE m ADD note text"},
		"a dropped column":        {keys: all, steps: updates + "ALTER TABLE m DROP filler"},
		"swapped columns":         {keys: snapshot, before: "ALTER TABLE z ADD w int DEFAULT 0", steps: "UPDATE z SET v = 4, w = 4|ALTER TABLE z RENAME v TO x; ALTER TABLE z RENAME w TO v; ALTER TABLE z RENAME x TO w"},
		"a wait for the snapshot": {keys: snapshot, steps: "CREATE INDEX CONCURRENTLY ON a (v)", warning: "newer snapshot"},
		"VACUUM FULL":             {keys: all, steps: updates + "VACUUM FULL m"},
		"a later table rewritten": {keys: snapshot, steps: "ALTER TABLE z ALTER v TYPE int USING 7"},
		"this table rewritten":    {keys: all, steps: "ALTER TABLE m ALTER v TYPE int USING 7", failure: "rewritten"},
		"rewritten with warn":     {keys: all + ", on_rewrite: warn", steps: "ALTER TABLE m ALTER v TYPE int8", warning: "rewritten"},
		"other keys":              {keys: snapshot, steps: newKeys, failure: "key altered"},
		"another collation": {
			keys: all, before: "ALTER TABLE m ALTER id TYPE text", steps: `ALTER TABLE m ALTER id TYPE text COLLATE "und-x-icu"`, failure: "key altered",
		},
		"truncated": {
			keys: all, steps: updates + "TRUNCATE a, m, z|INSERT INTO m SELECT md5(n::text)::uuid, 'm', 5 FROM generate_series(50, 150) n; INSERT INTO z SELECT id, 'z', 6 FROM m",
		},
		"renamed": {
			keys: all, steps: updates + "ALTER TABLE a RENAME TO y; ALTER TABLE m RENAME TO c; ALTER TABLE z RENAME TO b|UPDATE y SET v = 3; UPDATE c SET v = 3; UPDATE b SET v = 3",
		},
		"created and renamed": {keys: all, steps: "CREATE TABLE n (LIKE a INCLUDING ALL); INSERT INTO n SELECT id, 'n', 1 FROM a|ALTER TABLE n RENAME TO b|VACUUM FULL m"},
		"replaced":            {keys: snapshot, steps: "ALTER TABLE m RENAME TO old; CREATE TABLE m (LIKE old INCLUDING ALL)", failure: "replaced"},
		"row-level security":  {keys: snapshot, steps: "ALTER TABLE m ENABLE ROW LEVEL SECURITY", failure: "BYPASSRLS"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := newDatabase(t, threeTables+test.before)
			output := startMirror(t, db, test.keys)
			db.migrate(t, test.steps)

			err := output.drain(t)
			if test.failure != "" {
				_ = output.reader.Close()
				if _, again := output.run(t); !strings.Contains(fmt.Sprint(err), test.failure) || !strings.Contains(fmt.Sprint(again), test.failure) {
					t.Errorf("got %v, and at the next start %v; want %q", err, again, test.failure)
				}

				return
			}

			if err != nil || !strings.Contains(output.log.String(), test.warning) {
				t.Fatalf("got %v and the log %q, want %q", err, &output.log, test.warning)
			}

			output.expectEqual(t)
		})
	}
}

func TestCopyContinuesIfItsTableIsDropped(t *testing.T) {
	t.Parallel()
	db := newDatabase(t, threeTables)
	output := startMirror(t, db, ", consume: capture_all")
	db.migrate(t, "UPDATE m SET v = 1; UPDATE z SET v = 1|DROP TABLE m")
	if err := output.drain(t); err != nil || !strings.Contains(output.log.String(), "was dropped") {
		t.Fatal(err, &output.log)
	}

	maps.DeleteFunc(output.rows, func(key, _ string) bool { return key[0] == 'm' })
	output.expectEqual(t)
}

func TestStalledOutputKeepsNoSnapshot(t *testing.T) {
	t.Parallel()
	db := newDatabase(t, threeTables)
	output := startMirror(t, db, ", consume: capture_all")
	db.awaitSession(t, "backend_xmin IS NOT NULL", false)

	db.exec(t, "UPDATE a SET v = 1; UPDATE m SET v = 1; UPDATE z SET v = 1")
	if err := output.drain(t); err != nil {
		t.Fatal(err)
	}

	output.expectEqual(t)
}

func TestSlowPageGivesWay(t *testing.T) {
	t.Parallel()
	db := newDatabaseOn(t, harness.Postgres(t), `CREATE TABLE t (id int PRIMARY KEY) PARTITION BY LIST (id);
		CREATE TABLE one PARTITION OF t FOR VALUES IN (1); CREATE TABLE two PARTITION OF t DEFAULT; INSERT INTO t VALUES (1), (2);`+threeTables+
		"CREATE PUBLICATION p FOR TABLE a, m, t WITH (publish_via_partition_root)")
	output := startMirror(t, db, ", consume: snapshot")
	db.crossLocks(t, func() error {
		got, _, err := readToEnd(t, output.reader)
		if err == nil && (!strings.HasSuffix(got, `read {"id":1}, read {"id":2}`) || strings.Count(got, "read ")+len(output.rows) != 107) {
			err = errors.New("the copy has other rows")
		}

		return err
	})
}

func TestCreatingThePublicationGivesWay(t *testing.T) {
	t.Parallel()
	db := newDatabaseOn(t, harness.Postgres(t), "CREATE TABLE one (id int PRIMARY KEY); CREATE TABLE two (id int PRIMARY KEY)")
	db.allowPublishing(t, "one", "two")
	db.crossLocks(t, func() error {
		_, err := (&repeatedRoute{db: db, keys: ", consume: snapshot, create_publication: true, publication_tables: [one, two]"}).run(t)
		return err
	})
}

// crossLocks makes a deadlock with work that locks the tables one and two. Both must succeed.
func (db *database) crossLocks(t *testing.T, work func() error) {
	t.Helper()
	application := harness.PostgresConnect(t, db.url)
	if _, err := application.Exec(t.Context(), "SET deadlock_timeout = '30s'; BEGIN; LOCK two"); err != nil {
		t.Fatal(err)
	}

	done := make(chan error, 1)
	go func() { done <- work() }()

	// The server looks for a deadlock only once, so after that the application would be the victim.
	db.awaitSession(t, "wait_event = 'relation' AND pid IN (SELECT pid FROM pg_locks WHERE waitstart < now() - '1.5s'::interval)", true)
	_, err := application.Exec(t.Context(), "LOCK one; COMMIT")
	if err := errors.Join(err, <-done); err != nil {
		t.Error(err)
	}
}

func TestCopyHasRowsThatAreMuchLargerThanExpected(t *testing.T) {
	t.Parallel()
	db := newDatabase(t, threeTables+"UPDATE m SET filler = repeat('x', 300000)")
	output := startMirror(t, db, ", consume: snapshot")
	if err := output.drain(t); err != nil {
		t.Fatal(err)
	}

	output.expectEqual(t)
}

func TestMaxRateHoldsTheCopyBack(t *testing.T) {
	t.Parallel()
	db := newDatabase(t, "CREATE TABLE t (n int PRIMARY KEY, filler text)")
	db.insert(t, 0, 100)

	start := time.Now()
	got := (&repeatedRoute{db: db, keys: ", consume: snapshot, max_rate: 16KB"}).mustRun(t)
	if rows, took := strings.Count(got, "read "), time.Since(start); rows != 100 || took < 2*time.Second {
		t.Errorf("%d rows with 50 KB took %v", rows, took)
	}
}
