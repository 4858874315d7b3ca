package api

import (
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/lease"
)

// Regression: doctor reported "9 ok" while no partition ran.
func TestDoctorFailsWhenPartitionsAreQuarantined(t *testing.T) {
	t.Parallel()
	now := time.Now()
	s := cluster()
	s.Routes["idle"] = lease.Route{Paused: true}
	for _, name := range []string{"orders-0", "orders-1"} {
		p := partitionKey{"orders", name}
		s.Partitions[p], s.Assignments[p] = lease.Partition{ID: name}, lease.Assignment{Node: "n1"}
		n := s.Statuses["n1"]
		n.Partitions = append(n.Partitions, lease.PartitionStatus{
			Route: "orders", Partition: name, State: lease.StateQuarantined, Error: "no such table", NextTry: now.Add(42 * time.Second),
		})
		s.Statuses["n1"] = n
	}

	got := routeChecks(s.Leases(ordersAbout), []string{"idle", "orders"}, now)
	if len(got) != 2 || got[0].Verdict != VerdictOK || got[1].Verdict != VerdictFail || got[1].Subject != "orders" ||
		got[1].Detail != "orders-0, orders-1 quarantined: no such table" ||
		!strings.Contains(got[1].Advice, "in 42s") || !strings.Contains(got[1].Advice, "mqbctl resume orders") {
		t.Errorf("got %+v", got)
	}
}

func TestDoctorWarnsOfALargeSlot(t *testing.T) {
	t.Parallel()
	about := map[string]About{"small": {HoldsLog: true}, "forgotten": {HoldsLog: true}, "unknown": {HoldsLog: true}, "file": {LagInBytes: true}}
	got := slotChecks(Leases{Leases: []Lease{{Route: "small", Lag: 5 << 20}, {Route: "forgotten", Lag: 3 << 30}, {Route: "unknown", Lag: -1}, {Route: "file", Lag: 3 << 30}}}, about)
	if len(got) != 2 || got[0].Verdict != VerdictOK || got[1].Verdict != VerdictWarn || got[1].Subject != "forgotten" || !strings.Contains(got[1].Detail, "3072 MiB") {
		t.Errorf("got %+v", got)
	}
}

func TestDoctorFailsWhileAnOutputIsAway(t *testing.T) {
	t.Parallel()
	p := partitionKey{"orders", "orders-0"}
	status := lease.PartitionStatus{Route: "orders", Partition: p.partition, State: lease.StateAcquiring, Epoch: 3, Error: "connection refused"}
	verdict := func() Verdict {
		s := cluster()
		s.Partitions[p], s.Owners[p] = lease.Partition{ID: p.partition}, lease.Owner{Node: "n1", Epoch: 3}
		s.Statuses["n1"] = lease.NodeStatus{Partitions: []lease.PartitionStatus{status}}
		return routeChecks(s.Leases(ordersAbout), []string{"orders"}, time.Now())[0].Verdict
	}
	if got := verdict(); got != VerdictFail {
		t.Errorf("got %s while the partition retries", got)
	}

	status.Error = "" // it only starts
	if got := verdict(); got != VerdictOK {
		t.Errorf("got %s for a partition that starts", got)
	}
}

func TestDoctorWarnsOfAFolderThatCannotBeRead(t *testing.T) {
	t.Parallel()
	s := cluster()
	s.Statuses["n1"] = lease.NodeStatus{Routes: []lease.RouteStatus{{Route: "orders", Error: "read in/locked: permission denied", Cause: cause.Cause{Kind: cause.Unread}}}}
	got := routeChecks(s.Leases(ordersAbout), []string{"orders"}, time.Now())
	if len(got) != 1 || got[0].Verdict != VerdictWarn || !strings.Contains(got[0].Detail, "in/locked") {
		t.Errorf("got %+v", got)
	}
}

func TestDoctorFailsForARouteWithoutPartitions(t *testing.T) {
	t.Parallel()
	s := cluster()
	s.Statuses["n1"] = lease.NodeStatus{Routes: []lease.RouteStatus{{Route: "orders", Error: "there is no topic orders"}}}
	got := routeChecks(s.Leases(ordersAbout), []string{"orders"}, time.Now())
	if len(got) != 1 || got[0].Verdict != VerdictFail || !strings.Contains(got[0].Detail, "there is no topic orders") {
		t.Errorf("got %+v", got)
	}
}
