package cluster

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

// Hazard: right after a change of the route, a node still reports the result of the old spec.
func TestOnlyResultsOfTheCurrentRouteEndAWait(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		state          lease.State
		revision       int64
		pending, fails bool
	}{
		{lease.StateDone, 6, true, false},
		{lease.StateDone, 0, true, false}, // it is at the end of its input, but still runs
		{lease.StateQuarantined, 6, true, false},
		{lease.StateDone, 7, false, false},
		{lease.StateQuarantined, 7, false, true},
	} {
		status := lease.NodeStatus{
			Listings:   []lease.Listing{{UID: "u", Generation: 2}},
			Partitions: []lease.PartitionStatus{{Route: "r", Partition: "p", State: c.state, RouteRevision: c.revision}},
		}
		progress := routeProgress{
			name: "r", revision: 7, stored: lease.Route{UID: "u", Generation: 2}, partitions: []string{"p"},
			statuses: map[string]lease.NodeStatus{"n1": status},
		}
		pending, err := progress.findPending(&route.Spec{ExitOnEmpty: true}, anywhere)
		if (pending != "") != c.pending || (err != nil) != c.fails {
			t.Errorf("%s at revision %d: got %q, %v", c.state, c.revision, pending, err)
		}
	}
}

func TestAPartialListingFailsAWaitAfterTheOtherPartitionsAreDone(t *testing.T) {
	t.Parallel()
	for _, state := range []lease.State{lease.StateRunning, lease.StateDone} {
		status := lease.NodeStatus{
			Listings:   []lease.Listing{{UID: "u", Error: partialPrefix + "a folder is locked"}},
			Partitions: []lease.PartitionStatus{{Route: "r", Partition: "hidden", State: lease.StateQuarantined}, {Route: "r", Partition: "p", State: state}},
		}
		progress := routeProgress{name: "r", stored: lease.Route{UID: "u"}, partitions: []string{"hidden", "p"}, statuses: map[string]lease.NodeStatus{"n1": status}}

		pending, err := progress.findPending(&route.Spec{ExitOnEmpty: true}, anywhere)
		if isOver := state == lease.StateDone; (pending == "") != isOver || strings.Contains(fmt.Sprint(err), "locked") != isOver {
			t.Errorf("while p is %s: got %q, %v", state, pending, err)
		}
	}
}
