//go:build servers

package recipes

import (
	"fmt"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func TestInvoiceTotalsEqualThoseOfPostgres(t *testing.T) {
	t.Parallel()
	url := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, url, "CREATE TABLE invoices (id bigint, net numeric(14,2), tax numeric(14,2), total numeric(14,2))")

	r := loadRecipe(t, "invoice-totals", "postgres://app@localhost/shop", url)
	r.saveScript("invoice-totals", "invoice.star")
	fleettest.Write(t, r.dir, "orders.jsonl", r.block("invoice-totals", "json"))

	feed, sent := r.feeder("orders.jsonl", 1, func(id int) string {
		return fmt.Sprintf(`{"id":%d,"currency":"CHF","items":[{"price":%d.%02d,"quantity":%d},{"price":0.25,"quantity":%[1]d,"tax":"reduced"}]}`, id, id/100, id%100, id%7)
	})
	hasRows := postgresSays(t, url, "SELECT count(*) > 2000 FROM invoices", "true")
	r.killWhen(r.start("--follow"), func() error { feed(500); return hasRows() })
	feed(500)
	r.run()

	for query, want := range map[string]string{
		"SELECT (count(*), count(DISTINCT id)) FROM invoices": fmt.Sprintf("(%d,%[1]d)", *sent),
		"SELECT invoices FROM invoices WHERE id = 1":          "(1,59.17,10.76,69.93)",
		`SELECT count(*) FROM invoices, round(id * 0.01 * (id % 7) * 1.06, 2) a, round(0.25 * id * 1.06, 2) b
			WHERE id > 1 AND (net, tax, total) IS DISTINCT FROM (a + b, round(a * 0.19, 2) + round(b * 0.07, 2), net + tax)`: "0",
	} {
		fleettest.Must(t, postgresSays(t, url, query, want)())
	}
}
