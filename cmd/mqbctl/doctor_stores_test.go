package main

import (
	"fmt"
	"testing"

	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/lease"
)

func TestOutputsShareAStoreOnlyWithTheSameDatabaseAndLogin(t *testing.T) {
	t.Parallel()
	routes := catalog.New(catalog.Config{Registry: builtin.Registry()})
	for _, output := range []string{
		"sqlx: {url: 'postgres://127.0.0.1:%d/db', username: %s, table: %s, columns: auto}",
		"sqlx: {url: 'mysql://127.0.0.1:%d/db', username: %s, table: %s, columns: auto}",
		"mongodb: {url: 'mongodb://127.0.0.1:%d/?replicaSet=rs', database: db, username: %s, password: p, collection: %s}",
		"kafka: {url: '127.0.0.1:%d', transactions: true, username: %s, password: p, topic: %s}",
	} {
		var entries []catalog.Entry
		for _, values := range [][]any{{1, "ann", "orders"}, {1, "ann", "payments"}, {1, "bob", "orders"}, {2, "ann", "orders"}} {
			spec := "input: {file: {path: /in}}\noutput: {" + fmt.Sprintf(output, values...) + "}"
			entries = append(entries, catalog.Entry{Name: "r", Route: lease.Route{Format: lease.RouteFormat, Spec: spec}})
		}

		groups := routes.GroupByStore(entries)
		if len(groups) != 3 || len(groups[0].Routes) != 2 {
			t.Errorf("%s: %d stores, and the first has %d routes (%v); want 3 and 2", output, len(groups), len(groups[0].Routes), groups[0].Err)
		}
	}
}
