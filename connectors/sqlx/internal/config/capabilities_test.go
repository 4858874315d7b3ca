package config

import (
	"strings"
	"testing"
)

func TestAnOutputNamesTheTableThatItChanges(t *testing.T) {
	for _, c := range []struct {
		config  Endpoint
		table   string
		updates bool
	}{
		{Endpoint{Table: "sales.Orders"}, "orders/sales", false},
		{Endpoint{Table: "orders", Key: []string{"id"}}, "orders/", true},
		{Endpoint{InsertQuery: `INSERT INTO sales."orders" (note) VALUES (${payload:note} || 'delete')`}, "orders/sales", false},
		{Endpoint{InsertQuery: "insert into orders values (${payload:id}) on conflict (id) do update set n = 1"}, "orders/", true},
		{Endpoint{InsertQuery: "DELETE FROM orders WHERE id = ${payload:id}"}, "orders/", true},
		{Endpoint{InsertQuery: "UPDATE orders SET n = 1 FROM other WHERE id = ${payload:id}"}, "orders/", true},
		{Endpoint{InsertQuery: "UPDATE ONLY orders SET n = ${payload:id}"}, "orders/", true},
		{Endpoint{InsertQuery: "WITH v AS (SELECT ${payload:id} AS id) DELETE FROM orders USING v"}, "orders/", true},
		{Endpoint{InsertQuery: "INSERT OR REPLACE INTO orders VALUES (${payload:id})"}, "orders/", true},
		{Endpoint{InsertQuery: "INSERT INTO orders VALUES (replace(${payload:id}, 'a', 'b'))"}, "orders/", false},
		{Endpoint{InsertQuery: "CALL apply_change(${payload:id})"}, "", false},
	} {
		c.config.URL = "postgres://someone@db:5432/shop"
		if rows, updates := c.config.sharedTable(); strings.TrimPrefix(rows, "db:5432/shop/") != c.table || updates != c.updates {
			t.Errorf("%s%s: got %q, %t", c.config.Table, c.config.InsertQuery, rows, updates)
		}
	}
}
