//go:build servers

package recipes

import (
	"database/sql"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	_ "github.com/jackc/pgx/v5/stdlib"
	_ "modernc.org/sqlite"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

var (
	orderItemsSQL     = regexp.MustCompile("(?ms)^```sql\n(.*?)\n```$")
	orderItemsEntries = regexp.MustCompile(`(?m)^ +- ((INSERT|DELETE) .*)$`)
)

//tier:soak MariaDB
func TestOrderItems(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile(filepath.Join(pagesDir, "order-items.md"))
	fleettest.Must(t, err)

	blocks, entries := orderItemsSQL.FindAllStringSubmatch(string(page), -1), orderItemsEntries.FindAllStringSubmatch(string(page), -1)
	for system, block := range map[string]int{"PostgreSQL": 0, "MySQL": 1, "MariaDB": 1, "SQLite": 2} {
		t.Run(system, func(t *testing.T) {
			t.Parallel()
			url, conn := openShop(t, system)
			for statement := range strings.SplitSeq(strings.TrimSuffix(blocks[0][1], ";"), ";") {
				_, err := conn.ExecContext(t.Context(), statement)
				fleettest.Must(t, err)
			}

			replacements := []string{"postgres://mqb@db/shop", url}
			if block > 0 {
				for n, statement := range strings.Split(blocks[block][1], "\n") {
					replacements = append(replacements, entries[n][1], statement)
				}
			}

			writeOrdersAcrossAKill(t, loadRecipe(t, "order-items", replacements...), conn)
		})
	}
}

func writeOrdersAcrossAKill(t *testing.T, r *recipe, conn *sql.Conn) {
	const orders = 400
	says := func(query, want string) error {
		var got string
		if err := conn.QueryRowContext(t.Context(), query).Scan(&got); err != nil || got != want {
			return fmt.Errorf("%s gives %q, want %q: %v", query, got, want, err)
		}

		return nil
	}

	var lines strings.Builder
	add := func(id int, customer, items string) {
		fmt.Fprintf(&lines, `{"id":%d,"customer":%q,"items":%s}`+"\n", id, customer, items)
	}

	// Each order comes twice, and loses its ink. Some are refused at their last item, as an update and as a new order.
	for id := 1; id <= orders; id++ {
		add(id, "first", `[{"sku":"pen","quantity":1},{"sku":"ink","quantity":1}]`)
		add(id, "O'Hara", fmt.Sprintf(`[{"sku":"pen","quantity":%d},{"sku":"it's \"né\" \\","quantity":1}]`, id))
		if id%100 == 0 {
			add(id-1, "refused", `[{"sku":"cap","quantity":1},{"sku":"ink","quantity":0}]`)
			add(orders+id, "refused", `[{"sku":"cap","quantity":1},{"quantity":1}]`)
		}

		if id == orders/2 {
			fleettest.Write(t, r.dir, "orders.jsonl", lines.String())
		}
	}

	add(1, "refused", `"pen"`)
	add(2, "refused", `[{"sku":"pen","quantity":"many"}, {"sku":"pen","quantity":1}]`)
	add(orders+1, "empty", `[]`)

	r.killWhen(r.start("--follow"), func() error { return says("SELECT count(*) FROM orders WHERE id = 1", "1") })

	file, err := os.OpenFile(filepath.Join(r.dir, "orders.jsonl"), os.O_APPEND|os.O_WRONLY, 0)
	fleettest.Must(t, err)
	written, err := file.Stat()
	fleettest.Must(t, err)
	_, err = file.WriteString(lines.String()[written.Size():])
	fleettest.Must(t, err)
	fleettest.Must(t, file.Close())
	r.run()

	for query, want := range map[string]int{
		"SELECT count(*) FROM orders":                                          orders + 1,
		"SELECT count(*) FROM orders WHERE customer = 'O''Hara'":               orders,
		"SELECT count(*) FROM items":                                           2 * orders,
		"SELECT count(*) FROM items WHERE sku = 'pen' AND quantity = order_id": orders,
		`SELECT count(*) FROM items WHERE sku LIKE 'it''s "né" _'`:             orders,
		"SELECT count(*) FROM dead_letters":                                    10,
		"SELECT count(*) FROM dead_letters WHERE error LIKE '%statement 3%'":   10,
	} {
		if err := says(query, fmt.Sprint(want)); err != nil {
			t.Error(err)
		}
	}
}

// openShop returns an empty database.
func openShop(t *testing.T, system string) (url string, conn *sql.Conn) {
	var driver, source string
	switch system {
	case "MySQL":
		name := harness.MySQL(t).NewDatabase(t)
		return harness.MySQL(t).UserURL(t, name, harness.MySQLWriter), harness.MySQL(t).Connect(t, name)
	case "MariaDB":
		name := harness.MariaDB(t).NewDatabase(t)
		return harness.MariaDB(t).UserURL(t, name, harness.MySQLWriter), harness.MariaDB(t).Connect(t, name)
	case "PostgreSQL":
		url = harness.Postgres(t).NewDatabase(t)
		driver, source = "pgx", url
	default:
		path := filepath.Join(t.TempDir(), "shop.db")
		url, driver, source = "sqlite://"+path, "sqlite", path+"?_pragma=busy_timeout(10000)"
	}

	db, err := sql.Open(driver, source)
	fleettest.Must(t, err)
	conn, err = db.Conn(t.Context())
	fleettest.Must(t, err)
	t.Cleanup(func() { _, _ = conn.Close(), db.Close() })

	return url, conn
}
