package view

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster/api/internal/redact"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/memory"
)

// BenchmarkList1000BusyRoutes measures the answer of GET /v1/routes if each route has a lag and two minutes of rates.
func BenchmarkList1000BusyRoutes(b *testing.B) {
	store, keys := memory.New(), lease.NewKeys("mqb")
	defer store.Close()
	put := func(key string, value any) {
		if _, err := store.Txn(b.Context(), nil, []lease.Op{lease.Put(key, lease.Encode(value))}); err != nil {
			b.Fatal(err)
		}
	}

	rates, status := NewRateWatch(store, keys), lease.NodeStatus{Node: "n"}
	rates.since, rates.trails = time.Now().Add(-time.Hour), map[Key]*saveTrail{}
	for i := range 1000 {
		name, trail := fmt.Sprint("r", i), new(saveTrail)
		put(keys.Route(name), lease.Route{UID: name, Spec: "{input: {file: {path: /in}}, output: {file: {path: /out}}}"})
		put(keys.Partition(name, "p"), lease.Partition{})
		put(keys.Assignment(name, "p"), lease.Assignment{Node: "n"})
		put(keys.Owner(name, "p"), lease.Owner{Node: "n"})
		put(keys.Totals(name, "p"), lease.Totals{Written: 1})
		status.Partitions = append(status.Partitions, lease.PartitionStatus{Route: name, Partition: "p", State: lease.StateRunning, Lag: 5})

		rates.trails[Key{name, "p"}] = trail
		for save := range 60 {
			trail.add(int64(777*save), time.Now().Add(time.Duration(save-59)*2*time.Second))
		}
	}

	put(keys.Status("n"), status)
	routes := catalog.New(catalog.Config{Coordinator: store, Keys: keys, Registry: connectors.NewRegistry([]connectors.Type{file.Type()}, nil)})
	reader := &Reader{Catalog: routes, Coordinator: store, Keys: keys, Rates: rates}
	for b.Loop() {
		snap, about, err := reader.ReadSnapshot(redact.WithFullText(b.Context()))
		if err != nil {
			b.Fatal(err)
		}

		answer, err := json.Marshal(reader.ViewRoutes(snap, about))
		if err != nil {
			b.Fatal(err)
		}

		b.ReportMetric(float64(len(answer)), "bytes")
	}
}
