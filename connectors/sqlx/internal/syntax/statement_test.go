package syntax

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
)

func TestStatementForms(t *testing.T) {
	t.Parallel()
	for query, want := range map[string]struct{ sql, copyTo, two string }{
		"INSERT INTO t (a, b) VALUES (${payload:a}, ${metadata:b});": {
			"INSERT INTO t (a, b) VALUES ($1, $2)", "t (a, b)", "INSERT INTO t (a, b) VALUES ($1, $2),($3, $4)",
		},
		`insert into "S".t values(${payload:a})`: {
			`insert into "S".t values($1)`, `"S".t`, `insert into "S".t values($1),($2)`,
		},
		"INSERT INTO t (a) VALUES (upper(${payload:a})::text) ON CONFLICT DO NOTHING -- ${x": {
			"INSERT INTO t (a) VALUES (upper($1)::text) ON CONFLICT DO NOTHING -- ${x", "",
			"INSERT INTO t (a) VALUES (upper($1)::text),(upper($2)::text) ON CONFLICT DO NOTHING -- ${x",
		},
		"INSERT INTO t (a, b) VALUES (${payload:a}, ')')": {
			"INSERT INTO t (a, b) VALUES ($1, ')')", "", "INSERT INTO t (a, b) VALUES ($1, ')'),($2, ')')",
		},
		"INSERT INTO t (a) VALUES (${payload:a}) ON CONFLICT (a) DO UPDATE SET a = excluded.a": {
			"INSERT INTO t (a) VALUES ($1) ON CONFLICT (a) DO UPDATE SET a = excluded.a", "",
			"INSERT INTO t (a) VALUES ($1),($2) ON CONFLICT (a) DO UPDATE SET a = excluded.a",
		},
		"INSERT INTO t (a) VALUES (${payload:a}) ON CONFLICT (a) DO UPDATE SET a = (SELECT max(a) FROM t)": {
			"INSERT INTO t (a) VALUES ($1) ON CONFLICT (a) DO UPDATE SET a = (SELECT max(a) FROM t)", "", "",
		},
		"INSERT INTO t (a) VALUES ((SELECT max(a) FROM t) + ${payload:a})": {
			"INSERT INTO t (a) VALUES ((SELECT max(a) FROM t) + $1)", "", "",
		},
		"INSERT INTO t (a) VALUES (${payload:a}), (${payload:b})":           {"INSERT INTO t (a) VALUES ($1), ($2)", "", ""},
		"INSERT INTO t (a) SELECT ${payload:a} WHERE true":                  {"INSERT INTO t (a) SELECT $1 WHERE true", "", ""},
		"UPDATE t SET a = ${payload:a} WHERE b IN (${payload:b})":           {"UPDATE t SET a = $1 WHERE b IN ($2)", "", ""},
		"INSERT INTO t AS x (a) VALUES (${payload:a})":                      {"INSERT INTO t AS x (a) VALUES ($1)", "", "INSERT INTO t AS x (a) VALUES ($1),($2)"},
		"INSERT INTO t (a) VALUES (${payload:a}) RETURNING a":               {"INSERT INTO t (a) VALUES ($1) RETURNING a", "", "INSERT INTO t (a) VALUES ($1),($2) RETURNING a"},
		"/* VALUES (1) */ INSERT INTO t (\"values\") VALUES (${payload:a})": {"/* VALUES (1) */ INSERT INTO t (\"values\") VALUES ($1)", "t (\"values\")", "/* VALUES (1) */ INSERT INTO t (\"values\") VALUES ($1),($2)"},
	} {
		stmt, err := ParseStatement(query, dialect.Postgres)
		if err != nil {
			t.Errorf("%s: %v", query, err)
			continue
		}

		if stmt.SQL != want.sql || stmt.CopyTo != want.copyTo {
			t.Errorf("%s: %q, COPY %q", query, stmt.SQL, stmt.CopyTo)
		}

		two := ""
		if stmt.MaxRowCount() > 1 {
			two = stmt.SqlForRows(2)
		}

		if two != want.two {
			t.Errorf("%s: for two rows %q, want %q", query, two, want.two)
		}
	}
}

func FuzzParseStatement(f *testing.F) {
	f.Add("INSERT INTO t (a) VALUES (${payload:a}) -- x")
	f.Add("INSERT INTO t VALUES ($$ ${payload:a} $$, E'\\'', \"x\"\"y\", ${message:id})")
	f.Add("/* /* */ */ INSERT INTO a.b (c) VALUES (((${metadata:k})))")
	f.Fuzz(func(t *testing.T, query string) {
		stmt, err := ParseStatement(query, dialect.Postgres)
		if err != nil {
			return
		}

		if n := stmt.MaxRowCount(); n > 1 {
			if stmt.head+stmt.group+stmt.Tail != stmt.SQL || len(stmt.params) != stmt.ValueCount() {
				t.Fatalf("%q is cut into %q %q %q", stmt.SQL, stmt.head, stmt.group, stmt.Tail)
			}

			_ = stmt.SqlForRows(n)
		}
	})
}

func TestATokenStaysOutsideOfEachDatabasesCommentsAndQuotes(t *testing.T) {
	t.Parallel()
	for query, want := range map[string]string{
		"SELECT ${payload:a} # the customer's rows": "SELECT $1 # the customer's rows",
		`SELECT 'it\'s', "\"", ${payload:a}`:        `SELECT 'it\'s', "\"", $1`,
		"SELECT a$1 FROM t LIMIT${payload:a}":       "SELECT a$1 FROM t LIMIT $1",
		"SELECT 1 # ${payload:a}":                   "inside quotes or a comment",
		"SELECT `${payload:a}`":                     "inside quotes or a comment",
		`SELECT '\', ${payload:a}, '`:               "inside quotes or a comment",
		"SELECT /*!99999 ${payload:a} */ 1":         "inside quotes or a comment",
		"SELECT 1--${payload:a}":                    "directly follows --",
		"SELECT 5$1, ${payload:a}":                  "parameters are written as",
	} {
		if stmt, err := ParseQuery(query, dialect.MySQL); err == nil && stmt.SQL != want || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %+v, %v, want %s", query, stmt, err, want)
		}
	}
}
