package cluster

import (
	"fmt"
	"testing"
	"time"

	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

func TestTenure(t *testing.T) {
	t.Parallel()
	const after = 3 * time.Second
	start := time.Unix(0, 0)
	tn := newTenure("me", after)
	at := func(seconds int) time.Time { return start.Add(time.Duration(seconds) * time.Second) }
	check := func(seconds int, name string, want bool) {
		t.Helper()
		if got := tn.isSettled(at(seconds), name); got != want {
			t.Errorf("at %d s: %s settled %v, want %v", seconds, name, got, want)
		}
	}
	tn.observe(at(0), map[string]int64{"me": 1, "old": 2})
	check(0, "old", true) // it was present at the first call
	check(0, "me", false)
	check(3, "me", true)

	tn.observe(at(10), map[string]int64{"me": 1, "old": 2, "new": 3})
	check(12, "new", false)
	check(13, "new", true)
	if next := tn.nextChange(at(10)); !next.Equal(at(13)) {
		t.Errorf("next %v, want 13 s", next.Sub(start))
	}

	tn.observe(at(20), map[string]int64{"me": 1, "old": 2})
	check(20, "new", false)
	tn.observe(at(21), map[string]int64{"me": 1, "old": 2, "new": 4})
	check(26, "new", false) // twice as long after a loss
	check(27, "new", true)
	tn.observe(at(30), map[string]int64{"me": 1, "old": 2, "new": 5}) // away between two calls
	check(41, "new", false)
	check(42, "new", true)
	for seconds := range 20 {
		tn.observe(at(50+seconds), map[string]int64{"me": 1, "old": 2, "new": int64(100 + seconds)})
	}

	check(69+59, "new", false)
	check(69+60, "new", true) // never longer than maxSettleTime

	tn.observe(at(200), map[string]int64{"me": 1, "old": 2})
	tn.observe(at(200+301), map[string]int64{"me": 1, "old": 2})
	tn.observe(at(600), map[string]int64{"me": 1, "old": 2, "new": 7})
	check(603, "new", true) // the losses are forgotten
}

func TestPlacement(t *testing.T) {
	t.Parallel()
	var inventory inventory
	types := inventory.registry()
	for _, test := range []struct {
		source, sink route.Locality
		shared       bool
		want         placement
	}{
		{route.Shared, route.Shared, false, anywhere},
		{route.NodeLocal, route.Shared, false, perNode},
		{route.NodeLocal, route.NodeLocal, false, perNode},
		{route.NodeLocal, route.NodeLocal, true, anywhere},
		{route.Shared, route.NodeLocal, false, oneNode},
		{route.Shared, route.NodeLocal, true, anywhere},
		{route.EveryNode, route.Shared, false, perNode},
		{route.EveryNode, route.NodeLocal, true, perNode},
	} {
		spec := &route.Spec{
			Input:         route.Endpoint{Type: "listed", Config: &fakeSourceConfig{Locality: string(test.source)}},
			Output:        route.Endpoint{Type: "sunk", Config: &fakeSinkConfig{Locality: string(test.sink)}},
			SharedStorage: test.shared,
		}
		if got := placementOf(spec, types); got != test.want {
			t.Errorf("%s → %s, shared storage %v: %d, want %d", test.source, test.sink, test.shared, got, test.want)
		}
	}
}

// Any node without the checkpoint store on its disk would start at the beginning.
func TestPlacementFollowsTheStoreOfThePositions(t *testing.T) {
	t.Parallel()
	var inventory inventory
	types := inventory.registry()
	for store, want := range map[string]placement{
		"": anywhere, "postgres://h/db": anywhere, "file:///dir": oneNode, "sqlite:///x.db": oneNode,
	} {
		spec, err := route.DecodeRoute("r", fmt.Sprintf("input: {listed: {}}\noutput: {sunk: {}}\ncheckpoint_store: %q\n", store), types)
		if err != nil {
			t.Fatal(err)
		}

		if got := placementOf(spec, types); got != want {
			t.Errorf("store %q: %d, want %d", store, got, want)
		}

		if spec.SharedStorage = true; placementOf(spec, types) != anywhere {
			t.Errorf("store %q on shared storage is not anywhere", store)
		}
	}
}

func TestStatusTooLargeKeepsWhatIsLoud(t *testing.T) {
	t.Parallel()
	nodeStatus := lease.NodeStatus{Node: "n"}
	for i := range 20_000 {
		nodeStatus.Partitions = append(nodeStatus.Partitions, lease.PartitionStatus{Route: "r", Partition: fmt.Sprint(i), State: lease.StateRunning})
	}

	nodeStatus.Partitions[19_000].State, nodeStatus.Partitions[19_000].Error = lease.StateQuarantined, "no such table"
	value := encodeStatus(nodeStatus)
	if len(value) > maxStatusBytes {
		t.Fatalf("%d bytes", len(value))
	}

	got, err := lease.Decode[lease.NodeStatus](value)
	if err != nil {
		t.Fatal(err)
	}

	if got.Partitions[0].Error != "no such table" || got.Omitted+len(got.Partitions) != 20_000 || len(got.Partitions) < 1000 {
		t.Errorf("%d kept, %d omitted, first %+v", len(got.Partitions), got.Omitted, got.Partitions[0])
	}
}

// This test uses real time, because it measures the cost of planning and writing.
//
//tier:all
func TestTenThousandPartitionsArePlacedAndTakenOver(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds of both cores")
	}

	runCluster(t, func(cluster *testCluster) {
		cluster.inventory.setPartitions("big", partitionIDs(10_000)...)
		for _, name := range []string{"n1", "n2", "n3"} {
			cluster.startNode(name)
		}

		cluster.waitFor(time.Minute, func(view view) error {
			if len(view.nodes) != 3 || view.leader.Node == "" {
				return fmt.Errorf("nodes %v", view.nodes)
			}

			return nil
		})
		cluster.waitSettled()
		began := time.Now()
		cluster.putRoute("big")
		cluster.pollUntil(5*time.Minute, func() bool { return cluster.countKeys(cluster.keys.Assignments()) == 10_000 })
		t.Logf("assigned after %v", time.Since(began))
		cluster.pollUntil(5*time.Minute, func() bool { return cluster.countKeys(cluster.keys.Owners()) == 10_000 })
		t.Logf("owned after %v", time.Since(began))
		state := cluster.waitFor(5*time.Minute, spreadEvenly(10_000, "n1", "n2", "n3"))
		killed := "n1"
		if state.leader.Node == "n1" {
			killed = "n2"
		}

		cluster.killNode(killed)
		cluster.pollUntil(5*time.Minute, func() bool { return cluster.countKeys(cluster.keys.Owners()) < 10_000 })
		expired := time.Now()
		cluster.pollUntil(5*time.Minute, func() bool { return cluster.view().countByNode(cluster.view().assigned)[killed] == 0 })
		t.Logf("a node's share assigned anew %v after its lease ended", time.Since(expired))
		cluster.pollUntil(5*time.Minute, func() bool { return cluster.countKeys(cluster.keys.Owners()) == 10_000 })
		t.Logf("and owned after %v", time.Since(expired))
	})
}

func (w *testCluster) countKeys(prefix string) (size int) {
	for range w.mirror.Snapshot().All(prefix) {
		size++
	}

	return size
}

// pollUntil checks rarely, so that it does not affect the measurement.
func (w *testCluster) pollUntil(limit time.Duration, cond func() bool) {
	w.t.Helper()
	tick, deadline := time.NewTicker(50*time.Millisecond), time.After(limit)
	defer tick.Stop()
	for !cond() {
		select {
		case <-tick.C:
		case <-deadline:
			w.t.Fatalf("after %v: %s", limit, w.view())
		}
	}
}

// waitSettled waits until all nodes have settled.
func (w *testCluster) waitSettled() {
	w.t.Helper()
	w.waitFor(time.Minute, func(view view) error {
		for _, member := range w.members {
			status := member.Status()
			if status.Ready != nil {
				return status.Ready
			}
		}

		return nil
	})
	w.waitQuiet(4 * time.Second)
}
