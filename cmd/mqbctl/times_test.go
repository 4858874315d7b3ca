package main

import (
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cmd/mqbctl/internal/copycmd"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/datadir"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// day returns midnight of a day in March 2020.
func day(n int) time.Time { return time.Date(2020, 3, n, 0, 0, 0, 0, time.UTC) }

func sortedLines(text string) string {
	return strings.Join(slices.Sorted(slices.Values(strings.Fields(text))), " ")
}

// wantCopied copies to files, and compares their sorted records.
func wantCopied(t *testing.T, want, from string, flags ...string) result {
	t.Helper()
	dir := t.TempDir()
	_, r := copyFiles(t, dir, append([]string{"--connect-timeout", "1m", from, filepath.Join(dir, "${partition}.txt")}, flags...)...)
	files, _ := filepath.Glob(filepath.Join(dir, "*.txt"))
	var text []byte
	for _, file := range files {
		text = append(text, wholeFile(t, file)...)
	}

	if got := sortedLines(string(text)); r.code != 0 || got != want {
		t.Errorf("%v: got %q, want %q: %+v", flags, got, want, r)
	}

	return r
}

func wantFailure(t *testing.T, r result, code int, parts ...string) {
	t.Helper()
	if r.code != code || slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(r.err, part) }) {
		t.Errorf("want exit code %d and %q, got %+v", code, parts, r)
	}
}

func TestTimeIsStoredWithTheSeries(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	stored := func() lease.Route {
		t.Helper()
		kv, _, err := n.c.Get(t.Context(), n.keys.Route("r"))
		if err != nil || kv == nil {
			t.Fatal(kv, err)
		}

		decoded, _ := lease.Decode[lease.Route](kv.Value)
		return decoded
	}

	const file = "routes: {r: {input: {kafka: {url: '127.0.0.1:1', topic: t}}, output: null}}"
	if r := n.runCtl(t, file, "apply", "-", "--position", "2020-03-02"); !strings.Contains(r.out, "starts at 2020-03-02T00:00:00Z") {
		t.Fatalf("%+v", r)
	}

	first := stored()
	if !first.Since.Equal(day(2)) || first.Format != 1 {
		t.Errorf("stored %+v", first)
	}

	// The first release knows only these fields. It must refuse the spec, and keep the time if it pauses the route.
	type releasedRoute struct {
		UID, Series, Spec string
		Generation        uint64
	}
	released, _ := lease.Decode[releasedRoute](lease.Encode(first))
	if _, err := route.DecodeRoute("r", released.Spec, builtin.Registry()); err == nil {
		t.Errorf("the first release would run this from the wrong position:\n%s", released.Spec)
	}

	if got, err := lease.Decode[lease.Route](lease.Encode(released)); err != nil || !got.Since.Equal(day(2)) || got.Spec != first.Spec {
		t.Errorf("after a write of the first release: %+v, %v", got, err)
	}

	if r := n.runCtl(t, file, "apply", "-", "--position", "2020-03-01"); !strings.Contains(r.out, "keeps its position") {
		t.Errorf("the same file again: %+v", r)
	}

	n.runCtl(t, "", "checkpoint", "set", "r", "2020-03-03", "--dry-run")
	wantFailure(t, n.runCtl(t, "", "checkpoint", "set", "r", "9999-01-01", "-y"), 5, "is in the future")
	wantFailure(t, n.runCtl(t, "", "checkpoint", "set", "r", "17", "-y"), 2, "is not a time", "PARTITION VALUE")
	wantFailure(t, n.runCtl(t, "", "checkpoint", "set", "r", "", "1h", "-y"), 2, "partition is empty")
	wantFailure(t, n.runCtl(t, plain, "apply", "-", "--position", "1h"), 5, "static input cannot start or end at a time")
	if got := stored(); got.Series != first.Series {
		t.Errorf("the route was changed: %+v", got)
	}

	r := n.runCtl(t, "y\n", "checkpoint", "set", "r", "2020-03-03")
	if got := stored(); !got.Since.Equal(day(3)) || got.Series == first.Series || !strings.Contains(r.err, "Move all partitions of r to 2020-03-03T00:00:00Z?") {
		t.Errorf("%+v: %+v", got, r)
	}

	n.runCtl(t, "", "checkpoint", "reset", "r", "-y")
	if got := stored(); !got.Since.IsZero() {
		t.Errorf("after a reset: %+v", got)
	}
}

func TestCopyOfATableByTime(t *testing.T) {
	harness.LocalCases(t, "sqlite")
	t.Parallel()
	const rows = `INSERT INTO t VALUES (1, '2020-03-01 23:59:59.999'), (2, '2020-03-02 00:00:00'), (3, '2020-03-02 00:00:00'), (4, '2020-03-03 00:00:00')`
	postgres := func(columnType string) func(*testing.T) string {
		return func(t *testing.T) string {
			db := harness.Postgres(t).NewDatabase(t)
			harness.PostgresExec(t, db, "SET timezone = 'UTC'; CREATE TABLE t (id int PRIMARY KEY, at "+columnType+"); "+rows+
				"; DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET timezone = ''Asia/Tokyo''', current_database()); END $$")
			return db
		}
	}
	for name, create := range map[string]func(*testing.T) string{
		"timestamptz": postgres("timestamptz"), "timestamp": postgres("timestamp"), "date": postgres("date"),
		"mariadb": func(t *testing.T) string {
			server := harness.MariaDB(t)
			db := server.NewDatabase(t)
			harness.MariaDBExec(t, server.Connect(t, db), "CREATE TABLE t (id int PRIMARY KEY, at datetime(3)); "+rows)
			return server.URL(db)
		},
		"sqlite": func(t *testing.T) string {
			path := filepath.Join(t.TempDir(), "t.db")
			harness.SQLiteExec(t, path, "CREATE TABLE t (id INTEGER PRIMARY KEY, at TEXT); "+rows+"; UPDATE t SET at = '2020-03-01T22:00:00-02:00' WHERE id = 3")
			return "sqlite://" + path
		},
	} {
		harness.RunCase(t, name, func(t *testing.T) {
			t.Parallel()
			from := "sqlx:?table=t&url=" + url.QueryEscape(create(t))
			const onlyID = `|transform?mapping={"id":"id"}`
			wantCopied(t, `{"id":2} {"id":3}`, from+"&cursor_column=at"+onlyID, "--since", "2020-03-02", "--until", "2020-03-03")
			wantCopied(t, `{"id":4}`, from+"&cursor_column=at"+onlyID, "--since", "2020-03-02T00:00:01Z", "--drain")

			file := "routes: {r: {input: {sqlx: {url: '" + create(t) + "', table: t, cursor_column: id}}, output: null}}"
			wantFailure(t, newNode(t).runCtl(t, file, "apply", "-", "--position", "1h"), 5, "cursor_column id", "such as created_at")
		})
	}
}

func TestResumedCopyKeepsItsTimes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	db, out := filepath.Join(dir, "t.db"), filepath.Join(dir, "out.jsonl")
	harness.SQLiteExec(t, db, `CREATE TABLE t (id INTEGER PRIMARY KEY, at TEXT); INSERT INTO t VALUES (1, datetime('now', '-9 hours')),
		(2, datetime('now', '-7 hours')), (3, datetime('now', '-5 hours')), (4, datetime('now', '-3 hours')), (5, datetime('now', '-1 hours'))`)
	from := "sqlite://" + db + `?table=t&cursor_column=at|transform?mapping={"id":"id"}`
	wantIDs := func(want string, flags ...string) {
		t.Helper()
		_, r := copyFiles(t, dir, append([]string{from, out, "--resume"}, flags...)...)
		if got := strings.NewReplacer(`{"id":`, "", "}\n", "").Replace(string(wholeFile(t, out))); r.code != 0 || got != want {
			t.Fatalf("%v: got %s, want %s: %+v", flags, got, want, r)
		}
	}

	wantIDs("2", "--since", "8h", "--until", "2h", "--limit", "1")
	_, r := copyFiles(t, dir, from, out, "--resume", "--since", "10h")
	wantFailure(t, r, 5, "the copy began with --since")

	// As if the copy had begun two hours ago.
	_, stateDir := datadir.FindCopy(filepath.Join(dir, "state"), from, out, "")
	var times copycmd.Times
	err := times.Resume(stateDir)
	times.Until.Time = times.Until.Time.Add(-2 * time.Hour)
	if err := errors.Join(err, times.Save(stateDir)); err != nil {
		t.Fatal(err)
	}

	wantIDs("23", "--since", "8h", "--until", "2h")
	wantIDs("234", "--until", "2h") // the copy was complete, so this is a new end
}

func TestTimesAreRefusedBeforeAnythingConnects(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, c := range []struct {
		args string
		code int
		want string
	}{
		{"in.csv --since 1h", 5, "filter on a field"},
		{"amqp://127.0.0.1:1?queue=q --until 1h", 5, "AMQP input cannot start or end at a time"},
		{"redis://127.0.0.1:1?stream=s --since 1h", 5, "no_group=true"},
		{"nats://127.0.0.1:1/a?stream=s&consumer=c --since 1h", 5, "remove consumer"},
		{"kafka://127.0.0.1:1/t --since yesterday", 2, "a duration ago such as"},
		{"kafka://127.0.0.1:1/t --since 9999-01-01", 2, "in the future"},
		{"kafka://127.0.0.1:1/t --since 1h --until 2h", 2, "is not before --until"},
		{"kafka://127.0.0.1:1/t --until 2h --drain=false", 2, "exclude each other"},
	} {
		_, r := copyFiles(t, dir, append(strings.Fields(c.args), "--to", filepath.Join(dir, "out.jsonl"))...)
		wantFailure(t, r, c.code, c.want)
	}

	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("files were created: %v", left)
	}
}
