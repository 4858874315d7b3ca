//go:build servers

package postgrescdc_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// openRun opens a reader at a position, as a new owner does.
func openRun(t testing.TB, source connectors.Source, from message.Position) (connectors.Reader, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	reader, err := source.Open(ctx, connectors.Claim{
		Record: checkpoint.Record{Position: from}, Budget: message.NewBudget(message.DefaultBudget),
		Spec:   &route.Spec{Name: "orders", BatchSize: 1024, MaxRecordBytes: 16 << 20},
		Reject: func(_ context.Context, bad connectors.BadRecord) error { return bad.Err },
		Log:    slog.New(slog.DiscardHandler),
	})
	if err == nil {
		t.Cleanup(func() { _ = reader.Close() })
	}

	return reader, err
}

func mustOpen(t testing.TB, source connectors.Source, from message.Position) connectors.Reader {
	t.Helper()
	reader, err := openRun(t, source, from)
	if err != nil {
		t.Fatal(err)
	}

	return reader
}

// readChanges reads n changes, described as "operation table key old_key payload", and
// returns the position after them.
func readChanges(t testing.TB, reader connectors.Reader, n int) (changes []string, end message.Position) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	for len(changes) < n {
		batch, err := reader.Read(ctx)
		if err != nil {
			t.Fatalf("after %d changes: %v", len(changes), err)
		}

		for i := range batch.Len() {
			var parts []string
			for _, name := range []string{"operation", "schema", "table", "key", "old_key"} {
				if value, ok := batch.Meta(i, "postgres."+name); ok {
					parts = append(parts, string(value))
				}
			}

			changes = append(changes, strings.Join(append(parts, string(batch.Payload(i))), " "))
		}

		end = batch.End
		batch.Release()
	}

	return changes, end
}

func wantChanges(t *testing.T, reader connectors.Reader, want ...string) {
	t.Helper()
	got, _ := readChanges(t, reader, len(want))
	for i, change := range got {
		if i >= len(want) || change != want[i] {
			t.Errorf("change %d is\n%s, want\n%s", i, change, want[min(i, len(want)-1)])
		}
	}
}

func TestEachOperationSaysWhatItDid(t *testing.T) {
	db := newDatabase(t, `CREATE DOMAIN amount AS int;
		CREATE TABLE t (a int, b text, c jsonb, d numeric, e amount, f bytea, PRIMARY KEY (a, b));
		CREATE TABLE whole (id int PRIMARY KEY, v int, big text); ALTER TABLE whole REPLICA IDENTITY FULL; ALTER TABLE whole ALTER big SET STORAGE EXTERNAL;
		CREATE TABLE toast (id int PRIMARY KEY, v int, big text); ALTER TABLE toast ALTER big SET STORAGE EXTERNAL;
		CREATE TABLE keyless (v int)`)
	big := strings.Repeat("x", 9000)
	db.exec(t, `INSERT INTO t VALUES (1, 'x"y', '{"k": [1, 2]}', 1.10, 7, '\x6869')`)
	db.exec(t, `UPDATE t SET d = NULL`)
	db.exec(t, `UPDATE t SET a = 2`)
	db.exec(t, `DELETE FROM t`)
	db.exec(t, `INSERT INTO whole VALUES (1, 1, '`+big+`'); UPDATE whole SET v = 2; UPDATE whole SET id = 2; DELETE FROM whole`)
	db.exec(t, `INSERT INTO toast VALUES (1, 1, '`+big+`'); UPDATE toast SET v = 2`)
	db.exec(t, `INSERT INTO keyless VALUES (1)`)
	db.exec(t, `TRUNCATE t, whole`)

	wantChanges(t, mustOpen(t, db.newSource(t, ""), message.Position{}),
		`insert public t [1,"x\"y"] {"a":1,"b":"x\"y","c":{"k": [1, 2]},"d":"1.10","e":7,"f":"aGk="}`,
		`update public t [1,"x\"y"] {"a":1,"b":"x\"y","c":{"k": [1, 2]},"d":null,"e":7,"f":"aGk="}`,
		`update public t [2,"x\"y"] [1,"x\"y"] {"a":2,"b":"x\"y","c":{"k": [1, 2]},"d":null,"e":7,"f":"aGk="}`,
		`delete public t [2,"x\"y"] {"a":2,"b":"x\"y","c":null,"d":null,"e":null,"f":null}`,
		`insert public whole [1] {"id":1,"v":1,"big":"`+big+`"}`,
		`update public whole [1] {"id":1,"v":2,"big":"`+big+`"}`,
		`update public whole [2] [1] {"id":2,"v":2,"big":"`+big+`"}`,
		`delete public whole [2] {"id":2,"v":2,"big":"`+big+`"}`,
		`insert public toast [1] {"id":1,"v":1,"big":"`+big+`"}`,
		`update public toast [1] {"id":1,"v":2}`,
		`insert public keyless {"v":1}`,
		`truncate public t {}`, `truncate public whole {}`)
}

// A truncate of two tables is two changes. A position between them must work.
func TestResumesInsideATruncateOfTwoTables(t *testing.T) {
	db := newDatabase(t, "CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY)")
	db.exec(t, "TRUNCATE a, b")
	source := db.newSource(t, "")
	reader := mustOpen(t, source, message.Position{})
	for {
		batch, err := reader.Read(t.Context())
		if err != nil {
			t.Fatal(err)
		}

		if batch.Len() == 2 {
			wantChanges(t, mustOpen(t, source, batch.PositionAfter(0)), "truncate public b {}")
			return
		}
	}
}

func TestCreatesPublicationAndSlotOnRequest(t *testing.T) {
	db := newDatabase(t, `CREATE TABLE t (id int PRIMARY KEY); CREATE SCHEMA "S"; CREATE TABLE "S"."T" (id int PRIMARY KEY); CREATE TABLE other (id int PRIMARY KEY)`)
	db.dropSlot(t)
	db.exec(t, "DROP PUBLICATION p")
	if _, err := openRun(t, db.newSource(t, ""), message.Position{}); err == nil || !strings.Contains(err.Error(), "create_publication") {
		t.Errorf("without the publication: %v", err)
	}

	db.allowPublishing(t, "t", `"S"."T"`)
	mustOpen(t, db.newSource(t, ", create_publication: true, publication_tables: t"), message.Position{}).Close()
	reader := mustOpen(t, db.newSource(t, ", create_publication: true, publication_tables: [t, S.T]"), message.Position{})
	db.exec(t, `INSERT INTO other VALUES (1); INSERT INTO t VALUES (1); INSERT INTO "S"."T" VALUES (1)`)
	wantChanges(t, reader, `insert public t [1] {"id":1}`, `insert S T [1] {"id":1}`)
}

func TestLostChangesAreAGapWithInstructions(t *testing.T) {
	db := newDatabase(t, "CREATE TABLE t (n int PRIMARY KEY, filler text)")
	db.insert(t, 0, 10)
	source := db.newSource(t, "")
	reader := mustOpen(t, source, message.Position{})
	_, end := readChanges(t, reader, 10)
	_ = reader.Close()

	wantGap := func(what, said string) {
		t.Helper()
		_, err := openRun(t, source, end)
		if !errors.Is(err, connectors.ErrGap) || !strings.Contains(err.Error(), said) || !strings.Contains(err.Error(), "mqbctl checkpoint reset orders") {
			t.Errorf("%s: %v", what, err)
		}
	}

	db.insert(t, 10, 10)
	db.exec(t, "SELECT pg_replication_slot_advance('"+db.slot+"', pg_current_wal_lsn())")
	wantGap("another program read the slot", "another program has read it")

	db.dropSlot(t)
	wantGap("the slot is missing", "the slot was dropped")

	db.createSlot(t)
	wantGap("the slot was created again", "created again")
	ahead := message.Position{Token: []byte(`{"lsn":"FFFF/0"}`), Sort: message.SortKey(0xFFFF << 32)}
	if _, err := openRun(t, source, ahead); !errors.Is(err, connectors.ErrGap) || !strings.Contains(err.Error(), "has taken over") {
		t.Errorf("a server without the last changes: %v", err)
	}
}

// A frozen owner keeps the slot for as long as its connection lives.
func TestNewOwnerTakesTheSlotFromAFrozenOne(t *testing.T) {
	db := newDatabase(t, "CREATE TABLE t (n int PRIMARY KEY, filler text)")
	db.insert(t, 0, 10)
	frozen := mustOpen(t, db.newSource(t, ""), message.Position{})
	readChanges(t, frozen, 5)

	successor := mustOpen(t, db.newSource(t, ""), message.Position{})
	readChanges(t, successor, 10)
	db.insert(t, 10, 5)
	readChanges(t, successor, 5)
	var err error
	for err == nil { // it may have received some changes before
		_, err = frozen.Read(t.Context())
	}

	if !errors.Is(err, connectors.ErrSuspect) {
		t.Errorf("the old owner woke up: %v", err)
	}
}

func TestSlotOfAnotherProgramIsLeftAlone(t *testing.T) {
	db := newDatabase(t, "CREATE TABLE t (n int PRIMARY KEY, filler text)")
	other := *db
	other.readerURL += "?application_name=debezium"
	reader := mustOpen(t, other.newSource(t, ""), message.Position{})
	if _, err := openRun(t, db.newSource(t, ""), message.Position{}); err == nil || !strings.Contains(err.Error(), `"debezium" is reading it`) {
		t.Errorf("the slot was taken: %v", err)
	}

	db.insert(t, 0, 3)
	readChanges(t, reader, 3)
}

// While only other tables change, the slot must follow. Otherwise the server keeps its log
// until the disk is full.
func TestSlotFollowsWhileTheTablesAreIdle(t *testing.T) {
	db := newDatabase(t, "CREATE TABLE t (n int PRIMARY KEY); CREATE TABLE other (v text)")
	db.exec(t, "DROP PUBLICATION p; CREATE PUBLICATION p FOR TABLE t")
	source := db.newSource(t, ", status_interval_ms: 20")
	reader := mustOpen(t, source, message.Position{})
	db.exec(t, "INSERT INTO other SELECT repeat('x', 1000) FROM generate_series(1, 1000)")
	written := harness.PostgresValue[string](t, db.url, "SELECT pg_current_wal_lsn()::text")

	var end message.Position
	harness.Eventually(t, 20*time.Second, func() error {
		batch, err := reader.Read(t.Context())
		if err != nil || batch.Read != 0 {
			t.Fatalf("%v, %v", batch, err)
		}

		end = batch.End
		if err := reader.Settle(t.Context(), end); err != nil {
			t.Fatal(err)
		}

		if !harness.PostgresValue[bool](t, db.url, "SELECT confirmed_flush_lsn >= $1::text::pg_lsn FROM pg_replication_slots WHERE slot_name = $2", written, db.slot) {
			return fmt.Errorf("the slot did not reach %s", written)
		}

		return nil
	})

	_ = reader.Close()
	db.exec(t, "INSERT INTO t VALUES (1)")
	wantChanges(t, mustOpen(t, source, end), `insert public t [1] {"n":1}`)
}

// The last transaction must not come again after a run that ended gracefully.
func TestSettledTransactionsAreNotSentAgain(t *testing.T) {
	db := newDatabase(t, "CREATE TABLE t (n int PRIMARY KEY, filler text)")
	db.insert(t, 0, 10)
	source := db.newSource(t, "")
	reader := mustOpen(t, source, message.Position{})
	_, end := readChanges(t, reader, 10)
	if err := reader.Settle(t.Context(), end); err != nil {
		t.Fatal(err)
	}

	_ = reader.Close()
	db.insert(t, 10, 1)
	got, _ := readChanges(t, mustOpen(t, source, message.Position{}), 1)
	if !strings.HasPrefix(got[0], "insert public t [10] ") {
		t.Errorf("a settled change came again: %.80s", got[0])
	}
}

func TestCheckNamesTheProblemAndItsRemedy(t *testing.T) {
	db := newDatabase(t, "CREATE TABLE t (n int PRIMARY KEY); CREATE ROLE weak LOGIN")
	t.Cleanup(func() { db.exec(t, "DROP ROLE weak") })
	check := func(change func(*database), keys string) string {
		other := *db
		change(&other)
		if err := other.newSource(t, keys).Check(t.Context()); err != nil {
			return err.Error()
		}

		return ""
	}
	unchanged := func(*database) {}

	if said := check(unchanged, ""); said != "" {
		t.Errorf("a good endpoint: %s", said)
	}

	if said := check(func(other *database) { other.readerURL = strings.Replace(db.url, "postgres@", "weak@", 1) }, ""); !strings.Contains(said, `run ALTER ROLE "weak" REPLICATION`) {
		t.Errorf("missing rights: %s", said)
	}

	if said := check(func(other *database) { other.slot = "missing" }, ", create_slot: false"); !strings.Contains(said, "create_slot: true") {
		t.Errorf("missing slot: %s", said)
	}

	db.exec(t, "CREATE TABLE keyless (v int)")
	if said := check(unchanged, ""); !strings.Contains(said, "no replica identity in keyless") || !strings.Contains(said, "add a primary key") {
		t.Errorf("no replica identity: %s", said)
	}

	db.exec(t, "DROP PUBLICATION p")
	if said := check(unchanged, ""); !strings.Contains(said, "CREATE PUBLICATION") {
		t.Errorf("missing publication: %s", said)
	}

	if said := check(unchanged, ", create_publication: true, publication_tables: t"); !strings.Contains(said, "may not publish the tables") {
		t.Errorf("without owning the table: %s", said)
	}

	db.allowPublishing(t, "t")
	if said := check(unchanged, ", create_publication: true, publication_tables: [t, T]"); !strings.Contains(said, "table T does not exist") {
		t.Errorf("a misspelt table: %s", said)
	}

	for keys, isGood := range map[string]bool{"": false, ", publication_tables: keyless": false, ", publication_tables: t": true} {
		said := check(unchanged, ", create_publication: true"+keys)
		if isGood != (said == "") || !isGood && !strings.Contains(said, "no replica identity in keyless, so the server would refuse updates") {
			t.Errorf("a new publication%s: %s", keys, said)
		}
	}

	replica := newDatabaseOn(t, harness.StartPostgres(t, "wal_level=replica"), "")
	if err := replica.newSource(t, "").Check(t.Context()); err == nil || !strings.Contains(err.Error(), "wal_level is replica (run ALTER SYSTEM SET wal_level = logical, then restart the server)") {
		t.Errorf("wal_level: %v", err)
	}
}

// Each change has the columns that the table had at that time.
func TestATableAlteredWhileTheRouteRuns(t *testing.T) {
	db := newDatabase(t, "CREATE TABLE t (id int PRIMARY KEY, a int)")
	reader := mustOpen(t, db.newSource(t, ""), message.Position{})
	db.exec(t, `INSERT INTO t VALUES (1, 1)`)
	wantChanges(t, reader, `insert public t [1] {"id":1,"a":1}`)
	for _, statement := range []string{
		"ALTER TABLE t RENAME a TO b", "INSERT INTO t VALUES (2, 2)", "ALTER TABLE t ADD c text DEFAULT 'x'", "UPDATE t SET b = 3 WHERE id = 1",
		"ALTER TABLE t DROP b", "UPDATE t SET id = 3 WHERE id = 2",
	} {
		db.exec(t, statement)
	}

	wantChanges(t, reader, `insert public t [2] {"id":2,"b":2}`, `update public t [1] {"id":1,"b":3,"c":"x"}`, `update public t [3] [2] {"id":3,"c":"x"}`)
}

// No message announces a new key or a new name.
//
//tier:soak
func TestChangesHaveTheKeyAndTheNameThatTheirTableHad(t *testing.T) {
	db := newDatabase(t, "CREATE TABLE t (id int PRIMARY KEY, a int); INSERT INTO t VALUES (1, 1)")
	reader := mustOpen(t, db.newSource(t, ""), message.Position{})

	for _, step := range []struct{ migration, table, want string }{
		{"ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (a)", "t", `update public t [1] {"id":2,"a":1}`},
		{"ALTER TABLE t DROP CONSTRAINT t_pkey, REPLICA IDENTITY FULL", "t", `update public t {"id":3,"a":1}`},
		{"ALTER TABLE t RENAME TO u", "u", `update public u {"id":4,"a":1}`},
	} {
		db.exec(t, step.migration)
		db.exec(t, "UPDATE "+step.table+" SET id = id + 1")
		wantChanges(t, reader, step.want)
	}
}

//tier:soak
func TestAChangeHasTheLSNOfItsCommit(t *testing.T) {
	t.Parallel()
	db := newDatabase(t, "CREATE TABLE t (n int PRIMARY KEY)")
	reader := mustOpen(t, db.newSource(t, ""), message.Position{})

	const now = "pg_current_wal_insert_lsn()::text"
	beforeCommit := harness.PostgresValue[string](t, db.url, "WITH added AS (INSERT INTO t VALUES (1), (2) RETURNING n) SELECT "+now+" FROM added HAVING count(*) = 2")
	afterCommit := harness.PostgresValue[string](t, db.url, "SELECT "+now)

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	var places []string
	for len(places) < 2 {
		batch, err := reader.Read(ctx)
		if err != nil {
			t.Fatal(err)
		}

		for i := range batch.Len() {
			place, _ := batch.Meta(i, "postgres.lsn")
			places = append(places, string(place))
		}

		batch.Release()
	}

	const isBetween = "SELECT $1::text::pg_lsn::text = $1 AND $1::text::pg_lsn >= $2::text::pg_lsn AND $1::text::pg_lsn < $3::text::pg_lsn"
	if places[0] != places[1] || !harness.PostgresValue[bool](t, db.url, isBetween, places[0], beforeCommit, afterCommit) {
		t.Errorf("a commit between %s and %s has the places %q", beforeCommit, afterCommit, places)
	}
}
