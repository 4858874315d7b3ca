package doctor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/cluster/api/internal/view"
	"github.com/mqbridge/mqb/lease"
)

// addLoad gives a node with one CPU a partition of a route.
func addLoad(s *view.Snapshot, node, route string, partition lease.PartitionLoad) view.Key {
	key := view.Key{Route: route, Partition: fmt.Sprint(countPartitions(s, route))}
	s.Partitions[key], s.Owners[key] = lease.Partition{ID: key.Partition}, lease.Owner{Node: node}
	if s.Loads[node].Routes[route] == nil {
		s.Loads[node].Routes[route] = map[string]lease.PartitionLoad{}
	}

	s.Loads[node].Routes[route][key.Partition] = partition
	return key
}

func measuredCluster() *view.Snapshot {
	s := cluster()
	s.Loads, s.Pins = map[string]lease.Load{}, map[view.Key]lease.Pin{}
	for node := range s.Nodes {
		s.Loads[node] = lease.Load{Capacity: 1, Overhead: 0.02, Routes: map[string]map[string]lease.PartitionLoad{}}
	}

	return s
}

func TestDoctorSaysWhetherAnotherNodeWouldHelp(t *testing.T) {
	t.Parallel()
	half := lease.PartitionLoad{CPU: 0.48}
	for name, test := range map[string]struct {
		change func(s *view.Snapshot)
		want   []string
	}{
		"idle": {func(*view.Snapshot) {}, []string{"ok  would another node help? no: the busiest node, n1, has a load of 2% ()"}},
		"full nodes": {func(s *view.Snapshot) {
			for _, node := range []string{"n1", "n1", "n2", "n2"} {
				addLoad(s, node, "orders", half)
			}
		}, []string{"warn  would another node help? yes: the busiest node, n1, has a load of 98%, and the work could use 4 nodes (add 2 nodes)"}},
		"one partition": {func(s *view.Snapshot) { addLoad(s, "n2", "orders", lease.PartitionLoad{CPU: 0.95, Writing: 0.9}) }, []string{
			"ok orders another node wouldn't help: it has one partition, which uses 0.95 of the 1 CPUs of n2, and can't run on two nodes (divide the input",
			"ok  would another node help? no: the busiest node, n2, has a load of 97%, but the work could use only 1 node ()",
		}},
		"long writes, which may be waits for a connection": {func(s *view.Snapshot) {
			addLoad(s, "n1", "orders", lease.PartitionLoad{CPU: 0.01, Writing: 1})
			addLoad(s, "n1", "orders", lease.PartitionLoad{Writing: 0.9})
			addLoad(s, "n2", "paced", lease.PartitionLoad{CPU: 0.01, Writing: 0.1})
		}, []string{"ok  would another node help? no"}},
		"files on one disk": {func(s *view.Snapshot) {
			for range 2 {
				s.Partitions[addLoad(s, "n1", "orders", half)] = lease.Partition{Node: "n1"}
			}
		}, []string{"ok orders another node wouldn't help: it is bound to n1, which is full (give the node more CPUs", "ok  would another node help? no"}},
		"pins": {func(s *view.Snapshot) {
			for range 2 {
				s.Pins[addLoad(s, "n1", "orders", half)] = lease.Pin{Node: "n1"}
			}
		}, []string{"ok orders another node wouldn't help: an operator has moved it to n1, which is full (run mqbctl move orders/0 --release)", "ok  would another node help? no"}},
		"room on another node": {func(s *view.Snapshot) {
			addLoad(s, "n1", "orders", half)
			addLoad(s, "n1", "orders", half)
		}, []string{"ok  would another node help? no: the busiest node, n1, has a load of 98%, but the work could use only 2 nodes (partitions move"}},
		"an older node": {func(s *view.Snapshot) { delete(s.Loads, "n2") }, []string{"ok  would another node help? unknown: no load is reported by n2"}},
	} {
		s := measuredCluster()
		test.change(s)
		checks := scaleChecks(s)
		if len(checks) != len(test.want) {
			t.Errorf("%s: got %+v", name, checks)
			continue
		}

		for i, check := range checks {
			if got := fmt.Sprintf("%s %s %s (%s)", check.Verdict, check.Subject, check.Detail, check.Advice); !strings.HasPrefix(got, test.want[i]) {
				t.Errorf("%s:\ngot  %s\nwant %s", name, got, test.want[i])
			}
		}
	}
}
