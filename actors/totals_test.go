package actors

import (
	"testing"

	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/lease"
)

func TestNewRouteWithAnOldNameStartsWithoutTotals(t *testing.T) {
	view := &partitionView{}
	view.setOwned(lease.Owned{RouteUID: "old", Epoch: 5, Totals: lease.Totals{Written: 100, DeadLettered: 7}})
	view.stats.Written.Add(10)
	view.stats.DeadLettered.Add(1)
	view.noteFailure(cause.Cause{Kind: cause.Full})
	if run, _ := view.lastRun(); run.Totals.Written != 110 || run.Totals.DeadLettered != 8 || run.Totals.FailingSince.IsZero() {
		t.Errorf("the old route: %+v", run.Totals)
	}

	view.setOwned(lease.Owned{RouteUID: "new", Epoch: 1})
	if run, _ := view.lastRun(); run.Totals != (lease.Totals{}) {
		t.Errorf("the new route: %+v", run.Totals)
	}

	view.stats.Written.Add(3)
	if run, _ := view.lastRun(); run.Totals.Written != 3 {
		t.Errorf("after three records: %+v", run.Totals)
	}
}

func TestRunTimeGrowsDuringARun(t *testing.T) {
	b := setup(t, Timing{})
	b.route("r", 10, "")
	b.state("r", lease.StateDone)

	first := b.node.Runs()[0].RunTime
	if first <= 0 {
		t.Fatalf("a run that waits for new rows has run for %v", first)
	}

	b.await("r", "running for longer", func(lease.PartitionStatus) bool { return b.node.Runs()[0].RunTime > first })
}
