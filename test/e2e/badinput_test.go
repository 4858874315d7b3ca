package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/checker"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// runCtl runs mqbctl without a cluster. It returns its exit code and its output.
func runCtl(t *testing.T, args ...string) (int, string) {
	t.Helper()
	out, err := fleet.Run(t.Context(), filepath.Join(fleettest.Build(t, fleettest.Hooks), "mqbctl"), args...)
	var exit *fleet.ExitError
	switch {
	case errors.As(err, &exit):
		return exit.Code, string(out) + exit.Stderr
	case err != nil:
		t.Fatal(err)
	}

	return 0, string(out)
}

func expectWords(t *testing.T, text string, words ...string) {
	t.Helper()
	for _, w := range words {
		if !strings.Contains(text, w) {
			t.Errorf("the output does not contain %q:\n%s", w, text)
		}
	}
}

// validate reports all configuration errors at once, each with its place.
func TestInvalidSpecsNameFileLineColumnAndTheNearestKey(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	spec := fleettest.Write(t, dir, "bad.yaml", `routes:
  r:
    input:
      file: {path: "in.csv", fromat: csv}
    output:
      file: {path: out, format: raw, name_by: source_position}
    batch_size: many
    shared_storage: true
`)
	code, text := runCtl(t, "validate", spec)
	if code != 3 {
		t.Errorf("exit %d, want 3", code)
	}

	expectWords(t, text, "bad.yaml:4:", "fromat", "format", "bad.yaml:7:", "batch_size")
}

// A dlq is opened at the first dead letter, perhaps at night. validate --connect finds its errors
// before that.
func TestADLQThatCannotBeReachedIsFoundByValidateConnect(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	spec := fleettest.Write(t, dir, "spec.yaml", fmt.Sprintf(`input: {static: x}
output:
  middlewares: [{dlq: {endpoint: {kafka: {url: "127.0.0.1:1", topic: dead}}}}]
  file: {path: %q, format: raw}
`, filepath.Join(dir, "out.jsonl")))
	code, text := runCtl(t, "validate", spec, "--connect")
	if code != 4 {
		t.Errorf("exit %d, want 4", code)
	}

	expectWords(t, text, "dlq", "127.0.0.1:1")
}

// Each mistake is named with the route, the place and what to do.
func TestMistakesWithTablesAreFoundByValidateConnect(t *testing.T) {
	t.Parallel()
	db := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, db, "CREATE TABLE t (id int, name text)")
	dir := t.TempDir()
	csv := filepath.Dir(fleettest.CSV(t, dir, "a.csv", 0, 1))
	fleettest.CSV(t, dir, "b.csv", 0, 1)
	for name, c := range map[string]struct {
		input, output string
		words         []string
	}{
		"no unique key behind ON CONFLICT": {
			"static: x", fmt.Sprintf(`sqlx: {url: %q, insert_query: "INSERT INTO t (id) VALUES (${payload:id}) ON CONFLICT (id) DO NOTHING"}`, db),
			[]string{"orders output: ", "the insert_query into t", "create a unique index on exactly the columns after ON CONFLICT"},
		},
		"no unique index for key": {
			"static: x", fmt.Sprintf(`sqlx: {url: %q, table: t, columns: auto, key: id}`, db),
			[]string{"orders output: ", `"public"."t"`, "exactly the key (id)", `CREATE UNIQUE INDEX ON "public"."t" ("id")`},
		},
		"no replica identity": {
			fmt.Sprintf(`postgres_cdc: {url: %q, publication: p, create_publication: true, publication_tables: t}`, db), `"null": {}`,
			[]string{"orders input: ", "no replica identity in t", "add a primary key"},
		},
		"a load of two partitions": {
			fmt.Sprintf(`file: {path: "%s/*.csv", format: csv}`, csv), fmt.Sprintf(`sqlx: {url: %q, table: t, columns: auto, load_mode: replace}`, db),
			[]string{"orders input: ", "load_mode needs an input with one partition", "a.csv", "endpoints of a sequence"},
		},
	} {
		spec := fleettest.Write(t, t.TempDir(), "spec.yaml", fmt.Sprintf("routes:\n  orders:\n    exit_on_empty: true\n    input: {%s}\n    output: {%s}\n", c.input, c.output))
		code, text := runCtl(t, "validate", spec, "--connect")
		if code != 3 {
			t.Errorf("%s: exit %d, want 3", name, code)
		}

		expectWords(t, text, c.words...)
	}
}

// The message names the record, the table, the field and the problem.
func TestValuesThatDoNotFitTheirColumnAreNamed(t *testing.T) {
	t.Parallel()
	db := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, db, "CREATE TABLE t (id int, name text)")
	for _, c := range []struct {
		record, output string
		words          []string
	}{
		{`{"id": "seven"}`, `table: t, columns: auto`, []string{"invalid input syntax for type integer", "COPY t, line", "column id"}},
		{`{"id": "seven"}`, `insert_query: "INSERT INTO t (id) VALUES (${payload:id})"`, []string{"invalid input syntax for type integer", "table t: ${payload:id}"}},
		{`{"name": "a\u0000"}`, `table: t, columns: auto`, []string{`table "public"."t": field "name" contains a NUL character`, "make the column bytea"}},
		{`{"name": "a\u0000"}`, `insert_query: "INSERT INTO t (name) VALUES (${payload:name})"`, []string{"table t: ", "name", "contains a NUL character"}},
	} {
		dir := t.TempDir()
		in := fleettest.Write(t, dir, "in.jsonl", "{\"id\": 1}\n"+c.record+"\n")
		spec := fleettest.Write(t, dir, "spec.yaml", fmt.Sprintf("routes:\n  orders:\n    input: {file: {path: %q, format: raw}}\n    output: {sqlx: {url: %q, %s}}\n", in, db, c.output))
		code, text := runCtl(t, "run", spec, "--data-dir", filepath.Join(dir, "state"))
		if code != 1 {
			t.Errorf("%s: exit %d, want 1", c.record, code)
		}

		expectWords(t, text, append(c.words, "orders", "in.jsonl", "send bad records to a dlq")...)
	}
}

func TestMissingFileIsFoundByValidateConnectAndByRun(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	spec := fleettest.Write(t, dir, "spec.yaml", fleettest.Parts("r", filepath.Join(dir, "absent.csv"), filepath.Join(dir, "out")))
	if code, text := runCtl(t, "validate", spec); code != 0 {
		t.Errorf("validate alone looked at the file: exit %d: %s", code, text)
	}

	code, text := runCtl(t, "validate", spec, "--connect")
	if code == 0 {
		t.Error("validate --connect found nothing")
	}

	expectWords(t, text, "absent.csv")
}

func TestUnreachableSystemsAreNamedByValidateConnect(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	addr := freeAddress(t)
	spec := fleettest.Write(t, dir, "spec.yaml", fmt.Sprintf(`routes:
  r:
    input:
      kafka: {url: "%s", topic: orders}
    output:
      sqlx: {url: "postgres://mqb:secret@%s/db", table: orders}
`, addr, addr))
	code, text := runCtl(t, "validate", spec, "--connect")
	if code == 0 {
		t.Error("validate --connect found nothing")
	}

	expectWords(t, text, addr)
	if strings.Contains(text, "secret") {
		t.Errorf("the password is printed:\n%s", text)
	}
}

// If the broker is down when a route starts, the route retries with back-off and shows the reason.
// When the broker comes back, the route continues by itself.
func TestUnreachableBrokerAtStartIsRetriedWithBackoff(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, fleettest.Hooks)
	fleettest.Start(t, f, "n1")
	pg := harness.Postgres(t)
	db := pg.NewDatabase(t)
	harness.PostgresExec(t, db, `CREATE TABLE orders (id bigint)`)
	kafka := harness.StartKafka(t, harness.KafkaOptions{})
	topic := kafka.Topic(t, 1)
	kafka.ProduceN(t, topic, 0, 0, 10)
	harness.PostgresExec(t, db, `CREATE TABLE payloads (payload text)`)
	kafka.Process().Kill()
	fleettest.Apply(t, f, fmt.Sprintf(`routes:
  r:
    input:
      kafka: {url: "%s", topic: "%s", group_id: g}
    output:
      sqlx: {url: "%s", table: payloads}
`, kafka.Addr, topic, db))
	fleettest.Must(t, fleet.Eventually(t.Context(), time.Minute, func() error {
		out, err := f.Ctl(t.Context(), "routes", "-o", "json")
		if err == nil && !strings.Contains(string(out), kafka.Addr) {
			err = fmt.Errorf("the reason is not shown: %s", out)
		}

		return err
	}))
	kafka.Restart(t)
	fleettest.Must(t, fleet.Eventually(t.Context(), time.Minute, func() error {
		if n := harness.PostgresValue[int](t, db, `SELECT count(*) FROM payloads`); n != 10 {
			return fmt.Errorf("%d rows", n)
		}

		return nil
	}))
}

// A malformed row stops the route, with file, line and byte in the error. With on_error: drop, only
// that row is lost (invariant 12).
func TestMalformedRowCostsThatRowAlone(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in := fleettest.Write(t, dir, "in.csv", "id,note\n1,a\n2,b\n3,c,too,many\n4,d\n")
	csv := func(extra ...string) string {
		return strings.Replace(fleettest.Parts("r", in, filepath.Join(dir, "out"), extra...), "format: csv", "format: csv, csv: {on_mismatch: fail}", 1)
	}
	spec := fleettest.Write(t, dir, "stop.yaml", csv())
	code, text := runCtl(t, "run", spec, "--data-dir", filepath.Join(dir, "state"))
	if code != 1 {
		t.Errorf("exit %d, want 1: %s", code, text)
	}

	expectWords(t, text, "in.csv:4", "byte 16", "on_error")
	r, err := checker.Parts(filepath.Join(dir, "out"), 2)
	fleettest.Must(t, err)
	if !r.OK() {
		t.Errorf("the good rows before it: %s", r)
	}

	spec = fleettest.Write(t, dir, "drop.yaml", csv("on_error: drop"))
	if code, text := runCtl(t, "run", spec, "--data-dir", filepath.Join(dir, "state")); code != 0 {
		t.Errorf("exit %d: %s", code, text)
	}

	r, err = checker.Parts(filepath.Join(dir, "out"), 4)
	fleettest.Must(t, err)
	if r.Records != 3 || r.Missing != 1 || r.Doubled != 0 {
		t.Errorf("with on_error: drop: %s", r)
	}
}

func TestRecordOverMaxRecordBytesCostsThatRecordAlone(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in := fleettest.Write(t, dir, "in.jsonl", `{"id":1}`+"\n"+`{"id":2,"pad":"`+strings.Repeat("x", 5000)+`"}`+"\n"+`{"id":3}`+"\n")
	spec := func(extra ...string) string {
		return strings.Replace(fleettest.Parts("r", in, filepath.Join(dir, "out"), append(extra, "max_record_bytes: 4096")...), "format: csv", "format: strict_json", 1)
	}
	code, text := runCtl(t, "run", fleettest.Write(t, dir, "stop.yaml", spec()), "--data-dir", filepath.Join(dir, "state"))
	if code != 1 {
		t.Errorf("exit %d, want 1: %s", code, text)
	}

	expectWords(t, text, "in.jsonl:2", "max_record_bytes")
	if code, text := runCtl(t, "run", fleettest.Write(t, dir, "drop.yaml", spec("on_error: drop")), "--data-dir", filepath.Join(dir, "state")); code != 0 {
		t.Errorf("exit %d: %s", code, text)
	}

	r, err := checker.Parts(filepath.Join(dir, "out"), 3)
	fleettest.Must(t, err)
	if r.Records != 2 || r.Doubled != 0 {
		t.Errorf("with on_error: drop: %s", r)
	}
}

// The route waits while the disk is full. When there is space again, it continues by itself and
// loses or repeats nothing.
func TestDiskFullWhileWritingAPartLosesNothing(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, fleettest.Hooks)
	fleettest.Start(t, f, "n1")
	disk := filepath.Join(f.Dir, "disk")
	fleettest.Must(t, os.MkdirAll(disk, 0o755))
	if out, err := exec.Command("mount", "-t", "tmpfs", "-o", "size=2m", "tmpfs", disk).CombinedOutput(); err != nil {
		t.Fatalf("mount: %v: %s", err, out)
	}

	t.Cleanup(func() { f.KillAll(); _ = exec.Command("umount", disk).Run() })
	in := fleettest.CSV(t, f.Dir, "in.csv", 1, 60_000) // ~2.5 MB as JSON
	filler := fleettest.Write(t, disk, "filler", strings.Repeat("x", 1<<20))
	out := filepath.Join(disk, "out")
	fleettest.Apply(t, f, fleettest.Parts("r", in, out, "roll: {bytes: 256KiB}"))
	fleettest.Must(t, fleet.Eventually(t.Context(), time.Minute, func() error {
		s, err := f.Ctl(t.Context(), "leases", "-o", "json")
		if err == nil && !strings.Contains(string(s), "no space left on device") {
			err = fmt.Errorf("the full disk is not shown: %s", s)
		}

		return err
	}))
	fleettest.Must(t, os.Remove(filler))
	if o, err := exec.Command("mount", "-o", "remount,size=16m", disk).CombinedOutput(); err != nil {
		t.Fatalf("remount: %v: %s", err, o)
	}

	fleettest.Must(t, f.Until(t.Context(), 2*time.Minute, "r is done", func(l fleet.Leases) bool { return l.Count("done", "") == 1 }))
	fleettest.CheckParts(t, out, 60_000)
	fleettest.NoSpools(t, out)
}
