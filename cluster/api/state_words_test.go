package api_test

import (
	"fmt"
	"testing"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/lease"
)

func TestAStateThatWouldMisleadIsReplaced(t *testing.T) {
	t.Parallel()
	stopped, flowing := &api.Trouble{Stopped: true}, &api.Trouble{}
	routes := []api.Route{
		{State: lease.StateDone},
		{State: lease.StateDone, Rate: 5},
		{State: lease.StateRunning, Trouble: flowing},
		{State: lease.StateOpening, Trouble: stopped},
		{State: lease.StateQuarantined, Trouble: stopped},
		{State: lease.StateQuarantined, Trouble: flowing},
		{State: lease.StateRunning, Trouble: stopped, Stale: true},
	}

	for i, want := range []string{"done", "running", "degraded", "failing", "quarantined", "quarantined", "stale"} {
		if got := routes[i].ShownState(); got != want {
			t.Errorf("route %d is %s, want %s", i, got, want)
		}
	}

	if got, want := fmt.Sprint(api.CountTroubles(routes)), "[{quarantined 2} {failing 1} {stale 1} {degraded 1}]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}

	for state, want := range map[lease.State]string{lease.StateRunning: "failing", lease.StateUnassigned: "unassigned", lease.StateQuarantined: "quarantined"} {
		if got := (api.Lease{State: state, Broken: true}).ShownState(); got != want {
			t.Errorf("a broken partition in the state %s is %s, want %s", state, got, want)
		}
	}
}
