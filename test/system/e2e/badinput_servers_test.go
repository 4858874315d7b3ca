//go:build servers

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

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

		expectWords(t, text, append(c.words, "orders", "in.jsonl", "which keeps each bad record")...)
	}
}

// If the broker is down when a route starts, the route retries with back-off and shows the reason.
// When the broker comes back, the route continues by itself.
//
//tier:soak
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
