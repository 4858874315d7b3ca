package actors

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/message"
)

// grow adds rows to a route's input.
func (b *bench) grow(name string, rows int) {
	b.t.Helper()
	f, err := os.OpenFile(filepath.Join(b.dir, name+".csv"), os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		b.t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteString(strings.Repeat("7\n", rows)); err != nil {
		b.t.Fatal(err)
	}
}

// The lag of a stopped partition once stayed at the last value of its reader.
func TestLagGrowsWhileAPartitionIsQuarantined(t *testing.T) {
	b := setup(t, Timing{Quarantine: time.Hour})
	b.setFault(func(context.Context, *message.Batch) error {
		return connectors.Permanent(errors.New("no such table"), "")
	})
	b.route("r", 100, "")
	b.state("r", lease.StateQuarantined)
	before := b.await("r", "measured", func(status lease.PartitionStatus) bool { return status.Lag > 0 }).Lag
	b.grow("r", 500)
	b.await("r", "further behind", func(status lease.PartitionStatus) bool { return status.Lag == before+1000 })
}

func TestLagGrowsWhileNobodyRunsThePartition(t *testing.T) {
	b := setup(t, Timing{})
	b.route("r", 100, "")
	b.state("r", lease.StateDone)
	r, p := b.routes["r"], b.want[0].Partition
	b.node.SetDesired(nil, nil)
	b.empty()
	b.node.SetIdle([]Idle{{Route: r, Partition: p, State: lease.StatePaused}})
	idle := func(what string, ok func(lease.PartitionStatus) bool) {
		t.Helper()
		deadline, tick := time.After(time.Minute), time.NewTicker(10*time.Millisecond)
		defer tick.Stop()
		for {
			list := b.node.Idle()
			if len(list) == 1 && ok(list[0]) {
				return
			}

			select {
			case <-tick.C: // lag is measured periodically, with no signal
			case <-deadline:
				t.Fatalf("not %s: %+v", what, list)
			}
		}
	}
	idle("at its end", func(status lease.PartitionStatus) bool { return status.Position == "100" && status.Lag == 0 })
	b.grow("r", 500)
	idle("behind", func(status lease.PartitionStatus) bool {
		return status.Lag == 1000 && status.State == lease.StatePaused
	})
}

func TestLagForgetsAPositionFromBeforeARun(t *testing.T) {
	b := setup(t, Timing{})
	b.route("r", 100, "")
	b.state("r", lease.StateDone)
	running := b.node.lags.collectTargets()[runtimeKey{uid: b.routes["r"].UID, generation: b.routes["r"].Generation}]
	paused := lagTarget{partition: running[0].partition, state: lease.StatePaused}
	unassigned := lagTarget{partition: paused.partition, state: lease.StateUnassigned}

	for name, test := range map[string]struct {
		first   lagTarget
		between [][]lagTarget
		want    string
	}{
		"on this node":             {paused, [][]lagTarget{running}, "100"},
		"on another node":          {paused, [][]lagTarget{nil}, "100"},
		"between two measurements": {unassigned, nil, "100"},
		"no run, so no query":      {paused, [][]lagTarget{{paused}}, ""},
	} {
		// Under another uid, the store answers as it did before the run.
		meter := &lagMeter{meters: &lagMeters{node: b.node}, route: b.routes["r"], stored: map[string]storedPosition{}}
		meter.route.UID = "new"
		meter.findPositions(t.Context(), []lagTarget{test.first})
		meter.route = b.routes["r"]
		for _, targets := range test.between {
			meter.findPositions(t.Context(), targets)
		}

		_, from := meter.findPositions(t.Context(), []lagTarget{paused})
		if len(from) != 1 || positionText(from[0].Position) != test.want {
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
	b := setup(t, Timing{})
	b.route("r", 1, "")
	var paused []lagTarget
	for i := range 10 {
		paused = append(paused, lagTarget{partition: lease.Partition{ID: strconv.Itoa(i)}, state: lease.StatePaused})
	}

	for name, age := range map[string]time.Duration{"quick rounds": 0, "slow rounds": 2 * positionMaxAge} {
		store := &tiringCoordinator{Coordinator: b.node.cfg.Coordinator}
		node := &Node{cfg: b.node.cfg}
		node.cfg.Coordinator = store
		meter := &lagMeter{meters: &lagMeters{node: node}, route: b.routes["r"], stored: map[string]storedPosition{}}

		var known []lagTarget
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
