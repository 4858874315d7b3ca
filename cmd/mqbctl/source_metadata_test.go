package main

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

func TestSourceMetadataOfATableReachesTheOutput(t *testing.T) {
	t.Parallel()
	for keys, want := range map[string]string{
		"cursor_column: id, source_metadata: true":                         "orders 3,orders 7",
		"cursor_column: code, source_metadata: true":                       "orders 012,orders mqb:x",
		"order_column: id, delete_after_read: true, source_metadata: true": "orders 3,orders 7",
		"cursor_column: id": "none,none",
	} {
		dir := t.TempDir()
		in, out := writeInput(t, dir, "in.db", ""), writeInput(t, dir, "out.db", "")
		harness.SQLiteExec(t, in, "CREATE TABLE orders (id integer PRIMARY KEY AUTOINCREMENT, code text NOT NULL UNIQUE); INSERT INTO orders VALUES (3, '012'), (7, 'mqb:x')")
		harness.SQLiteExec(t, out, "CREATE TABLE seen (name text, place text)")
		file := writeInput(t, dir, "r.yaml", fmt.Sprintf(`input: {sqlx: {url: "sqlite://%s", table: orders, %s}}
output: {sqlx: {url: "sqlite://%s", insert_query: "INSERT INTO seen (name, place) VALUES (${metadata:mqb.src.sqlx_table}, ${metadata:mqb.src.sqlx_cursor})"}}
`, in, keys, out))

		if r := mqbctl(t, "", "run", file, "--data-dir", filepath.Join(dir, "state")); r.code != 0 {
			t.Fatalf("%s: %+v", keys, r)
		}

		if got := harness.SQLiteValue[string](t, out, "SELECT group_concat(coalesce(name || ' ' || place, 'none')) FROM seen"); got != want {
			t.Errorf("%s: %s, want %s", keys, got, want)
		}
	}
}

func TestSourceMetadataIsRefusedWithoutAPosition(t *testing.T) {
	t.Parallel()
	const table = `{sqlx: {url: "sqlite:///f.db", table: t, source_metadata: true}}`
	const collection = `{mongodb: {url: "mongodb://127.0.0.1", database: d, consume: consumer, source_metadata: true}}`
	for _, side := range []string{"input: ", "input: {static: x}\noutput: "} {
		for _, endpoint := range []string{table, collection} {
			r := mqbctl(t, "", "validate", writeInput(t, t.TempDir(), "r.yaml", side+endpoint))
			if r.code != 3 || !strings.Contains(r.err, ".source_metadata: ") || strings.Contains(r.err, "not supported") {
				t.Errorf("%s%s: %+v", side, endpoint, r)
			}
		}
	}
}
