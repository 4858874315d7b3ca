package lag

import (
	"context"
	"log/slog"
	"strconv"
	"testing"
	"time"

	"github.com/mqbridge/mqb/actors/internal/assembly"
	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/checkpoint/coordinator"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file"
	"github.com/mqbridge/mqb/connectors/null"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/memory"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// newMeter returns the meter of a route whose positions are in a coordinator.
func newMeter(t *testing.T, store lease.Coordinator) *meter {
	t.Helper()
	registry := connectors.NewRegistry([]connectors.Type{file.Type(), null.Type()}, nil)
	spec, err := route.DecodeRoute("r", `{input: {file: {path: in.csv}}, output: {"null": {}}}`, registry)
	if err != nil {
		t.Fatal(err)
	}

	shared := assembly.Config{Registry: registry, Coordinator: store, Keys: lease.NewKeys("test"), Log: slog.New(slog.DiscardHandler)}

	return &meter{cfg: &Config{Config: shared, ClusterName: "test"}, route: Route{Name: "r", UID: "uid-r", Spec: spec}, stored: map[string]storedPosition{}}
}

// endedRun is a partition that has committed a record on this node.
type endedRun struct {
	View
	record checkpoint.Record
}

func (r *endedRun) Record() *checkpoint.Record { return &r.record }

func TestLagForgetsAPositionFromBeforeARun(t *testing.T) {
	store := memory.New()
	defer store.Close()

	record := checkpoint.Record{Epoch: 1, Version: 1, Position: message.Position{Sort: message.SortKey(100)}}
	key := checkpoint.Key{Cluster: "test", RouteUID: "uid-r", Partitioning: assembly.Partitioning, Partition: "0", Leg: connectors.LegOut}
	if err := coordinator.New(store, lease.NewKeys("test")).Swap(t.Context(), key.String(), 0, record); err != nil {
		t.Fatal(err)
	}

	running := []Target{{Partition: connectors.Partition{ID: "0"}, View: &endedRun{record: record}}}
	paused := Target{Partition: running[0].Partition, State: lease.StatePaused}
	unassigned := Target{Partition: paused.Partition, State: lease.StateUnassigned}

	for name, test := range map[string]struct {
		first   Target
		between [][]Target
		want    string
	}{
		"on this node":             {paused, [][]Target{running}, "100"},
		"on another node":          {paused, [][]Target{nil}, "100"},
		"between two measurements": {unassigned, nil, "100"},
		"no run, so no query":      {paused, [][]Target{{paused}}, ""},
	} {
		// Under another uid, the store answers as it did before the run.
		meter := newMeter(t, store)
		meter.route.UID = "new"
		meter.findPositions(t.Context(), []Target{test.first})
		meter.route.UID = "uid-r"
		for _, targets := range test.between {
			meter.findPositions(t.Context(), targets)
		}

		_, from := meter.findPositions(t.Context(), []Target{paused})
		if len(from) != 1 || assembly.PositionText(from[0].Position) != test.want {
			t.Errorf("%s: measured from %+v, want %q", name, from, test.want)
		}
	}
}

// tiringCoordinator fails after a number of reads, like a store when the time of a measurement is up.
type tiringCoordinator struct {
	lease.Coordinator
	readsLeft int
}

func (c *tiringCoordinator) Get(ctx context.Context, key string) (*lease.KV, int64, error) {
	if c.readsLeft--; c.readsLeft < 0 {
		return nil, 0, context.DeadlineExceeded
	}

	return c.Coordinator.Get(ctx, key)
}

// Hazard: each round reads the same first positions, so the lag of the others is never known.
func TestLagReachesAllPartitionsIfOneMeasurementIsTooShort(t *testing.T) {
	client := memory.New()
	defer client.Close()

	var paused []Target
	for i := range 10 {
		paused = append(paused, Target{Partition: connectors.Partition{ID: strconv.Itoa(i)}, State: lease.StatePaused})
	}

	for name, age := range map[string]time.Duration{"quick rounds": 0, "slow rounds": 2 * positionMaxAge} {
		store := &tiringCoordinator{Coordinator: client}
		meter := newMeter(t, store)

		var known []Target
		for range 3 {
			store.readsLeft = 4
			known, _ = meter.findPositions(t.Context(), paused)
			for id, position := range meter.stored {
				position.loaded = position.loaded.Add(-age)
				meter.stored[id] = position
			}
		}

		if len(known) != len(paused) {
			t.Errorf("%s: %d of %d positions are known", name, len(known), len(paused))
		}
	}
}
