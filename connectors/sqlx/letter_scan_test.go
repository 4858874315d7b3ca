//go:build servers

package sqlx_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

func openLetterScanner(t *testing.T, url string) letter.Scanner {
	t.Helper()
	registry := connectors.NewRegistry([]connectors.Type{sqlx.Type()}, nil)
	spec, err := route.DecodeRoute("r", fmt.Sprintf("input: {sqlx: {url: %q, table: a, cursor_column: id}}\n"+
		"output: {sqlx: {url: %[1]q, table: letters, auto_create_table: true}}", url), registry)
	if err != nil {
		t.Fatal(err)
	}

	sink, err := registry.DeadLetterSink(spec.Output, spec, connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = sink.Close() })
	return sink.(letter.Scanner)
}

func TestOthersWriteToASQLiteFileWhileItsLettersAreCounted(t *testing.T) {
	t.Parallel()
	const letters = 1201
	for _, options := range []string{"", "WITHOUT ROWID"} {
		path := filepath.Join(t.TempDir(), "app.db")
		harness.SQLiteExec(t, path, fmt.Sprintf(`CREATE TABLE orders (id);
			CREATE TABLE letters (id text PRIMARY KEY, error text, payload blob) %s;
			WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i < %d) INSERT INTO letters SELECT i, 'bad', '{}' FROM n`, options, letters))

		visits, ids := 0, map[string]bool{}
		err := openLetterScanner(t, "sqlite://"+path).ScanLetters(t.Context(), func(l *letter.Letter) error {
			if visits%400 == 0 {
				harness.SQLiteExec(t, path, "INSERT INTO orders VALUES (1)")
			}

			visits++
			ids[l.ID] = true
			if l.Reason() != "bad" || l.Payload != nil {
				return fmt.Errorf("the letter is %+v", l)
			}

			return nil
		})
		if err != nil || visits != letters || len(ids) != letters {
			t.Errorf("%q: %d visits of %d letters, want %d: %v", options, visits, len(ids), letters, err)
		}
	}
}

func TestCountingLettersCreatesNoSQLiteFile(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "dlq.db")
	err := openLetterScanner(t, "sqlite://"+path+"?mode=rwc").ScanLetters(t.Context(), func(l *letter.Letter) error {
		return fmt.Errorf("a missing file has the letter %+v", l)
	})
	if err != nil {
		t.Error(err)
	}

	if _, err := os.Stat(path); !os.IsNotExist(err) {
		t.Errorf("the file isn't missing anymore: %v", err)
	}
}
