package sqlx

import (
	"strings"
	"testing"
)

func TestAnOutputNamesTheTableThatItChanges(t *testing.T) {
	for _, c := range []struct {
		config  endpoint
		table   string
		updates bool
	}{
		{endpoint{Table: "sales.Orders"}, "orders/sales", false},
		{endpoint{Table: "orders", Key: []string{"id"}}, "orders/", true},
		{endpoint{InsertQuery: `INSERT INTO sales."orders" (note) VALUES (${payload:note} || 'delete')`}, "orders/sales", false},
		{endpoint{InsertQuery: "insert into orders values (${payload:id}) on conflict (id) do update set n = 1"}, "orders/", true},
		{endpoint{InsertQuery: "DELETE FROM orders WHERE id = ${payload:id}"}, "orders/", true},
		{endpoint{InsertQuery: "UPDATE orders SET n = 1 FROM other WHERE id = ${payload:id}"}, "orders/", true},
		{endpoint{InsertQuery: "UPDATE ONLY orders SET n = ${payload:id}"}, "orders/", true},
		{endpoint{InsertQuery: "WITH v AS (SELECT ${payload:id} AS id) DELETE FROM orders USING v"}, "orders/", true},
		{endpoint{InsertQuery: "INSERT OR REPLACE INTO orders VALUES (${payload:id})"}, "orders/", true},
		{endpoint{InsertQuery: "INSERT INTO orders VALUES (replace(${payload:id}, 'a', 'b'))"}, "orders/", false},
		{endpoint{InsertQuery: "CALL apply_change(${payload:id})"}, "", false},
	} {
		c.config.URL = "postgres://someone@db:5432/shop"
		if rows, updates := c.config.sharedTable(); strings.TrimPrefix(rows, "db:5432/shop/") != c.table || updates != c.updates {
			t.Errorf("%s%s: got %q, %t", c.config.Table, c.config.InsertQuery, rows, updates)
		}
	}
}
