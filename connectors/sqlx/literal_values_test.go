package sqlx_test

import (
	"encoding/json"
	"errors"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

// hostile are pieces of text that end a literal if a character is escaped wrongly.
var hostile = []string{`'`, `"`, "`", `\`, `\'`, `''`, `\\`, `--`, `#`, `/*`, `*/`, `;`, `$1`, `?`, `${payload:a}`, "\n", "\r", "\t", "\x1a", "%", "_", "ä", "𝄞", "\u00a5", " ", "x", ")", ","}

// A payload must never become SQL.
func TestHostileTextComesBackAsItWas(t *testing.T) {
	harness.LocalCases(t, "SQLite")
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	var texts []string
	for range 2000 {
		var b strings.Builder
		for range random.IntN(8) {
			b.WriteString(hostile[random.IntN(len(hostile))])
		}

		texts = append(texts, b.String())
	}

	for system, newDatabase := range databases {
		harness.RunCase(t, system, func(t *testing.T) {
			t.Parallel()
			for name, cfg := range map[string]sqlx.Config{
				"columns":      {Table: "t", Columns: "auto"},
				"insert_query": {InsertQuery: "INSERT INTO t (id, a, b, c) VALUES (${payload:id}, ${payload:a}, ${payload:b}, concat(${payload:a}, ''))"},
				"metadata":     {InsertQuery: "INSERT INTO t (id, a, b, c) VALUES (${payload:id}, ${metadata:a}, ${metadata:a}, ${metadata:a})"},
			} {
				db := newDatabase(t)
				db.exec(t, "CREATE TABLE t (id int PRIMARY KEY, a varchar(200), b blob, c text)")
				cfg.URL = db.url
				r := start(t, cfg, 1)
				batch := message.NewBatch()
				for i, text := range texts {
					payload, err := json.Marshal(map[string]any{"id": i, "a": text, "b": text, "c": text})
					if err != nil {
						t.Fatal(err)
					}

					batch.Append(payload, int64(i), int64(i+1))
					batch.AddMeta("a", []byte(text))
				}

				if err := r.commit(t.Context(), batch); err != nil {
					t.Fatalf("%s: %v", name, err)
				}

				for _, column := range []string{"a", "b", "c"} {
					for i, got := range selectRows(t, db.open(t), "SELECT "+column+" FROM t ORDER BY id") {
						if string(got) != texts[i] {
							t.Fatalf("%s, column %s: %q, want %q", name, column, got, texts[i])
						}
					}
				}
			}
		})
	}
}

func TestBadRowsOfMySQLAndSQLiteSayWhy(t *testing.T) {
	harness.LocalCases(t, "a check|SQLite|NUL|an integer|strict")
	t.Parallel()
	for name, c := range map[string]struct{ system, table, payload, want string }{
		"text in a number":     {"MariaDB", "id int", `{"id":"abc"}`, `"abc", which doesn't fit int`},
		"a fraction":           {"MariaDB", "id int", `{"id":1.5}`, "on_inexact: round"},
		"a number too large":   {"MariaDB", "id int", `{"id":99999999999}`, "99999999999, which doesn't fit int"},
		"text too long":        {"MariaDB", "id varchar(2)", `{"id":"abc"}`, "doesn't fit varchar(2)"},
		"a date":               {"MariaDB", "id datetime", `{"id":"tomorrow"}`, "Incorrect datetime value"},
		"not JSON":             {"MariaDB", "id json", `{"id":"{"}`, "CONSTRAINT"},
		"no value":             {"MariaDB", "id int NOT NULL", `{"id":null}`, "cannot be null"},
		"a trigger":            {"MariaDB", "id int); CREATE TRIGGER x BEFORE INSERT ON t FOR EACH ROW IF NEW.id = 3 THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'not three'; END IF; -- (", `{"id":3}`, "not three"},
		"a strict table":       {"SQLite", "id int) STRICT; -- (", `{"id":"abc"}`, "cannot store TEXT value in INT column"},
		"an integer too large": {"SQLite", "id int", `{"id":99999999999999999999}`, "64 bits"},
		"NUL in text":          {"SQLite", "id text", `{"id":"a\u0000b"}`, "contains a NUL character"},
		"no value in SQLite":   {"SQLite", "id int NOT NULL", `{"id":null}`, "NOT NULL constraint failed"},
		"a check":              {"SQLite", "id int CHECK (id < 5)", `{"id":9}`, "CHECK constraint failed"},
	} {
		harness.RunCase(t, name, func(t *testing.T) {
			t.Parallel()
			db := databases[c.system](t)
			db.exec(t, "CREATE TABLE t ("+c.table+")")
			r := start(t, sqlx.Config{URL: db.url, Table: "t", Columns: "auto"}, 1)
			txn := r.writer.Begin()
			payloads := []string{`{"id":1}`, c.payload, `{"id":2}`}
			if strings.Contains(c.table, "datetime") {
				payloads[0], payloads[2] = `{"id":"2020-01-01"}`, `{"id":"2020-01-01"}`
			}

			err := txn.Add(batchOf(3, func(i int) string { return payloads[i] }), 0, 3)
			if err == nil {
				if err = r.commitTxn(t.Context(), txn); err != nil {
					txn.Drop(1)
				}
			}

			var refused *connectors.RowsError
			if !errors.As(err, &refused) || len(refused.Rows) != 1 || refused.Rows[0].Index != 1 || !strings.Contains(err.Error(), c.want) {
				t.Fatalf("%v, want %q", err, c.want)
			}

			if err := r.commitTxn(t.Context(), txn); err != nil {
				t.Fatal(err)
			}

			db.expect(t, "SELECT count(*) FROM t", "2")
		})
	}
}
