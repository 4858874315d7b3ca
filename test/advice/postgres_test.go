//go:build servers

package advice

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/test/harness"
)

const pgCreateTable = "CREATE TABLE t (id int PRIMARY KEY, n int NOT NULL)"

// pgSource is the table t in the publication p. Create it before the lab, so that its slot is free at the end.
type pgSource struct {
	*dbSource
	url, slot string
}

func newPGSource(t *testing.T, server *harness.PostgresServer) pgSource {
	url := server.NewDatabase(t)
	database, _, _ := strings.Cut(path.Base(url), "?")
	in := pgSource{dbSource: &dbSource{t: t}, url: url, slot: "advice_" + database}
	in.endpoint = fmt.Sprintf("postgres_cdc: {url: %q, publication: p, slot_name: %s, %%s}", url, in.slot)
	in.write = func(ids []int) { in.exec(dbInsert("t", ids)) }
	in.exec(pgCreateTable + "; CREATE PUBLICATION p FOR TABLE t")

	t.Cleanup(func() {
		in.whenFree("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = '" + in.slot + "'")
	})
	return in
}

// try closes its connection at once, since probes would use up those of the shared server.
func (in pgSource) try(statements string) error {
	ctx := context.Background() // it also runs after the test
	conn, err := pgx.Connect(ctx, in.url)
	if err != nil {
		return err
	}

	_, err = conn.Exec(ctx, statements)
	return errors.Join(err, conn.Close(ctx))
}

func (in pgSource) exec(statements string) {
	in.t.Helper()
	if err := in.try(statements); err != nil {
		in.t.Fatalf("%.200s: %v", statements, err)
	}
}

// whenFree runs a statement as soon as no session has the slot.
func (in pgSource) whenFree(statement string) {
	in.t.Helper()
	harness.Eventually(in.t, patience, func() error { return in.try(statement) })
}

// dropSlot runs the statement of the advice.
func (in pgSource) dropSlot(a advice) {
	in.t.Helper()
	in.whenFree(dbQuote(in.t, a, `(SELECT pg_drop_replication_slot\('\w+'\))`))
}

func (in pgSource) slots() int {
	return harness.PostgresValue[int](in.t, in.url, "SELECT count(*) FROM pg_replication_slots WHERE slot_name = $1", in.slot)
}

// Another program has read 10 of the 20 changes. The other 10 must not be lost.
func TestPostgresSlotWasRead(t *testing.T) {
	t.Parallel()
	dbTryLostChanges(t, 10, func(t *testing.T) (*dbSource, func(), func(string)) {
		in := newPGSource(t, harness.Postgres(t))
		return in.dbSource, func() {
			in.send(10)
			in.whenFree("SELECT pg_logical_slot_get_binary_changes('" + in.slot + "', NULL, NULL, 'proto_version', '1', 'publication_names', 'p')")
			in.send(10)
		}, nil
	})
}

//tier:soak (begin_to_)?copy
func TestPostgresSlotWasInvalidated(t *testing.T) {
	t.Parallel()
	dbTryLostChanges(t, 20, func(t *testing.T) (*dbSource, func(), func(string)) {
		in := newPGSource(t, harness.StartPostgres(t, "max_slot_wal_keep_size=32MB"))
		lose := func() {
			in.send(20)
			harness.Eventually(t, patience, func() error {
				in.exec("SELECT pg_logical_emit_message(true, 'filler', ''), pg_switch_wal()")
				in.exec("CHECKPOINT")
				return in.try("SELECT 1 / count(*) FROM pg_replication_slots WHERE wal_status = 'lost'")
			})
		}

		return in.dbSource, lose, func(said string) { in.dropSlot(take(t, remedy.SlotUnusable, said)) }
	})
}

//tier:soak
func TestPostgresPublicationWasDropped(t *testing.T) {
	t.Parallel()
	dbTryLostChanges(t, 20, func(t *testing.T) (*dbSource, func(), func(string)) {
		in := newPGSource(t, harness.Postgres(t))
		lose := func() {
			in.exec("DROP PUBLICATION p")
			in.send(20)
		}

		return in.dbSource, lose, func(said string) {
			in.exec("CREATE PUBLICATION p FOR TABLE t")
			in.dropSlot(take(t, remedy.SlotUnusable, said))
		}
	})
}

//tier:soak
func TestPostgresPublishedTableWasReplaced(t *testing.T) {
	t.Parallel()
	dbTryLostChanges(t, 20, func(t *testing.T) (*dbSource, func(), func(string)) {
		in := newPGSource(t, harness.Postgres(t))
		lose := func() {
			in.exec("ALTER TABLE t RENAME TO old; " + pgCreateTable + "; INSERT INTO t SELECT * FROM old; DROP TABLE old")
			in.send(20)
		}

		return in.dbSource, lose, func(said string) { in.exec(dbQuote(t, newAdvice(said), `(ALTER PUBLICATION .*?)\. Then`)) }
	})
}

func TestPostgresTableJoinsWithRows(t *testing.T) {
	t.Parallel()
	dbTryUnloggedRows(t, func(t *testing.T) (*dbSource, func()) {
		in := newPGSource(t, harness.Postgres(t))
		return in.dbSource, func() {
			in.exec("CREATE TABLE a (LIKE t INCLUDING ALL); " + dbInsert("a", in.next(10)))
			in.exec("ALTER PUBLICATION p ADD TABLE a")
		}
	})
}

func TestPostgresChildIsNotPublished(t *testing.T) {
	t.Parallel()
	in, l := newPGSource(t, harness.Postgres(t)), newCluster(t)
	out := l.newTable()
	in.start(l, out)
	dbWhilePaused(l, func() {
		in.exec("CREATE TABLE child () INHERITS (t); " + dbInsert("child", in.next(10)))
		in.send(5)
	})

	advised := take(t, remedy.RowsUnpublished, l.awaitAdvice("on_rewrite"))
	l.writeRoute(in.input(dbSetting(t, advised)), out.output())
	l.follow(advised)
	advised.check(t, in.costIn(out), tally{lost: 10})
}

// The output's key is n, and the deletes of 10 rows have only id. A delete that is lost leaves its row in the output.
//
//tier:soak ignore
func TestPostgresDeleteLacksTheKey(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		keys string
		want tally
	}{
		"other key": {"key: id", tally{}},
		"ignore":    {"key: n, on_delete: ignore", tally{lost: 10}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			in, l := newPGSource(t, harness.Postgres(t)), newCluster(t)
			out, output := newDBMirror(l)
			harness.SQLiteExec(t, out.path, "CREATE UNIQUE INDEX by_n ON t (n)")
			input := in.input("consume: capture_all")
			l.apply(input, strings.Replace(output, "key: id, %s", "key: n", 1))
			in.catchUp(out.ids)
			out.await(in.send(100))
			in.exec("DELETE FROM t WHERE id < 10")

			advised := take(t, remedy.DeleteLacksKey, dbAwaitError(l, "Then run"))
			l.writeRoute(input, strings.Replace(output, "key: id, %s", test.keys, 1))
			l.follow(advised)
			advised.check(t, tally{lost: len(in.catchUp(out.ids)) - 90}, test.want)
		})
	}
}

func TestPostgresWarnsOfMissingRows(t *testing.T) {
	t.Parallel()
	in, l := newPGSource(t, harness.Postgres(t)), newCluster(t)
	out := l.newTable()
	in.start(l, out, "consume: capture_new")
	dbWhilePaused(l, func() {
		in.exec("CREATE TABLE a (LIKE t INCLUDING ALL); " + dbInsert("a", in.next(10)))
		in.exec("ALTER PUBLICATION p ADD TABLE a")
	})

	advised := take(t, remedy.RowsMissing, dbAwaitWarning(l, "may have a gap"))
	l.writeRoute(in.input(dbSetting(t, advised)), out.output())
	l.follow(advised)
	out.await(109)
	advised.check(t, in.costIn(out), tally{twice: 100})
}

func TestPostgresKeyChangesDuringTheCopy(t *testing.T) {
	t.Parallel()
	in := newPGSource(t, harness.Postgres(t))
	dbTryBrokenCopy(t, in.dbSource, func() { in.exec("ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (n)") })
}

func TestPostgresSlotOfADeletedRoute(t *testing.T) {
	t.Parallel()
	in, l := newPGSource(t, harness.Postgres(t)), newCluster(t)
	out := l.newTable()
	in.start(l, out)
	l.must("mqbctl pause r")
	in.send(20)

	advised := take(t, remedy.SlotLeft, l.must("mqbctl delete r"))
	in.dropSlot(advised)
	l.apply(in.input(), out.output())
	advised.check(t, in.costIn(out), tally{lost: 20})
}

// The server writes 1 GiB of log.
//
//tier:soak
func TestPostgresSlotGrows(t *testing.T) {
	t.Parallel()
	in, l := newPGSource(t, harness.StartPostgres(t, "wal_init_zero=off")), newCluster(t)
	out := l.newTable()
	in.start(l, out)
	l.must("mqbctl pause r")
	in.send(20)
	for range 66 {
		in.exec("SELECT pg_logical_emit_message(true, 'filler', ''), pg_switch_wal()")
	}

	var said string
	harness.Eventually(t, patience, func() error {
		checks, _ := l.try("mqbctl doctor", "")
		for said = range strings.Lines(checks) {
			if strings.Contains(said, "--purge") {
				return nil
			}
		}

		return errors.New(checks)
	})

	advised := take(t, remedy.SlotGrows, said)
	l.follow(advised)
	if in.slots() != 0 {
		t.Error("the slot is still there")
	}

	l.apply(in.input(), out.output())
	advised.check(t, in.costIn(out), tally{lost: 20})
}

// One transaction moves 3,000 rows to keys that only the output has, and the route restarts before its last row.
//
//tier:soak
func TestPostgresSwapIsInterrupted(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"ignore", "copy"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const rows, shift = 3000, 10_000
			in, l := newPGSource(t, harness.Postgres(t)), newCluster(t)
			in.exec("ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (id) DEFERRABLE, REPLICA IDENTITY FULL")
			input := in.input("consume: capture_all")
			out, output := newDBMirror(l)
			l.apply(input, fmt.Sprintf(output, ""))
			out.await(in.send(rows))

			moved := numbers(shift, shift+rows-1)
			harness.SQLiteExec(t, out.path, dbInsert("t", moved))
			allow := dbRefuse(out, "NEW.n = -1")
			in.exec(fmt.Sprintf("UPDATE t SET id = id + %d WHERE id > 0; %s; UPDATE t SET id = %[1]d WHERE id = 0; DELETE FROM t WHERE id = -1", shift, dbInsert("t", []int{-1})))
			dbAwaitError(l, "not yet")
			dbWhilePaused(l, allow)

			advised := take(t, remedy.SwapInterrupted, l.awaitAdvice("on_truncate"))
			if name == "ignore" {
				advised = advised.between(t, "set on_truncate", "Otherwise")
				l.writeRoute(input, fmt.Sprintf(output, dbSetting(t, advised)))
			} else {
				advised = advised.between(t, "Otherwise empty the output", "")
				harness.SQLiteExec(t, out.path, "DELETE FROM t")
			}

			l.follow(advised)
			advised.check(t, compare(moved, in.catchUp(out.ids)), tally{})
		})
	}
}
