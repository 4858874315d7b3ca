//go:build servers

package sqlx_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// readResult returns the rows after a position, and the position after each.
func readResult(t *testing.T, url, keys string, from message.Position) (rows string, positions []message.Position, err error) {
	t.Helper()
	reader, err := newSource(t, url, keys).Open(t.Context(), connectors.Claim{
		Budget: message.NewBudget(message.DefaultBudget), Log: slog.New(slog.DiscardHandler), Record: checkpoint.Record{Position: from},
		Spec:   &route.Spec{BatchSize: 2, MaxRecordBytes: 1 << 20, ExitOnEmpty: true},
		Reject: func(_ context.Context, bad connectors.BadRecord) error { return bad.Err },
	})
	if err != nil {
		return "", nil, err
	}
	defer reader.Close()

	for {
		batch, err := reader.Read(t.Context())
		if errors.Is(err, connectors.ErrEndOfInput) {
			return rows, positions, nil
		} else if err != nil {
			return rows, positions, err
		}

		for i := range batch.Len() {
			rows, positions = rows+string(batch.Payload(i)), append(positions, batch.PositionAfter(i))
		}

		batch.Release()
	}
}

func TestAQueryResumesOnlyAfterTheSameRows(t *testing.T) {
	t.Parallel()
	const keys, all = "query: SELECT n FROM t ORDER BY n;", `{"n":1}{"n":2}{"n":2}{"n":4}{"n":5}`
	for _, name := range databaseNames {
		db := newQueueTable(t, name)
		db.exec(t, "CREATE TABLE t (n int)")
		db.exec(t, "INSERT INTO t VALUES (1), (2), (2), (4), (5)")
		rows, positions, err := readResult(t, db.url, keys, message.Position{})
		if rows != all || err != nil {
			t.Fatal(name, rows, err)
		}

		for i, position := range positions {
			if rows, _, err := readResult(t, db.url, keys, position); rows != all[(i+1)*len(`{"n":1}`):] || err != nil {
				t.Error(name, i, rows, err)
			}
		}

		for _, change := range []string{"UPDATE t SET n = 0 WHERE n = 1", "DELETE FROM t"} {
			db.exec(t, change)
			if rows, _, err := readResult(t, db.url, keys, positions[2]); rows != "" || !strings.Contains(fmt.Sprint(err), "cannot resume") {
				t.Error(name, change, rows, err)
			}
		}
	}
}

func TestAQueryCannotWrite(t *testing.T) {
	t.Parallel()
	for name, query := range map[string]string{
		"PostgreSQL": "WITH gone AS (DELETE FROM jobs RETURNING id) SELECT * FROM gone",
		"MariaDB":    "SELECT empty_jobs()",
		"SQLite":     "WITH one AS (SELECT 1) DELETE FROM jobs RETURNING id",
	} {
		db := newQueueTable(t, name)
		db.exec(t, "INSERT INTO jobs (payload) VALUES ('a')")
		if name == "MariaDB" {
			db.exec(t, "CREATE FUNCTION empty_jobs() RETURNS int DETERMINISTIC BEGIN DELETE FROM jobs; RETURN 1; END")
		}

		_, _, err := readResult(t, db.url, "query: "+query, message.Position{})
		if left, _, _ := readResult(t, db.url, "query: SELECT id FROM jobs", message.Position{}); left == "" || connectors.Classify(err) != connectors.ClassPermanent {
			t.Error(name, left, err)
		}
	}
}

func TestAQuerySpellsValuesLikeACursor(t *testing.T) {
	t.Parallel()
	for _, name := range databaseNames {
		db := newQueueTable(t, name)
		db.exec(t, "CREATE TABLE t (id int, amount decimal(9,2), ratio real, day date, at timestamp NULL, note text)")
		db.exec(t, "INSERT INTO t VALUES (1, 1.5, 0.1, '2026-01-31', '2026-01-31T12:00:00', 'ü'), (2, NULL, NULL, NULL, NULL, NULL)")
		for _, format := range []string{"value_format: json", "value_format: text", "timestamps: rfc3339"} {
			want, _, _ := readResult(t, db.url, "table: t, cursor_column: id, "+format, message.Position{})
			if got, _, err := readResult(t, db.url, "query: SELECT * FROM t ORDER BY id, "+format, message.Position{}); got != want || err != nil {
				t.Errorf("%s, %s: got %s (%v), want %s", name, format, got, err, want)
			}
		}
	}
}

func TestTwoColumnsOfOneNameNeverBecomeOne(t *testing.T) {
	t.Parallel()
	const join = "SELECT a.id, a.name, b.name FROM a JOIN b USING (id)"
	isRefused := func(err error) bool { return strings.Contains(fmt.Sprint(err), "its own name with AS") }
	for _, name := range databaseNames {
		db := newQueueTable(t, name)
		for table, value := range map[string]string{"a": "pear", "b": "fruit"} {
			db.exec(t, "CREATE TABLE "+table+" (id int, name text)")
			db.exec(t, "INSERT INTO "+table+" VALUES (1, 'equal'), (2, '"+value+"')")
		}

		for _, key := range []string{"query", "table: a, cursor_column: id, select_query"} {
			rows, _, err := readResult(t, db.url, fmt.Sprintf("%s: %q", key, join), message.Position{})
			if !isRefused(err) && !strings.Contains(rows, `"name":"pear","name:1":"fruit"`) { // SQLite renames in a subquery
				t.Error(name, key, rows, err)
			}
		}

		answers, err := lookUp(t, db.url, join+" WHERE a.id = ${payload:id}", `{"id":1}`, `{"id":2}`)
		if !isRefused(err) || answers[0] == "" || answers[1] != "" {
			t.Error(name, answers, err)
		}
	}
}
