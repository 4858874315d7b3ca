package syntax

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
)

const guardedInsert = "INSERT INTO t (id, v, lsn) VALUES (${payload:id}, ${payload:v}, ${metadata:postgres.lsn}) "

var guardCases = []struct {
	dialect      dialect.Dialect
	clause, want string // want is "" if the query must stay as it is
	warns        bool
}{
	{dialect.Postgres, "ON CONFLICT (id) DO UPDATE SET v = excluded.v WHERE excluded.lsn > t.lsn", "WHERE (excluded.lsn >= t.lsn OR t.lsn IS NULL)", true},
	{dialect.SQLite, `ON CONFLICT (id) DO UPDATE SET v = excluded.v WHERE v != 1 AND "lsn"<EXCLUDED.lsn`, `AND ("lsn"<=EXCLUDED.lsn OR "lsn" IS NULL)`, true},
	{dialect.Postgres, "ON CONFLICT (id) DO UPDATE SET v = excluded.v WHERE NOT excluded.lsn::pg_lsn <= t.lsn::pg_lsn", "NOT (excluded.lsn::pg_lsn < t.lsn::pg_lsn AND t.lsn IS NOT NULL)", true},
	{dialect.Postgres, "ON CONFLICT (id) DO UPDATE SET v = 1 WHERE ${metadata:postgres.lsn} > coalesce(t.lsn, '0/0')", "($4 >= coalesce(t.lsn, '0/0') OR t.lsn IS NULL)", true},
	{dialect.MySQL, "ON DUPLICATE KEY UPDATE v = IF(VALUES(lsn) > lsn, VALUES(v), v)", "IF( (VALUES(lsn) >= lsn OR lsn IS NULL) , VALUES(v), v)", true},
	{dialect.MySQL, "AS n ON DUPLICATE KEY UPDATE v = CASE WHEN t.lsn < n.lsn THEN n.v ELSE t.v END", "WHEN (t.lsn <= n.lsn OR t.lsn IS NULL) THEN", true},

	// A repeat would be counted twice.
	{dialect.Postgres, "ON CONFLICT (id) DO UPDATE SET v = t.v + 1 WHERE excluded.lsn > t.lsn", "", true},
	{dialect.Postgres, "ON CONFLICT (id) DO UPDATE SET v = 1 WHERE (excluded.lsn, excluded.v) > (t.lsn, t.v)", "", true},
	{dialect.Postgres, "ON CONFLICT (id) DO UPDATE SET v = 1 WHERE excluded.lsn > t.lsn OR excluded.lsn = t.lsn AND excluded.v > t.v", "", false},
	{dialect.Postgres, "ON CONFLICT (id) DO UPDATE SET v = excluded.v->>'a', lsn = excluded.lsn WHERE excluded.lsn <> t.lsn", "", false},
	{dialect.Postgres, "ON CONFLICT (id) DO UPDATE SET v = 1 WHERE excluded.v > t.v", "", true},
}

func TestAGuardLetsAWholeTransactionPass(t *testing.T) {
	t.Parallel()
	for _, c := range guardCases {
		written, err := ParseQuery(guardedInsert+c.clause, c.dialect)
		if err != nil {
			t.Fatal(err)
		}

		stmt := admitWholeTransactions(written, c.dialect)
		sql := strings.Join(strings.Fields(stmt.SQL), " ")
		if !strings.Contains(sql, c.want) || c.want == "" && stmt.SQL != written.SQL || c.warns != (stmt.GuardRemark != "") {
			t.Errorf("%s\nbecomes %s\nwith the warning %q", c.clause, sql, stmt.GuardRemark)
		}
	}
}

// A rewritten query must keep its parameters and its parentheses.
func FuzzUpsert(f *testing.F) {
	for _, c := range guardCases {
		for end := 0; end <= len(c.clause); end += 7 {
			f.Add(guardedInsert+c.clause[:end], c.dialect == dialect.MySQL)
		}
	}

	f.Fuzz(func(t *testing.T, query string, isMySQL bool) {
		d := dialect.Dialect(dialect.Postgres)
		if isMySQL {
			d = dialect.MySQL
		}

		written, err := ParseQuery(query, d)
		if err != nil {
			return
		}

		if u := ParseUpsert(written, d); u != nil {
			u.RecordKey()
		}

		count := func(sql string) (params, depth int) {
			for _, word := range SplitWords(sql, d) {
				if depth += word.NestingChange(); word.Kind == WordParam {
					params++
				}
			}

			return params, depth
		}

		params, depth := count(written.SQL)
		stmt := admitWholeTransactions(written, d)
		if newParams, newDepth := count(stmt.SQL); newParams != params || newDepth != depth {
			t.Errorf("%q becomes %q", written.SQL, stmt.SQL)
		}
	})
}
