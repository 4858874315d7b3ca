//go:build servers

package advice

import (
	"encoding/base64"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// newCheckedTable returns a table that refuses the ids 2 and 4, and the input of the ids 1 to 5.
func newCheckedTable(l *lab) (out table, input string) {
	l.t.Helper()
	out = l.newTable()
	harness.SQLiteExec(l.t, out.path, "CREATE TRIGGER odd BEFORE INSERT ON t WHEN NEW.id IN (2, 4) BEGIN SELECT RAISE(ABORT, 'refused'); END")
	path := fleettest.Write(l.t, l.Dir, "in.csv", "id\n1\n2\n3\n4\n5\n")
	return out, fmt.Sprintf("input: {file: {path: %q, format: csv}}", path)
}

func wantNoDropping(t *testing.T, a advice) {
	t.Helper()
	if regexp.MustCompile(`on.error:? drop`).MatchString(a.text) {
		t.Errorf("the record is not at fault, but mqb advises dropping it: %s", a.text)
	}
}

const fileDLQ = "steps: [dlq: {endpoint: {file: {path: dead.jsonl, format: json}}}]"

func TestRefusedRecordIsSetAsideOrFixed(t *testing.T) {
	t.Parallel()
	l := newCluster(t)
	out, input := newCheckedTable(l)
	l.apply(input, out.output())

	advised := take(t, remedy.RecordRefused, l.awaitAdvice("set-aside"))
	setAside := advised.between(t, "or run", "; or add")
	l.follow(setAside)
	out.await(3)
	if kept := l.must("mqbctl dlq list r"); !strings.Contains(setAside.text, "keeps 1 record") || !strings.Contains(kept, "1 dead letter") {
		t.Errorf("the advice is %q, and the dlq has:\n%s", setAside.text, kept)
	}

	harness.SQLiteExec(t, out.path, "DROP TRIGGER odd")
	fix := advised.between(t, "Fix", "; or run")
	l.follow(fix)
	l.must("mqbctl dlq replay r")
	fix.check(t, compare(numbers(1, 5), out.await(5)), tally{})
}

func TestRefusedRecordsAreDropped(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	out, input := newCheckedTable(l)
	l.writeRoute("exit_on_empty: true", input, out.output())

	advised := take(t, remedy.RecordRefused, l.fails("mqbctl run routes.yaml")).between(t, "on_error: drop", "")
	l.writeRoute("exit_on_empty: true", "on_error: drop", input, out.output())
	l.must("mqbctl run routes.yaml")
	advised.check(t, compare(numbers(1, 5), out.ids()), tally{lost: 2})
}

// sqlOutput is a database of any system.
type sqlOutput struct {
	url  string
	exec func(statement string)
	// count returns the rows of table t, and their different ids.
	count func() string
}

const countRows = "SELECT concat(count(*), ' ', count(DISTINCT id)) FROM t"

var sqlOutputs = map[string]func(t *testing.T) sqlOutput{
	"sqlite": func(t *testing.T) sqlOutput {
		path := filepath.Join(t.TempDir(), "out.db")
		return sqlOutput{"sqlite://" + path, func(s string) { harness.SQLiteExec(t, path, s) }, func() string { return harness.SQLiteValue[string](t, path, countRows) }}
	},
	"postgres": func(t *testing.T) sqlOutput {
		url := harness.Postgres(t).NewDatabase(t)
		return sqlOutput{url, func(s string) { harness.PostgresExec(t, url, s) }, func() string { return harness.PostgresValue[string](t, url, countRows) }}
	},
	"mariadb": func(t *testing.T) sqlOutput {
		server := harness.MariaDB(t)
		name := server.NewDatabase(t)
		conn := server.Connect(t, name)
		return sqlOutput{server.URL(name), func(s string) { harness.MariaDBExec(t, conn, s) }, func() string { return harness.MariaDBValue[string](t, conn, countRows) }}
	},
}

func (o sqlOutput) settings() string {
	return fmt.Sprintf("sqlx: {url: %q, table: t, columns: auto, on_mismatch: fail}", o.url)
}

// cost compares the table with an input of so many records.
func (o sqlOutput) cost(t *testing.T, sent int) tally {
	t.Helper()
	var rows, different int
	_, err := fmt.Sscan(o.count(), &rows, &different)
	fleettest.Must(t, err)
	return tally{lost: sent - different, twice: rows - different}
}

// createFamily creates a table that refers to itself. Without the index, SQLite would scan it for each row.
func createFamily(out sqlOutput) {
	out.exec("CREATE TABLE t (id integer PRIMARY KEY, parent integer, FOREIGN KEY (parent) REFERENCES t (id))")
	out.exec("CREATE INDEX children ON t (parent)")
}

// familyRows are more than a transaction takes, since a server may check its keys only after a statement.
const familyRows = 40_000

// writeChildFirst writes in.csv, whose second row refers to the last one.
func writeChildFirst(l *lab) {
	l.t.Helper()
	var lines strings.Builder
	fmt.Fprintf(&lines, "id,parent\n1,1\n2,%d\n", familyRows)
	for _, id := range numbers(3, familyRows) {
		fmt.Fprintf(&lines, "%d,1\n", id)
	}

	fleettest.Write(l.t, l.Dir, "in.csv", lines.String())
}

//tier:soak mariadb
func TestChildBeforeItsParentInOneFile(t *testing.T) {
	t.Parallel()
	for system, open := range sqlOutputs {
		t.Run(system, func(t *testing.T) {
			t.Parallel()
			l, out := newLab(t), open(t)
			createFamily(out)

			writeChildFirst(l)

			const input = "input: {file: {path: in.csv, format: csv}}"
			l.writeRoute("exit_on_empty: true", input, "output: {"+out.settings()+"}")
			advised := take(t, remedy.ParentMissing, l.fails("mqbctl run routes.yaml"))
			wantNoDropping(t, advised)

			l.writeRoute("exit_on_empty: true", input, "output: {"+out.settings()+", "+fileDLQ+"}")
			l.must("mqbctl run routes.yaml")
			l.follow(advised)
			advised.check(t, out.cost(t, familyRows), tally{})
		})
	}
}

func TestChildBeforeItsParentInACopy(t *testing.T) {
	t.Parallel()
	l, out := newLab(t), sqlOutputs["sqlite"](t)
	createFamily(out)
	writeChildFirst(l)
	l.words["SOURCE"], l.words["TARGET"] = "in.csv", out.url+"?table=t&columns=auto"

	command := l.fillIn("mqbctl copy SOURCE TARGET")
	advised := take(t, remedy.ParentMissing, l.fails(command))
	wantNoDropping(t, advised)

	l.must(command + " --resume " + regexp.MustCompile(`--dlq [\w.]+`).FindString(advised.text))
	l.follow(advised)
	advised.check(t, out.cost(t, familyRows), tally{})
}

func TestParentTableIsLoadedLater(t *testing.T) {
	t.Parallel()
	l := newCluster(t)
	out := l.newTable()
	harness.SQLiteExec(t, out.path, "DROP TABLE t; CREATE TABLE p (id integer PRIMARY KEY); CREATE TABLE t (id integer REFERENCES p); INSERT INTO p VALUES (1)")
	l.apply(fmt.Sprintf("input: {file: {path: %q, format: csv}}", fleettest.Write(t, l.Dir, "in.csv", "id\n1\n2\n3\n")), out.output())

	advised := take(t, remedy.ParentMissing, l.awaitAdvice("mqbctl resume"))
	wantNoDropping(t, advised)
	if said, _ := l.try("mqbctl doctor", ""); !strings.Contains(said, "too early for the foreign key") {
		t.Errorf("the doctor has other advice:\n%s", said)
	}

	harness.SQLiteExec(t, out.path, "INSERT INTO p VALUES (2), (3)")
	l.follow(advised.between(t, "write the rows", "; if"))
	advised.check(t, compare(numbers(1, 3), out.await(3)), tally{})
}

//tier:soak mariadb.*
func TestTableLacksSomething(t *testing.T) {
	t.Parallel()
	for title, c := range map[string]struct{ table, says, fix string }{
		"sqlite column": {"CREATE TABLE t (id integer)", "add the column", "ALTER TABLE t ADD note text"},
		"postgres partition": {
			"CREATE TABLE t (id integer, note text) PARTITION BY RANGE (id); CREATE TABLE t1 PARTITION OF t FOR VALUES FROM (1) TO (2)",
			"create the partition", "CREATE TABLE t2 PARTITION OF t FOR VALUES FROM (2) TO (9)",
		},
		"mariadb partition": {
			"CREATE TABLE t (id integer, note text) PARTITION BY RANGE (id) (PARTITION t1 VALUES LESS THAN (2))",
			"create the partition", "ALTER TABLE t ADD PARTITION (PARTITION t2 VALUES LESS THAN (9))",
		},
	} {
		t.Run(title, func(t *testing.T) {
			t.Parallel()
			l, out := newLab(t), sqlOutputs[strings.Fields(title)[0]](t)
			out.exec(c.table)
			fleettest.Write(t, l.Dir, "in.jsonl", `{"id":1}`+"\n"+`{"id":2,"note":"a"}`+"\n"+`{"id":3}`+"\n")
			l.writeRoute("exit_on_empty: true", "input: {file: {path: in.jsonl, format: raw}}", "output: {"+out.settings()+"}")

			advised := take(t, remedy.SetupRefusesRecord, l.fails("mqbctl run routes.yaml")).between(t, c.says, "")
			wantNoDropping(t, advised)
			out.exec(c.fix)
			l.must("mqbctl run routes.yaml")
			advised.check(t, out.cost(t, 3), tally{})
		})
	}
}

func TestFieldWithoutColumnIsLeftOut(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	out, input := l.newTable(), "input: {file: {path: in.jsonl, format: raw}}"
	fleettest.Write(t, l.Dir, "in.jsonl", `{"id":1,"note":"a"}`+"\n"+`{"id":2}`+"\n")
	l.writeRoute("exit_on_empty: true", input, strings.Replace(out.output(), "on_mismatch: warn", "on_mismatch: fail", 1))

	advised := take(t, remedy.ColumnMissing, l.fails("mqbctl run routes.yaml")).between(t, "with on_mismatch: warn", "; or add")
	l.writeRoute("exit_on_empty: true", input, out.output())
	l.must("mqbctl run routes.yaml " + regexp.MustCompile(`--position \w+`).FindString(advised.text))
	advised.check(t, compare(numbers(1, 2), out.ids()), tally{})
}

func TestDecryptionKeyIsWrong(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	out := l.newTable()
	key := func(letter string) string {
		return base64.StdEncoding.EncodeToString([]byte(strings.Repeat(letter, 32)))
	}
	fleettest.Write(t, l.Dir, "in.csv", "id\n1\n2\n")
	l.writeRoute("exit_on_empty: true", "input: {file: {path: in.csv, format: csv}}", fmt.Sprintf("output: {file: {path: sealed.jsonl}, steps: [encryption: {key: %q}]}", key("a")))
	l.must("mqbctl run routes.yaml --data-dir sealing")

	const input = "input: {file: {path: sealed.jsonl}, steps: [encryption: {key: %q, on_error: fail}]}"
	l.writeRoute("exit_on_empty: true", fmt.Sprintf(input, key("b")), out.output())
	advised := take(t, remedy.SetupRefusesRecord, l.fails("mqbctl run routes.yaml"))
	wantNoDropping(t, advised)

	l.writeRoute("exit_on_empty: true", fmt.Sprintf(input, key("a")), out.output())
	l.must("mqbctl run routes.yaml")
	advised.check(t, compare(numbers(1, 2), out.ids()), tally{})
}

func TestProtobufFieldIsUnknown(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	out := l.newTable()
	fleettest.Write(t, l.Dir, "old.proto", `syntax = "proto3"; message Order { int32 id = 1; }`)
	fleettest.Write(t, l.Dir, "in.bin", "\x08\x01\n\x08\x02\x10\x07\n") // the second message has a field 2

	const input = "input: {file: {path: in.bin, format: raw, encoding: utf-8}, steps: [protobuf: {schema_file: old.proto, unknown_fields: %s}]}"
	l.writeRoute("exit_on_empty: true", fmt.Sprintf(input, "fail"), out.output())
	advised := take(t, remedy.FieldUnknown, l.fails("mqbctl run routes.yaml"))
	wantNoDropping(t, advised)

	l.writeRoute("exit_on_empty: true", fmt.Sprintf(input, "skip"), out.output())
	l.must("mqbctl run routes.yaml")
	advised.check(t, compare(numbers(1, 2), out.ids()), tally{})
}

// tombstoneInput has the records 1 and 3, and a tombstone between them. Further steps follow.
func tombstoneInput(l *lab, steps string) string {
	l.t.Helper()
	fleettest.Write(l.t, l.Dir, "in.jsonl", `{"id":1}`+"\n"+`{"id":2}`+"\n"+`{"id":3}`+"\n")
	return `input: {file: {path: in.jsonl, format: raw}, steps: [set_key: id, set_tombstone: id == 2, ` + steps + "]}"
}

func TestTombstonePassesAFilter(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	out := l.newTable()
	l.writeRoute("exit_on_empty: true", "on_error: drop", tombstoneInput(l, "filter: id > 0"), `output: {"null": {}}`)
	advised := take(t, remedy.TombstonePassed, l.must("mqbctl run routes.yaml --data-dir first"))

	l.writeRoute("exit_on_empty: true", tombstoneInput(l, "on_tombstone: skip, filter: id > 0"), out.output())
	l.must("mqbctl run routes.yaml")
	advised.between(t, "on_tombstone: skip", ")").check(t, compare(numbers(1, 3), out.ids()), tally{lost: 1})
}

func TestTombstoneStopsARoute(t *testing.T) {
	t.Parallel()
	l, server := newLab(t), harness.Redis(t)
	output := fmt.Sprintf(`output: {redis_keys: {url: %q, key: "tombstones:${message:key}"}}`, server.URL())
	l.writeRoute("exit_on_empty: true", tombstoneInput(l, ""), output)
	advised := take(t, remedy.TombstoneUnexpected, l.fails("mqbctl run routes.yaml"))
	wantNoDropping(t, advised)

	l.writeRoute("exit_on_empty: true", tombstoneInput(l, "on_tombstone: skip"), output)
	l.must("mqbctl run routes.yaml")
	keys, err := server.Must(t, "EXISTS", "tombstones:1", "tombstones:2", "tombstones:3").AsInt64()
	fleettest.Must(t, err)
	advised.between(t, "on_tombstone: skip", ")").check(t, tally{lost: 3 - int(keys)}, tally{lost: 1})
}
