//go:build servers

package postgrescdc_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

// The copy is interrupted after the second row, and then all rows change. The first two must arrive
// again as updates, and the others only once, with their new value.
//
//tier:soak text|extensions.*|char.*|bytea|bit.*|numeric|timestamptz|feeling|couple|numbers|jsonb|int4range
func TestCopyResumesAfterEachTypeOfKey(t *testing.T) {
	t.Parallel()
	db := newDatabaseOn(t, harness.Postgres(t), userTypes+"CREATE SCHEMA extensions; CREATE EXTENSION citext SCHEMA extensions")
	for i, test := range []struct{ typ, ascending string }{
		{"text", "|9|A|a"},
		{`text COLLATE "en-x-icu"`, "A|b|C|d"},
		{"extensions.citext", "A|b|C|d"},
		{"extensions.citext", "A|b|C|d"},
		{"char(3)", "a|a b|a c|b"},
		{"bytea", `\x|\x00|\x0000|\xff`},
		{"bit(3)", "000|010|011|100"},
		{"real", "-Infinity|0.1|0.10000001|NaN"},
		{"numeric", "2|10.0|10.01|100"},
		{"timestamptz", "-infinity|0044-03-15 BC|2026-01-01|infinity"},
		{"feeling", "sad|ok|a,b"},
		{"couple", "(2,z)|(10,a)|(10,b)"},
		{"numbers", "{2}|[0:0]={10}|{10}"},
		{"jsonb", `"z"|2|10`},
		{"int4range", "empty|[2,3)|[10,11)"},
	} {
		t.Run(test.typ, func(t *testing.T) {
			// A key of one column, or with others around it.
			key := []string{"k", "first, k, n"}[i%2]

			values := strings.Split(test.ascending, "|")
			sql := fmt.Sprintf(`DROP PUBLICATION IF EXISTS p; DROP TABLE IF EXISTS t;
				CREATE TABLE t (n int, k %s, first int DEFAULT 0, v required, PRIMARY KEY (%s)); CREATE PUBLICATION p FOR TABLE t`, test.typ, key)
			for n, value := range values {
				sql += fmt.Sprintf("; INSERT INTO t (n, k, v) VALUES (%d, '%s', 'old')", n, value)
			}

			db.dropSlot(t)
			db.exec(t, sql)
			source := db.newSource(t, ", consume: capture_all")
			reader := mustOpen(t, source, message.Position{})
			interrupted := readRows(t, reader, 2)[1].after
			_ = reader.Close()
			db.exec(t, "UPDATE t SET v = 'new'")

			reader = mustOpen(t, source, interrupted)
			got := readRows(t, reader, len(values)-2)
			db.exec(t, "DELETE FROM t WHERE n = 0")
			got = append(got, readRows(t, reader, 3)...)

			var want []string
			for n := 2; n < len(values); n++ {
				want = append(want, fmt.Sprintf(`read {"n":%d,`, n))
			}

			want = append(want, `update {"n":0,`, `update {"n":1,`, "delete")
			if !slices.EqualFunc(got, want, func(row describedRow, want string) bool {
				return strings.HasPrefix(row.op.String()+" "+row.payload, want)
			}) {
				t.Errorf("got %v, want %q", got, want)
			}
		})
	}
}

func TestChangesAfterACompleteCopyStayChanges(t *testing.T) {
	t.Parallel()
	for name, rows := range map[string]string{"with rows": "INSERT INTO t VALUES (1)", "without rows": ""} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := newDatabase(t, "CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE z (id int PRIMARY KEY);"+rows)
			route := &repeatedRoute{db: db, keys: ", consume: capture_all"}
			route.mustRun(t)
			db.exec(t, "INSERT INTO t VALUES (2); INSERT INTO z VALUES (3); DELETE FROM z")
			if got := route.mustRun(t); got != `insert {"id":2}, insert {"id":3}, delete {"id":3}` {
				t.Error(got)
			}
		})
	}
}

func TestCopyBeginsAgainIfARewriteGetsInBeforeItsLock(t *testing.T) {
	t.Parallel()
	db := newDatabase(t, "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
	reader := mustOpen(t, db.newSource(t, ", consume: snapshot"), message.Position{})
	migration := harness.PostgresConnect(t, db.url)
	if _, err := migration.Exec(t.Context(), "BEGIN; ALTER TABLE t ALTER id TYPE int USING id + 1"); err != nil {
		t.Fatal(err)
	}

	got := make(chan string, 1)
	go func() {
		changes, _, err := readToEnd(t, reader)
		got <- fmt.Sprint(changes, " ", err)
	}()
	harness.Eventually(t, time.Minute, func() error {
		if harness.PostgresValue[int](t, db.url, "SELECT count(*) FROM pg_stat_activity WHERE usename = $1 AND wait_event_type = 'Lock'", db.role()) == 0 {
			return errors.New("the copy doesn't wait yet")
		}

		return nil
	})
	if _, err := migration.Exec(t.Context(), "COMMIT"); err != nil {
		t.Fatal(err)
	}

	if got := <-got; got != `read {"id":2} <nil>` {
		t.Error(got)
	}
}

//tier:soak
func TestCopyNamesWhatHidesRows(t *testing.T) {
	t.Parallel()
	const security = "ALTER TABLE t ENABLE ROW LEVEL SECURITY;"
	for name, test := range map[string]struct{ sql, want string }{
		"no policy":              {security, "BYPASSRLS"},
		"a policy for some rows": {security + "CREATE POLICY few ON t USING (id = 1)", "row-level security"},
		"a restrictive policy":   {security + "CREATE POLICY every ON t USING (true); CREATE POLICY few ON t AS RESTRICTIVE USING (id = 1)", "row-level security"},
		"another role's policy":  {security + "CREATE POLICY every ON t TO pg_monitor USING (true)", "row-level security"},
		"a policy for all rows":  {security + "CREATE POLICY every ON t TO READER USING (true)", ""},
		"BYPASSRLS":              {security + "ALTER ROLE READER BYPASSRLS", ""},
		"no SELECT":              {"REVOKE SELECT ON t FROM READER", "GRANT SELECT ON public.t TO"},
		"SELECT on the columns":  {"REVOKE SELECT ON t FROM READER; GRANT SELECT (id) ON t TO READER", ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := newDatabaseOn(t, harness.Postgres(t), "CREATE TABLE t (id int PRIMARY KEY, secret text); INSERT INTO t VALUES (1), (2); CREATE PUBLICATION p FOR TABLE t (id)")
			db.exec(t, strings.ReplaceAll(test.sql, "READER", db.role()))
			route := &repeatedRoute{db: db, keys: ", consume: snapshot"}
			got, err := route.run(t)
			if test.want == "" && got != `read {"id":1}, read {"id":2}` {
				t.Errorf("got %s, %v", got, err)
			}

			for _, err := range []error{err, db.newSource(t, route.keys).Check(t.Context())} {
				if (err == nil) != (test.want == "") || err != nil && (!strings.Contains(err.Error(), test.want) || connectors.Classify(err) != connectors.ClassPermanent) {
					t.Errorf("got %v, want %q", err, test.want)
				}
			}
		})
	}
}
