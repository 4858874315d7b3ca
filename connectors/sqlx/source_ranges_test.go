package sqlx_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
)

func expectErrorWith(t *testing.T, err error, words string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), words) {
		t.Errorf("got %v, want an error with %q", err, words)
	}
}

func TestPartitionsIsRefusedWhereItCannotWork(t *testing.T) {
	const split = `sqlx: {url: "postgres://h/d", table: t, cursor_column: id, partitions: 2}`
	for text, words := range map[string]string{
		`input: {sqlx: {url: "postgres://h/d", table: t, partitions: 2}}`:                                           "set partitions on the route",
		`input: {sqlx: {url: "sqlite:///f.db", table: t, cursor_column: id, partitions: 2}}`:                        "needs PostgreSQL, MySQL or MariaDB",
		`input: {sqlx: {url: "postgres://h/d", table: t, order_column: n, delete_after_read: true, partitions: 2}}`: "needs a route that ends",

		"input: {static: x}\noutput: {" + split + "}":       "is a setting of inputs",
		"input: {sequence: {endpoints: [{" + split + "}]}}": "inside of another endpoint",

		"input: {" + split + "}\nexit_on_empty: true\noutput: {sqlx: {url: \"postgres://h/d\", table: u, load_mode: replace}}": "needs an input with one partition",
	} {
		spec, err := route.DecodeRoute("orders", text, builtin.Registry())
		if err == nil {
			_, err = builtin.Registry().Source(spec, connectors.Env{})
		}

		expectErrorWith(t, err, words)
	}
}
