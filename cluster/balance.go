package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/mqbridge/mqb/cluster/events"
	"github.com/mqbridge/mqb/cluster/plan"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
)

// balance is what one leader knows about the load of the cluster.
type balance struct {
	loads    table[string, lease.Load]
	tracker  *plan.Tracker
	interval time.Duration
	// changed announces new loads. Each node has them, so it rests in between.
	changed wait.Signal
}

func newBalance(cfg *Config, keys lease.Keys, log *slog.Logger) *balance {
	return &balance{
		loads:   table[string, lease.Load]{mirror: lease.NewMirror(cfg.Coordinator, keys.Loads(), log), prefix: keys.Loads(), parse: keys.SplitName},
		tracker: plan.NewTracker(cfg.LoadInterval), interval: cfg.LoadInterval,
	}
}

// run follows the loads until ctx ends.
func (b *balance) run(ctx context.Context) {
	var group sync.WaitGroup
	defer group.Wait()

	changed := b.loads.mirror.Changed()
	group.Go(func() { _ = b.loads.mirror.Run(ctx) })
	for wait.For(ctx, changed) == nil {
		changed = b.loads.mirror.Changed()
		b.changed.Notify()
		_ = wait.Sleep(ctx, b.interval)
	}
}

// complete adds the loads and their history to the input of a plan.
func (b *balance) complete(now time.Time, in plan.Input) {
	AddLoads(in, func(node string) lease.Load { return b.loads.rows[node].value })
	b.tracker.Complete(now, in)
}

// nextPlan returns when a plan is due without a change, or zero.
func (b *balance) nextPlan(now time.Time) time.Time {
	if !b.tracker.IsWaiting() {
		return time.Time{}
	}

	return now.Add(b.interval)
}

// AddLoads fills in what the nodes of an input report about themselves and their assigned partitions.
func AddLoads(in plan.Input, loadOf func(node string) lease.Load) {
	for i := range in.Nodes {
		load := loadOf(in.Nodes[i].Name)
		in.Nodes[i].Capacity, in.Nodes[i].Overhead = load.Capacity, load.Overhead
	}

	for i := range in.Partitions {
		partition := &in.Partitions[i]
		load := loadOf(in.Assigned[partition.Key]).Routes[partition.Route][partition.Partition]
		partition.Cost, partition.Unresumable = load.CPU, load.Unresumable
	}
}

// moveCauses explains the reasons that have no figures.
var moveCauses = map[plan.Reason]string{
	plan.ReasonGone:      "its node is gone",
	plan.ReasonDrain:     "its node is drained or stops",
	plan.ReasonPinned:    "its data is on the disk of that node",
	plan.ReasonPlacement: "its node may not run the route",
	plan.ReasonMove:      "an operator has moved it",
	plan.ReasonWedged:    "its run hangs",
}

// recordMoves adds an event for each partition that changes its node.
func recordMoves(ring *events.Ring, changes []plan.Change) {
	for _, change := range changes {
		if change.From == "" || change.To == "" {
			continue
		}

		why := moveCauses[change.Reason]
		if change.Detail != "" {
			why = change.Detail
		}

		ring.Add(events.Event{
			Kind: events.Moved, Route: change.Route, Partition: change.Partition, Text: fmt.Sprintf("from %s to %s: %s", change.From, change.To, why),
		})
	}
}
