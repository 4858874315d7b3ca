//go:build servers

package sqlx_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// openLookup opens a lookup that ends with the test.
func openLookup(t *testing.T, url, query string) (connectors.ReplyWriter, error) {
	t.Helper()
	cfg := &sqlx.Config{URL: url, Table: "customers", LookupQuery: query}
	route.SetDefaults(cfg)
	if err := errors.Join(cfg.Validate(route.Output)...); err != nil {
		t.Fatal(err)
	}

	sink, err := sqlx.Type().NewSink(cfg, connectors.Site{Spec: &route.Spec{Name: "r"}})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = sink.Close() })
	writer, err := connectors.OpenPlain[connectors.ReplyWriter](t.Context(), sink, connectors.Claim{Route: "r", Gate: func() error { return nil }}, "no answers", "")
	if err != nil {
		return nil, err
	}

	t.Cleanup(func() { _ = writer.Close() })
	return writer, nil
}

// lookUp returns the answer to each payload, "" for none.
func lookUp(t *testing.T, url, query string, payloads ...string) ([]string, error) {
	t.Helper()
	writer, err := openLookup(t, url, query)
	if err != nil {
		return nil, err
	}

	answers, replies := make([]string, len(payloads)), message.NewBatch()
	err = writer.WriteReply(t.Context(), batchOf(len(payloads), func(i int) string { return payloads[i] }), 0, len(payloads), replies)
	for i := range replies.Len() {
		answers[replies.Msg(i).Ordinal] = string(replies.Payload(i))
	}

	return answers, err
}

func TestLookupQueryAnswersEachMessage(t *testing.T) {
	t.Parallel()
	urls := map[string]string{"PostgreSQL": harness.Postgres(t).NewDatabase(t)}
	const table = "CREATE TABLE customers (id int PRIMARY KEY, name varchar(20), score double precision, seen int DEFAULT 0)"
	const rows = `INSERT INTO customers (id, name, score) VALUES (1, 'Zoë "Z"', 1.5), (2, NULL, 2)`
	harness.PostgresExec(t, urls["PostgreSQL"], table+"; "+rows)
	for system, newDatabase := range databases {
		db := newDatabase(t)
		db.exec(t, table)
		db.exec(t, rows)
		urls[system] = db.url
	}

	for system, url := range urls {
		t.Run(system, func(t *testing.T) {
			t.Parallel()
			bad := map[string]string{"PostgreSQL": `{"c":"x"}`, "MariaDB": `no JSON`, "SQLite": `no JSON`}[system]
			got, err := lookUp(t, url, "SELECT id, name, score FROM customers WHERE id IN (${payload:c}) -- by key", `{"c":2}`, `{"c":7}`, bad, `{"c":1}`, `{}`)
			var refused *connectors.RowsError
			if !errors.As(err, &refused) || len(refused.Rows) != 1 || refused.Rows[0].Index != 2 {
				t.Errorf("refused: %v, want message 2", err)
			}

			if want := []string{`{"id":2,"name":null,"score":2}`, "", "", `{"id":1,"name":"Zoë \"Z\"","score":1.5}`, ""}; fmt.Sprint(got) != fmt.Sprint(want) {
				t.Errorf("got  %q\nwant %q", got, want)
			}

			// Without a token, all messages get the same answer.
			if got, err := lookUp(t, url, "SELECT count(*) AS n FROM customers", `{}`, `x`); err != nil || fmt.Sprint(got) != `[{"n":2} {"n":2}]` {
				t.Errorf("%v %v", got, err)
			}

			if _, err := lookUp(t, url, "SELECT nothing FROM customers WHERE id = ${payload:c}", `{}`); connectors.Classify(err) != connectors.ClassPermanent || !strings.Contains(err.Error(), "nothing") {
				t.Errorf("a missing column: %v", err)
			}

			if system == "MariaDB" {
				return // its UPDATE can't return rows
			}

			got, err = lookUp(t, url, "UPDATE customers SET seen = seen + ${payload:by} WHERE id = 1 RETURNING seen", `{"by":1}`, `{"by":2}`)
			if err != nil || fmt.Sprint(got) != `[{"seen":1} {"seen":3}]` {
				t.Errorf("a query that writes: %v %v", got, err)
			}
		})
	}
}

// The clocks in these queries stand still during a statement.
//
//tier:soak
func TestALookupMakesOneQueryForABatch(t *testing.T) {
	t.Parallel()
	for name, clock := range map[string]string{"PostgreSQL": "now()", "MariaDB": "now(6)", "MySQL": "now(6)"} {
		db := newQueueTable(t, name)
		db.exec(t, "CREATE TABLE orders (customer int, total int)")
		db.exec(t, "INSERT INTO orders VALUES (0, 1), (0, 3), (0, 2), (1, 7)")
		payloads := make([]string, 1024)
		for i := range payloads {
			payloads[i] = fmt.Sprintf(`{"c":%d,"least":0}`, i%3)
		}

		for query, want := range map[string][3]string{
			"total FROM orders WHERE customer IN (${payload:c}) ORDER BY total DESC -- largest":    {`"total":3}`, `"total":7}`, ""},
			"total FROM orders WHERE customer = ${payload:c} ORDER BY total LIMIT 2 OFFSET 1":      {`"total":2}`, "", ""},
			"count(*) AS n FROM orders WHERE customer = ${payload:c} AND total > ${payload:least}": {`"n":3}`, `"n":1}`, `"n":0}`},
		} {
			got, err := lookUp(t, db.url, "SELECT "+clock+" AS at, "+query, payloads...)
			if err != nil {
				t.Fatal(err)
			}

			for i, answer := range got {
				if at, rest, _ := strings.Cut(answer, ","); rest != want[i%3] || !strings.HasPrefix(got[0], at) {
					t.Errorf("%s: %s: answer %d is %s, and the first is %s", name, query, i, answer, got[0])
					break
				}
			}
		}
	}
}
