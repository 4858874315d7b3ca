package actors

import (
	"testing"

	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/lease"
)

func TestALookForARepairLeavesTheStatusAlone(t *testing.T) {
	b := setup(t, Timing{})
	b.route("r", 1, "exit_on_empty: true")
	b.state("r", lease.StateDone)

	const newer = "that of the next generation"
	actor := &partitionActor{node: b.node, route: b.routes["r"], want: b.want[0], view: &partitionView{node: b.node, guarantee: newer}}
	if !actor.newLook().hasChanged(t.Context(), cause.Missing) {
		t.Error("the route can connect, but the look doesn't say so")
	}

	if got := actor.view.status().Guarantee; got != newer {
		t.Errorf("the guarantee has become %q", got)
	}
}
