//go:build servers

package main

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/test/harness"
)

// blockedTable is a route whose 1,000 records are dead letters, and whose table is fixed. An insert of row
// 500 waits until release is called.
type blockedTable struct {
	*mendedRoute
	url  string
	lock *pgx.Conn
}

func newBlockedTable(t *testing.T, input string, fansOut bool) *blockedTable {
	b := &blockedTable{mendedRoute: newMendedRoute(t, input), url: harness.Postgres(t).NewDatabase(t)}
	harness.PostgresExec(t, b.url, "CREATE TABLE a (n int, x int); CREATE TABLE b (n int)")
	table := func(name string) string {
		return `sqlx: {url: "` + b.url + `", columns: auto, table: ` + name + `}, middlewares: [{buffer: {max_messages: 100, max_delay_ms: 1}}`
	}

	if fansOut {
		files := "{name: file, " + toFile("out") + "}, {name: parts, file: {path: DIR/parts, format: raw, name_by: source_position}}"
		output := "fanout: [" + files + ", {name: b, " + table("b") + "]}, {name: a, " + table("a") + "]}], middlewares: [" + dlqTo(letterFile) + "]"
		b.define(`{transform: {expression: "{n: upper(n)}"}}`, output)
		b.run()
		b.define(`{transform: {expression: "{n: n}"}}`, output)
	} else {
		harness.PostgresExec(t, b.url, "ALTER TABLE a ALTER n TYPE uuid USING NULL")
		b.define("", table("a")+", "+dlqTo(letterFile)+"]")
		b.run()
		harness.PostgresExec(t, b.url, "ALTER TABLE a ALTER n TYPE int USING NULL")
	}

	b.dlq(0, "\n1000 dead letters in", "list")

	b.lock = harness.PostgresConnect(t, b.url)
	b.execLocked(`CREATE FUNCTION hold() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_advisory_xact_lock(1); RETURN new; END';
		CREATE TRIGGER hold BEFORE INSERT ON a FOR EACH ROW WHEN (new.n = 500) EXECUTE FUNCTION hold(); SELECT pg_advisory_lock(1)`)

	return b
}

func (b *blockedTable) execLocked(sql string) {
	if _, err := b.lock.Exec(b.Context(), sql); err != nil {
		b.Fatal(err)
	}
}

func (b *blockedTable) release() { b.execLocked("SELECT pg_advisory_unlock(1)") }

// awaitBlocked returns the session, other than previous, that waits in the middle of a replay.
func (b *blockedTable) awaitBlocked(previous int) (pid int) {
	b.Helper()
	eventually(b.T, "a replay waits at row 500", func() bool {
		const query = `SELECT coalesce(max(pid), 0) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'advisory' AND pid <> $1`
		return b.lock.QueryRow(b.Context(), query, previous).Scan(&pid) == nil && pid > 0
	})

	if n := harness.PostgresValue[int](b.T, b.url, "SELECT count(*) FROM a"); n == 0 || n > 500 {
		b.Fatalf("%d rows are written, so this is not the middle", n)
	}

	return pid
}

// killInTheMiddle returns the session of the killed replay, which may still commit.
func (b *blockedTable) killInTheMiddle(replay *exec.Cmd) (session int) {
	b.Helper()
	if err := replay.Start(); err != nil {
		b.Fatal(err)
	}

	session = b.awaitBlocked(0)
	_ = replay.Process.Kill()
	_ = replay.Wait()

	return session
}

func (b *blockedTable) wantEachRowOnce(tables ...string) {
	b.Helper()
	for _, table := range tables {
		if got := harness.PostgresValue[string](b.T, b.url, "SELECT count(*) || ' ' || count(DISTINCT n) FROM "+table); got != "1000 1000" {
			b.Errorf("rows and distinct rows of %s: %s", table, got)
		}
	}

	if left := b.read("dead.jsonl"); left != "" {
		b.Errorf("the dlq is not empty: %.300s", left)
	}
}

func (b *blockedTable) wantEachLineOnce(pattern string) {
	b.Helper()
	var lines []string
	paths, _ := filepath.Glob(b.path(pattern))
	for _, path := range paths {
		lines = append(lines, strings.Fields(b.read(strings.TrimPrefix(path, b.dir)))...)
	}

	if all, distinct := len(lines), len(slices.Compact(slices.Sorted(slices.Values(lines)))); all != 1000 || distinct != 1000 {
		b.Errorf("%s has %d lines, and %d distinct ones", pattern, all, distinct)
	}
}

func TestAKilledReplayWritesEachLetterOnce(t *testing.T) {
	t.Parallel()
	for _, tables := range [][]string{{"a"}, {"a", "b"}} {
		t.Run("tables "+strings.Join(tables, " and "), func(t *testing.T) {
			b := newBlockedTable(t, numbered(0, 1000), len(tables) > 1)
			b.dlq(0, "\n1000  ", "list") // one group
			b.killInTheMiddle(ctlProcess(t, b.dlqArgs("replay", "--filter", "n < 800")...))
			b.release()

			b.dlq(0, "\n900 dead letters replayed (800 from an interrupted replay)", "replay", "--filter", "n % 2 == 0")
			b.dlq(0, "\n100 dead letters replayed\n", "replay")
			b.wantEachRowOnce(tables...)
			if len(tables) > 1 {
				b.wantEachLineOnce("out.replay-*")
				b.wantEachLineOnce("parts/*.bin")
			}
		})
	}
}

func TestALetterThatFailedAgainBeforeAKillIsWrittenOnceAfterAFix(t *testing.T) {
	t.Parallel()
	b := newBlockedTable(t, strings.Replace(numbered(0, 1000), `"n":501`, `"n":501,"x":[]`, 1), false)
	session := b.killInTheMiddle(ctlProcess(t, b.dlqArgs("replay")...))
	b.execLocked(fmt.Sprintf("SELECT pg_terminate_backend(%d); ALTER TABLE a ALTER x TYPE jsonb USING NULL", session))
	b.release()
	b.dlq(0, "\n1001 dead letters in", "list")

	b.dlq(0, "\n1001 dead letters replayed (1000 from an interrupted replay)\n", "replay")
	b.wantEachRowOnce("a")
}

func TestASecondReplayTakesOverFromTheFirst(t *testing.T) {
	t.Parallel()
	b := newBlockedTable(t, numbered(0, 1000), false)
	start := func() <-chan result {
		done := make(chan result, 1)
		go func() { done <- mqbctl(t, "", b.dlqArgs("replay")...) }()

		return done
	}

	first := start()
	session := b.awaitBlocked(0)
	second := start()
	b.awaitBlocked(session)
	b.release()

	wantResult(t, <-first, 5, "another replay of this dlq has taken over")
	wantResult(t, <-second, 0, "\n1000 dead letters replayed")
	b.wantEachRowOnce("a")
}
