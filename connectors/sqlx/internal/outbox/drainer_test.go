package outbox

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

func TestFetchingRowsWithGapsDoesNotScanTheTable(t *testing.T) {
	site := connectors.Site{Spec: &route.Spec{}, Env: connectors.Env{DataDir: t.TempDir()}}
	store, err := NewStore(&route.Outbox{ID: "id", OutboxSettings: route.OutboxSettings{Table: "messages"}}, site)
	if err != nil {
		t.Fatal(err)
	}

	defer store.Close()
	if err := store.ensureTables(t.Context()); err != nil {
		t.Fatal(err)
	}

	var ids []int64
	for gaps := range int64(8) {
		for n := range int64(100) {
			ids = append(ids, gaps*200+n)
		}

		var step, plan string
		err := store.each(t.Context(), []any{new(int), new(int), new(int), &step}, func() { plan += "\n" + step }, "EXPLAIN QUERY PLAN "+store.fetchQuery(ids))
		if err != nil || strings.Contains(plan, "\nSCAN") || !strings.Contains(plan, "\nSEARCH") {
			t.Errorf("the plan for ids with %d gaps (%v):%s", gaps, err, plan)
		}
	}
}
