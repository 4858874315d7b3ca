package sqlx

import (
	"strings"
	"testing"
)

func TestAnOutputNamesTheTableThatItChanges(t *testing.T) {
	for _, c := range []struct {
		config  Config
		table   string
		updates bool
	}{
		{Config{Table: "sales.Orders"}, "orders/sales", false},
		{Config{Table: "orders", Key: []string{"id"}}, "orders/", true},
		{Config{InsertQuery: `INSERT INTO sales."orders" (note) VALUES (${payload:note} || 'delete')`}, "orders/sales", false},
		{Config{InsertQuery: "insert into orders values (${payload:id}) on conflict (id) do update set n = 1"}, "orders/", true},
		{Config{InsertQuery: "DELETE FROM orders WHERE id = ${payload:id}"}, "orders/", true},
		{Config{InsertQuery: "UPDATE orders SET n = 1 FROM other WHERE id = ${payload:id}"}, "orders/", true},
		{Config{InsertQuery: "UPDATE ONLY orders SET n = ${payload:id}"}, "orders/", true},
		{Config{InsertQuery: "WITH v AS (SELECT ${payload:id} AS id) DELETE FROM orders USING v"}, "orders/", true},
		{Config{InsertQuery: "INSERT OR REPLACE INTO orders VALUES (${payload:id})"}, "orders/", true},
		{Config{InsertQuery: "INSERT INTO orders VALUES (replace(${payload:id}, 'a', 'b'))"}, "orders/", false},
		{Config{InsertQuery: "CALL apply_change(${payload:id})"}, "", false},
	} {
		c.config.URL = "postgres://someone@db:5432/shop"
		if rows, updates := c.config.sharedTable(); strings.TrimPrefix(rows, "db:5432/shop/") != c.table || updates != c.updates {
			t.Errorf("%s%s: got %q, %t", c.config.Table, c.config.InsertQuery, rows, updates)
		}
	}
}
