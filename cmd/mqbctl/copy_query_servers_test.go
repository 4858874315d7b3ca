//go:build servers

package main

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

func wantDuckDB(t *testing.T, query, want string) {
	t.Helper()
	const script = "import duckdb, sys; duckdb.execute('SET enable_progress_bar = false'); print(duckdb.execute(sys.argv[1]).fetchall())"
	got, err := exec.CommandContext(t.Context(), harness.FormatPeers(t), "-c", script, query).CombinedOutput()
	if err != nil || strings.TrimSpace(string(got)) != want {
		t.Errorf("%s: got %s (%v), want %s", query, got, err, want)
	}
}

func TestAQueryKeepsItsTypesInParquetEvenWithoutRows(t *testing.T) {
	t.Parallel()
	url, dir := harness.Postgres(t).NewDatabase(t), t.TempDir()
	harness.PostgresExec(t, url, `CREATE TABLE orders (id int, amount numeric(12,2)); CREATE TABLE parcels (id int, sent date NOT NULL);
		INSERT INTO orders VALUES (1, 1.5), (2, 2); INSERT INTO parcels VALUES (1, '2026-01-31')`)

	out := filepath.Join(dir, "report.parquet")
	for condition, want := range map[string]string{"true": "'1 1.50 2026-01-31,2 2.00'", "false": "None"} {
		mustCopy(t, dir, url, out, "--overwrite", "--query", "SELECT * FROM orders LEFT JOIN parcels USING (id) WHERE "+condition)
		wantDuckDB(t, "SELECT typeof(any_value(COLUMNS(*))), string_agg(concat_ws(' ', id, amount, sent) ORDER BY id) FROM '"+out+"'",
			"[('INTEGER', 'DECIMAL(12,2)', 'DATE', "+want+")]")
	}
}

func TestAQueryThatLosesItsConnectionWritesEachRowOnce(t *testing.T) {
	t.Parallel()
	url, dir := harness.Postgres(t).NewDatabase(t), t.TempDir()
	holder := harness.PostgresConnect(t, url)
	if _, err := holder.Exec(t.Context(), "SELECT pg_advisory_lock(4000)"); err != nil {
		t.Fatal(err)
	}

	out, done := filepath.Join(dir, "out.csv"), make(chan result, 1)
	go func() {
		done <- mqbctl(t, "", "copy", "--data-dir", dir, url, out, "--query",
			"SELECT id FROM generate_series(1, 5000) id WHERE id <> 4000 OR pg_advisory_xact_lock(id)::text = ''")
	}()

	eventually(t, "the query waits after some rows", func() bool {
		return contentOf(out) != "" && harness.PostgresValue[int](t, url, `SELECT count(pg_terminate_backend(pid, 10000)) FROM pg_stat_activity
			WHERE datname = current_database() AND wait_event = 'advisory'`) > 0
	})
	_ = holder.Close(t.Context())

	want := []byte("id\n")
	for id := range 5000 {
		want = fmt.Appendln(want, id+1)
	}

	if r := <-done; r.code != 0 || contentOf(out) != string(want) {
		t.Errorf("%d of %d bytes: %+v", len(contentOf(out)), len(want), r)
	}
}
