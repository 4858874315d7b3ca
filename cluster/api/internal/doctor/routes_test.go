package doctor

import (
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster/api/internal/view"
	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/flow/throttle"
	"github.com/mqbridge/mqb/lease"
)

func cluster() *view.Snapshot {
	return &view.Snapshot{
		Nodes:       map[string]lease.Node{"n1": {Name: "n1"}, "n2": {Name: "n2"}},
		Cordons:     map[string]lease.Cordon{},
		Routes:      map[string]lease.Route{"orders": {UID: "u", Generation: 2}},
		Partitions:  map[view.Key]lease.Partition{},
		Assignments: map[view.Key]lease.Assignment{},
		Owners:      map[view.Key]lease.Owner{},
		Statuses:    map[string]lease.NodeStatus{},
		Leader:      lease.Leader{Node: "n1", Term: 1},
	}
}

var ordersAbout = map[string]view.About{"orders": {Enabled: true, Guarantee: "exactly-once"}}

// Regression: doctor reported "9 ok" while no partition ran.
func TestDoctorFailsWhenPartitionsAreQuarantined(t *testing.T) {
	t.Parallel()
	now := time.Now()
	s := cluster()
	s.Routes["idle"] = lease.Route{Paused: true}
	for _, name := range []string{"orders-0", "orders-1"} {
		p := view.Key{Route: "orders", Partition: name}
		s.Partitions[p], s.Assignments[p] = lease.Partition{ID: name}, lease.Assignment{Node: "n1"}
		n := s.Statuses["n1"]
		n.Partitions = append(n.Partitions, lease.PartitionStatus{
			Route: "orders", Partition: name, State: lease.StateQuarantined, Error: "no such table", NextTry: now.Add(42 * time.Second),
		})
		s.Statuses["n1"] = n
	}

	got := routeChecks(s.Leases(ordersAbout), nil, []string{"idle", "orders"}, now)
	if len(got) != 2 || got[0].Verdict != wire.VerdictOK || got[1].Verdict != wire.VerdictFail || got[1].Subject != "orders" ||
		got[1].Detail != "orders-0, orders-1 quarantined: no such table" ||
		!strings.Contains(got[1].Advice, "in 42s") || !strings.Contains(got[1].Advice, "mqbctl resume orders") {
		t.Errorf("got %+v", got)
	}
}

func TestDoctorWarnsOfALargeSlot(t *testing.T) {
	t.Parallel()
	about := map[string]view.About{"small": {HoldsLog: true}, "forgotten": {HoldsLog: true}, "unknown": {HoldsLog: true}, "file": {LagInBytes: true}}
	got := slotChecks(wire.Leases{Leases: []wire.Lease{{Route: "small", Lag: 5 << 20}, {Route: "forgotten", Lag: 3 << 30}, {Route: "unknown", Lag: -1}, {Route: "file", Lag: 3 << 30}}}, about)
	if len(got) != 2 || got[0].Verdict != wire.VerdictOK || got[1].Verdict != wire.VerdictWarn || got[1].Subject != "forgotten" || !strings.Contains(got[1].Detail, "3072 MiB") {
		t.Errorf("got %+v", got)
	}
}

func TestDoctorFailsWhileAnOutputIsAway(t *testing.T) {
	t.Parallel()
	p := view.Key{Route: "orders", Partition: "orders-0"}
	status := lease.PartitionStatus{Route: "orders", Partition: p.Partition, State: lease.StateAcquiring, Epoch: 3, Error: "connection refused"}
	verdict := func() wire.Verdict {
		s := cluster()
		s.Partitions[p], s.Owners[p] = lease.Partition{ID: p.Partition}, lease.Owner{Node: "n1", Epoch: 3}
		s.Statuses["n1"] = lease.NodeStatus{Partitions: []lease.PartitionStatus{status}}
		return routeChecks(s.Leases(ordersAbout), nil, []string{"orders"}, time.Now())[0].Verdict
	}
	if got := verdict(); got != wire.VerdictFail {
		t.Errorf("got %s while the partition retries", got)
	}

	status.Error = "" // it only starts
	if got := verdict(); got != wire.VerdictOK {
		t.Errorf("got %s for a partition that starts", got)
	}
}

func TestDoctorWarnsOfAFolderThatCannotBeRead(t *testing.T) {
	t.Parallel()
	s := cluster()
	s.Statuses["n1"] = lease.NodeStatus{Routes: []lease.RouteStatus{{Route: "orders", Error: "read in/locked: permission denied", Cause: cause.Cause{Kind: cause.Unread}}}}
	got := routeChecks(s.Leases(ordersAbout), nil, []string{"orders"}, time.Now())
	if len(got) != 1 || got[0].Verdict != wire.VerdictWarn || !strings.Contains(got[0].Detail, "in/locked") {
		t.Errorf("got %+v", got)
	}
}

func TestDoctorFailsForARouteWithoutPartitions(t *testing.T) {
	t.Parallel()
	s := cluster()
	s.Statuses["n1"] = lease.NodeStatus{Routes: []lease.RouteStatus{{Route: "orders", Error: "there is no topic orders"}}}
	got := routeChecks(s.Leases(ordersAbout), nil, []string{"orders"}, time.Now())
	if len(got) != 1 || got[0].Verdict != wire.VerdictFail || !strings.Contains(got[0].Detail, "there is no topic orders") {
		t.Errorf("got %+v", got)
	}
}

func TestALimiterIsANoteAndNoTrouble(t *testing.T) {
	s := cluster()
	s.Owners[view.Key{Route: "orders", Partition: "0"}] = lease.Owner{Node: "n1"}
	s.Statuses["n1"] = lease.NodeStatus{Partitions: []lease.PartitionStatus{{Route: "orders", Partition: "0", State: lease.StateRunning, Cause: throttle.ByLimiter}}}

	if r, checks := s.RoutesView(ordersAbout).Routes[0], throttleChecks(s); r.Trouble != nil || r.Note == "" || len(checks) != 1 || checks[0].Verdict != wire.VerdictOK {
		t.Errorf("got %+v and %+v", r, checks)
	}
}

func TestDoctorSaysHowToPassABlockingRecord(t *testing.T) {
	t.Parallel()
	s := cluster()
	s.Owners[view.Key{Route: "orders", Partition: "0"}] = lease.Owner{Node: "n1"}
	s.Statuses["n1"] = lease.NodeStatus{Partitions: []lease.PartitionStatus{
		{Route: "orders", Partition: "0", State: lease.StateQuarantined, Error: "no", Cause: cause.Cause{Kind: cause.BadRecord, Hint: "widen the column"}},
	}}

	leases := s.Leases(ordersAbout)
	got := routeChecks(leases, s.AdviseBlocked(leases.Leases, ordersAbout), []string{"orders"}, time.Now())
	if len(got) != 1 || got[0].Advice != "widen the column" {
		t.Errorf("got %+v", got)
	}
}
