package cluster

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/events"
	"github.com/mqbridge/mqb/internal/flow/resources"
	"github.com/mqbridge/mqb/lease"
)

// measureRates returns the load after some intervals in which each activity is that of one second.
func measureRates(meter *loadMeter, intervals int, usage resources.Usage, rates ...actors.Activity) lease.Load {
	for range intervals {
		totals := slices.Clone(rates)
		for i := range totals {
			for _, before := range meter.partitions {
				if before.Route == totals[i].Route && before.Partition == totals[i].Partition {
					totals[i].Read, totals[i].Writing = totals[i].Read+before.Read, totals[i].Writing+before.Writing
				}
			}
		}

		meter.add(meter.measuredAt.Add(time.Second), usage, totals)
	}

	return meter.current()
}

func TestTheMeterDividesTheCPUByRouteAndThenByRecords(t *testing.T) {
	t.Parallel()
	type loads = map[string]map[string]lease.PartitionLoad
	rates := []actors.Activity{
		{Route: "costly", Partition: "0", Read: 10},
		{Route: "topic", Partition: "hot", Read: 3000}, {Route: "topic", Partition: "warm", Read: 1000}, {Route: "topic", Partition: "cold"},
		{Route: "slow-output", Partition: "0", Read: 1, Writing: 900 * time.Millisecond},
		{Route: "cheap", Partition: "0", Read: 500},
		{Route: "polls", Partition: "0"},
		{Route: "copy", Partition: "0", Unresumable: true},
	}
	usage := resources.Usage{Capacity: 2, Used: 1.5, Routes: map[string]float64{"costly": 0.8, "topic": 0.4, "polls": 0.01, "copy": 0.2}}
	want := lease.Load{Capacity: 2, Overhead: 0.1, Routes: loads{
		"costly": {"0": {CPU: 0.8}}, "topic": {"hot": {CPU: 0.3}, "warm": {CPU: 0.1}}, "slow-output": {"0": {Writing: 0.9}},
		"cheap": {"0": {CPU: 0.002}}, "copy": {"0": {CPU: 0.2, Unresumable: true}},
	}}

	meter := &loadMeter{}
	if got := measureRates(meter, 30, usage, rates...); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v\nwant %+v", got, want)
	}

	if got := measureRates(meter, idleIntervals, resources.Usage{Capacity: 2}, actors.Activity{Route: "costly", Partition: "0"}); got.Routes != nil {
		t.Errorf("after the work has ended: %+v", got)
	}

	want = lease.Load{Capacity: 1, Overhead: resources.Quiet, Routes: loads{"topic": {"hot": {CPU: 0.6}, "warm": {CPU: 0.2}}}}
	if got := measureRates(&loadMeter{}, 30, resources.Usage{Capacity: 1, Used: 0.8 + resources.Quiet}, rates[1:4]...); !reflect.DeepEqual(got, want) {
		t.Errorf("without a profile: got %+v\nwant %+v", got, want)
	}
}

func TestALargeLoadKeepsItsSumAndWhatMattersMost(t *testing.T) {
	t.Parallel()
	rates := []actors.Activity{{Route: "r", Partition: "hot", Read: 1000}, {Route: "r", Partition: "copy", Unresumable: true}}
	for i := range 1000 {
		rates = append(rates, actors.Activity{Route: "r", Partition: fmt.Sprint(strings.Repeat("long/", 40), i), Read: 1})
	}

	load := measureRates(&loadMeter{}, 2, resources.Usage{Capacity: 4, Used: 2, Routes: map[string]float64{"r": 2}}, rates...)
	if size := len(lease.Encode(load)); size > maxLoadBytes || load.Routes["r"]["hot"].CPU != 1 || !load.Routes["r"]["copy"].Unresumable || roundTo(load.Used(), 100) != 2 {
		t.Fatalf("%d bytes, %v used, hot %+v, copy %+v", size, load.Used(), load.Routes["r"]["hot"], load.Routes["r"]["copy"])
	}
}

// costlyRunner is a fakeRunner whose routes use the CPU by their names. The one named copy is unresumable.
type costlyRunner struct{ *fakeRunner }

func (r costlyRunner) Activities() (activities []actors.Activity) {
	for _, status := range r.Status() {
		activities = append(activities, actors.Activity{Route: status.Route, Partition: status.Partition, Unresumable: strings.HasPrefix(status.Route, "busy-copy")})
	}

	return activities
}

// startMeasured starts a node with one CPU, which its routes named busy share.
func (w *testCluster) startMeasured(name string) *member {
	return w.startNode(name, func(cfg *Config) {
		var runner costlyRunner
		var calls int
		newRunner := cfg.NewRunner
		cfg.NewRunner = func(config actors.Config) (Runner, error) {
			inner, err := newRunner(config)
			runner = costlyRunner{inner.(*fakeRunner)}
			return runner, err
		}
		cfg.MeasureCPU = func() resources.Usage {
			calls++
			usage := resources.Usage{Capacity: 1, Used: 0.01 * float64(calls%3), Routes: map[string]float64{}}
			busy := slices.DeleteFunc(runner.Activities(), func(a actors.Activity) bool { return !strings.HasPrefix(a.Route, "busy") })
			for _, activity := range busy {
				usage.Used, usage.Routes[activity.Route] = 1, 1/float64(len(busy))
			}

			return usage
		}
	})
}

func (w *testCluster) putRoutes(prefix string, count int) {
	for i := range count {
		w.inventory.setPartitions(fmt.Sprint(prefix, i), "0")
		w.putRoute(fmt.Sprint(prefix, i))
	}
}

func busyOwners(state view) (owners []string) {
	for key, node := range state.owned {
		if strings.HasPrefix(key.Route, "busy") && !slices.Contains(owners, node) {
			owners = append(owners, node)
		}
	}

	return owners
}

func TestNewNodesTakeTheBusyRoutesAndANewLeaderLeavesThem(t *testing.T) {
	inBubble(t, func(cluster *testCluster) {
		first := cluster.startMeasured("n1")
		cluster.putRoutes("audit", 12)
		cluster.putRoutes("busy", 4)
		cluster.waitQuiet(30 * time.Second)
		if wanted := first.Health().NodesWanted; wanted != 4 {
			t.Errorf("the work could use %d nodes", wanted)
		}

		newNodes := []string{"n2", "n3", "n4"}
		for _, name := range newNodes {
			cluster.startMeasured(name)
		}

		cluster.waitFor(10*time.Second, func(state view) error {
			if owners := busyOwners(state); len(owners) != 4 {
				return fmt.Errorf("the busy routes are on %v", owners)
			}

			return nil
		})

		// The new nodes register at the same time, so any of them may settle first.
		const firstMove = "busy0/0: moved: from n1 to %[1]s: n1 had 4 partitions that work and a load of 100%%, and %[1]s had no work"
		if !slices.ContainsFunc(first.Events().After(nil), func(event events.Event) bool {
			return slices.ContainsFunc(newNodes, func(node string) bool { return event.Summary() == fmt.Sprintf(firstMove, node) })
		}) {
			t.Errorf("no event says why: %+v", first.Events().After(nil))
		}

		before := cluster.waitQuiet(10 * time.Minute)
		if err := first.scheduler.resignLeadership(cluster.t.Context()); err != nil {
			t.Fatal(err)
		}

		if after := cluster.waitQuiet(10 * time.Minute); after.leader.Node == "n1" || !reflect.DeepEqual(after.assigned, before.assigned) {
			t.Errorf("before: %v\nafter: %v", before, after)
		}
	})
}

func TestNeitherANewNodeNorANewLeaderInterruptsAnUnresumableCopy(t *testing.T) {
	inBubble(t, func(cluster *testCluster) {
		first := cluster.startMeasured("n1")
		cluster.putRoutes("busy-copy", 4)
		cluster.waitQuiet(15 * time.Second)
		cluster.startMeasured("n2")
		cluster.waitQuiet(time.Minute)
		if err := first.scheduler.resignLeadership(cluster.t.Context()); err != nil {
			t.Fatal(err)
		}

		if owners := busyOwners(cluster.waitQuiet(5 * time.Minute)); !slices.Equal(owners, []string{"n1"}) {
			t.Errorf("the copies are on %v", owners)
		}
	})
}

func TestMeasuringTheLoadCostsAnIdleClusterNoWrite(t *testing.T) {
	var mu sync.Mutex
	var written []string
	t.Run("clusters", func(t *testing.T) {
		for _, isMeasured := range []bool{false, true} {
			t.Run(fmt.Sprint(isMeasured), func(t *testing.T) {
				inBubble(t, func(cluster *testCluster) {
					var transactions, keys atomic.Int64
					cluster.losesReply = func(ops []lease.Op) bool {
						transactions.Add(1)
						keys.Add(int64(len(ops)))
						return false
					}

					for _, name := range []string{"n1", "n2", "n3"} {
						if isMeasured {
							cluster.startMeasured(name)
						} else {
							cluster.startNode(name)
						}
					}

					cluster.putRoutes("audit", 12)
					cluster.waitQuiet(time.Minute)
					transactions.Store(0)
					keys.Store(0)
					cluster.waitQuiet(10*time.Minute + time.Second)

					mu.Lock()
					defer mu.Unlock()
					written = append(written, fmt.Sprintf("%d transactions with %d keys", transactions.Load()/3/10, keys.Load()/3/10))
				})
			})
		}
	})

	if t.Logf("per node and minute: %q", written); written[0] != written[1] {
		t.Error("the two clusters differ")
	}
}
