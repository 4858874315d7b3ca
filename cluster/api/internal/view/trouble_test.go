package view

import (
	"fmt"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/lease"
)

// troubledCluster returns a cluster whose node n1 runs the partitions.
func troubledCluster(partitions ...lease.PartitionStatus) (*Snapshot, map[string]About) {
	s := &Snapshot{
		Nodes: map[string]lease.Node{"n1": {}}, Routes: map[string]lease.Route{}, Leader: lease.Leader{Node: "n1"},
		Assignments: map[Key]lease.Assignment{}, Owners: map[Key]lease.Owner{}, Partitions: map[Key]lease.Partition{},
		Statuses: map[string]lease.NodeStatus{"n1": {Partitions: partitions}}, pulses: map[string]nodePulse{"n1": {}}, details: &detailCache{},
	}

	about := map[string]About{}
	for _, p := range partitions {
		key := Key{p.Route, p.Partition}
		s.Routes[p.Route], about[p.Route] = lease.Route{UID: p.Route}, About{Enabled: true}
		s.Partitions[key], s.Assignments[key], s.Owners[key] = lease.Partition{}, lease.Assignment{Node: "n1"}, lease.Owner{Node: "n1"}
	}

	return s, about
}

func TestTroubleComesFromCausesAndStates(t *testing.T) {
	at := time.Now().Add(-time.Hour)
	running := lease.PartitionStatus{Route: "r", Partition: "0", State: lease.StateRunning, Since: at}
	failing := func(partition string, kind cause.Kind) lease.PartitionStatus {
		return lease.PartitionStatus{Route: "r", Partition: partition, State: lease.StateQuarantined, Error: "no", FailingSince: at, Cause: cause.Cause{Kind: kind, Side: cause.Output}}
	}
	listingFails := func(since time.Time) func(*Snapshot, map[string]About) {
		return func(s *Snapshot, _ map[string]About) {
			s.Statuses["n2"] = lease.NodeStatus{Routes: []lease.RouteStatus{{Route: "r", Error: "no", Since: since, Cause: cause.Cause{Kind: cause.Password, Side: cause.Input}}}}
		}
	}

	type partitions = []lease.PartitionStatus
	for name, test := range map[string]struct {
		partitions partitions
		change     func(*Snapshot, map[string]About)
		cause      string // "" for no trouble
		isStopped  bool
	}{
		"healthy":           {partitions: partitions{running}},
		"one of two fails":  {partitions: partitions{running, failing("1", cause.Full)}, cause: "The output is full."},
		"the clearer cause": {partitions: partitions{failing("0", cause.Failing), failing("1", cause.Full)}, cause: "The output is full.", isStopped: true},
		"a newer kind":      {partitions: partitions{failing("0", "eclipse")}, cause: "The output keeps failing.", isStopped: true},
		"an older node": {
			partitions: partitions{{Route: "r", Partition: "0", State: lease.StateQuarantined, Error: "no"}}, cause: "The route keeps failing.", isStopped: true,
		},
		"wedged": {partitions: partitions{{Route: "r", Partition: "0", State: lease.StateWedged}}, cause: "A run on node n1 doesn't stop.", isStopped: true},
		"stale": {
			partitions: partitions{failing("0", cause.Full)}, cause: "Node n1 has stopped reporting.", isStopped: true,
			change: func(s *Snapshot, _ map[string]About) { s.pulses["n1"] = nodePulse{age: time.Hour} },
		},
		"drained": {
			partitions: partitions{running}, cause: "No node can run a partition: all nodes are drained.", isStopped: true,
			change: func(s *Snapshot, _ map[string]About) {
				s.Owners, s.Assignments, s.Cordons = nil, nil, map[string]lease.Cordon{"n1": {Drain: true}}
			},
		},
		"a failing partition between two schedulers": {
			partitions: partitions{running}, cause: "The output is full.", isStopped: true,
			change: func(s *Snapshot, _ map[string]About) {
				s.Owners, s.Assignments, s.Leader = nil, nil, lease.Leader{}
				s.Totals = map[Key]lease.Totals{{"r", "0"}: {FailingSince: at, Cause: cause.Cause{Kind: cause.Full, Side: cause.Output}}}
			},
		},
		"invalid": {
			partitions: partitions{running}, cause: "A node can't read the configuration of the route.",
			change: func(_ *Snapshot, about map[string]About) { about["r"] = About{Enabled: true, Error: "unknown key"} },
		},
		"the listing fails":            {partitions: partitions{running}, change: listingFails(at.Add(time.Minute)), cause: "The input refuses the password."},
		"a run has started after that": {partitions: partitions{running}, change: listingFails(at.Add(-time.Minute))},
	} {
		s, about := troubledCluster(test.partitions...)
		if test.change != nil {
			test.change(s, about)
		}

		got := s.RoutesView(about).Routes[0].Trouble
		if got == nil && test.cause != "" || got != nil && (got.Cause != test.cause || got.Stopped != test.isStopped || got.Next == "") {
			t.Errorf("%s: got %+v, want %q, stopped %v", name, got, test.cause, test.isStopped)
		}
	}
}

// BenchmarkRoutesViewOfAnOutage has 1,000 routes that fail, each with another text.
func BenchmarkRoutesViewOfAnOutage(b *testing.B) {
	partitions := make([]lease.PartitionStatus, 1000)
	for i := range partitions {
		name := fmt.Sprint("orders", i)
		partitions[i] = lease.PartitionStatus{
			Route: name, Partition: "0", State: lease.StateQuarantined, FailingSince: time.Now(),
			Cause: cause.Cause{Kind: cause.Missing, Side: cause.Output, Object: "table " + name, Hint: "create the table, or correct its name"},
			Error: fmt.Sprintf(`prepare sink: route %s: sqlx look at table "%[1]s": ERROR: relation "%[1]s" does not exist (SQLSTATE 42P01) (create the table, or correct its name)`, name),
		}
	}

	s, about := troubledCluster(partitions...)
	b.Run("first", func(b *testing.B) {
		for b.Loop() {
			s.details = &detailCache{}
			s.RoutesView(about)
		}
	})
	b.Run("again", func(b *testing.B) {
		for b.Loop() {
			s.RoutesView(about)
		}
	})
}
