package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster/plan"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/flow/idle"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

func TestDeletedRouteLeavesNothingBehindAndItsNameIsFree(t *testing.T) {
	inBubble(t, func(cluster *testCluster) {
		cluster.startThree(9)
		cluster.deleteKey(cluster.keys.Route("r"))
		cluster.waitFor(testTimeout, func(view view) error {
			if len(view.assigned)+len(view.owned)+len(view.partitions) > 0 {
				return errors.New("something is left")
			}

			return nil
		})
		cluster.inventory.setPartitions("r", "a", "b", "c")
		cluster.putRoute("r", func(route *lease.Route) { route.UID = "again" })
		cluster.waitFor(testTimeout, spreadEvenly(3, "n1", "n2", "n3"))
		// Delete the route and create it again at once: the second one must not get the
		// partitions of the first.
		cluster.inventory.setPartitions("r", "x", "y", "z")
		if _, err := cluster.admin.Txn(context.Background(), nil, []lease.Op{lease.Delete(cluster.keys.Route("r"))}); err != nil {
			t.Fatal(err)
		}

		cluster.putRoute("r", func(route *lease.Route) { route.UID = "a third" })
		state := cluster.waitFor(testTimeout, func(view view) error {
			if _, ok := view.partitions[plan.Key{Route: "r", Partition: "x"}]; !ok {
				return errors.New("not listed")
			}

			return spreadEvenly(3, "n1", "n2", "n3")(view)
		})
		if _, ok := state.owned[plan.Key{Route: "r", Partition: "a"}]; ok || len(state.partitions) != 3 {
			t.Errorf("partitions %v", state.partitions)
		}
	})
}

func TestPausedRouteIsHeldByNobody(t *testing.T) {
	inBubble(t, func(cluster *testCluster) {
		cluster.startThree(9)
		cluster.putRoute("r", func(route *lease.Route) { route.Paused = true })
		cluster.waitFor(testTimeout, func(view view) error {
			if len(view.assigned)+len(view.owned) > 0 {
				return errors.New("still held")
			}

			return nil
		})
		cluster.putRoute("r")
		cluster.waitFor(testTimeout, spreadEvenly(9, "n1", "n2", "n3"))
	})
}

func TestNewPartitionsAppearWithinSecondsAndVanishedOnesStay(t *testing.T) {
	inBubble(t, func(cluster *testCluster) {
		cluster.startThree(3)
		cluster.waitQuiet(15 * time.Second) // until listInterval applies
		cluster.inventory.setPartitions("r", append(partitionIDs(3)[1:], "new")...)
		cluster.waitFor(listInterval+time.Second, spreadEvenly(4, "n1", "n2", "n3"))
	})
}

func TestNewGenerationDropsPartitionsThatItsSourceDoesNotKnow(t *testing.T) {
	inBubble(t, func(cluster *testCluster) {
		cluster.startThree(3)
		cluster.inventory.setPartitions("other", "p-0002", "q")
		cluster.putRoute("r", func(route *lease.Route) {
			route.Generation = 2
			route.Spec = strings.Replace(route.Spec, "name: r", "name: other", 1)
		})
		view := cluster.waitFor(testTimeout, func(state view) error {
			if len(state.partitions) != 2 || len(state.owned) != 2 {
				return fmt.Errorf("%d partitions", len(state.partitions))
			}

			return nil
		})
		for key, partition := range view.partitions {
			if partition.Generation != 2 {
				t.Errorf("%v is of generation %d", key, partition.Generation)
			}
		}
	})
}

func TestThePartitionsOfAnOldInputDoNotRunInANewSeries(t *testing.T) {
	inBubble(t, func(cluster *testCluster) {
		cluster.startThree(3)
		cluster.inventory.setLister("r", func(string) ([]connectors.Partition, error) { return nil, errors.New("no answer") })
		cluster.putRoute("r", func(route *lease.Route) { route.Generation, route.ListedSince = 2, 1 })
		if state := cluster.waitQuiet(time.Minute); len(state.owned) != 3 {
			t.Errorf("in the same series, the owners are %v", state.owned)
		}

		cluster.putRoute("r", func(route *lease.Route) { route.Generation, route.ListedSince = 3, 3 })
		if state := cluster.waitQuiet(time.Minute); len(state.owned) != 0 {
			t.Errorf("the partitions of the old input still run: %v", state.owned)
		}

		cluster.inventory.setPartitions("r", "p-0002", "q", "s")
		cluster.waitFor(time.Minute, hasPartitions(3, "p-0002", "q+", "s+"))
		cluster.waitFor(testTimeout, spreadEvenly(3, "n1", "n2", "n3"))
	})
}

// listPartly lists some partitions, and hides those with the attribute "hidden".
func listPartly(partitions ...connectors.Partition) func(string) ([]connectors.Partition, error) {
	return func(string) ([]connectors.Partition, error) {
		hides := func(attributes map[string]string) bool { return attributes["hidden"] != "" }
		return partitions, &idle.PartialError{Err: connectors.Permanent(errors.New("a folder is locked"), ""), Hides: hides}
	}
}

// hasPartitions waits for exactly these partitions of a generation. A name ends with + if it is Late.
func hasPartitions(generation uint64, want ...string) func(view) error {
	return func(state view) error {
		var got []string
		for _, partition := range state.partitions {
			if partition.Late {
				partition.ID += "+"
			}

			if got = append(got, partition.ID); partition.Generation != generation {
				return fmt.Errorf("%s is of generation %d", partition.ID, partition.Generation)
			}
		}

		if slices.Sort(got); !slices.Equal(got, want) {
			return fmt.Errorf("the partitions are %q", got)
		}

		return nil
	}
}

func TestAPartialListingDismissesOnlyWhatItCouldSee(t *testing.T) {
	inBubble(t, func(cluster *testCluster) {
		cluster.inventory.setLister("r", func(string) ([]connectors.Partition, error) {
			return []connectors.Partition{{ID: "known", Attributes: map[string]string{"hidden": "yes"}}, {ID: "old"}}, nil
		})
		cluster.putRoute("r")
		cluster.startNode("n1")
		cluster.waitFor(testTimeout, hasPartitions(1, "known", "old"))

		cluster.inventory.setLister("r", listPartly(connectors.Partition{ID: "new"}))
		cluster.putRoute("r", func(route *lease.Route) { route.Generation = 2 })
		cluster.waitFor(testTimeout, hasPartitions(2, "known", "new+"))

		cluster.waitQuiet(5 * time.Minute) // the pauses must not grow as after a failure
		cluster.inventory.setLister("r", listPartly(connectors.Partition{ID: "newer"}))
		cluster.waitFor(listInterval+time.Second, hasPartitions(2, "known", "new+", "newer+"))
	})
}

func TestThePartitionsOfAFolderThatWasUnreadableFromTheStartAreLate(t *testing.T) {
	inBubble(t, func(cluster *testCluster) {
		cluster.inventory.setLister("r", listPartly())
		cluster.putRoute("r")
		cluster.startNode("n1")
		cluster.waitFor(testTimeout, func(state view) error {
			if len(state.statuses["n1"].Routes) == 0 {
				return errors.New("no error is reported")
			}

			return nil
		})

		cluster.inventory.setPartitions("r", "first")
		cluster.waitFor(testTimeout, hasPartitions(1, "first+"))
	})
}

func TestSourceThatFailsOrPanicsIsItsRoutesErrorAlone(t *testing.T) {
	inBubble(t, func(cluster *testCluster) {
		cluster.inventory.setLister("broken", func(string) ([]connectors.Partition, error) { return nil, errors.New("no broker there") })
		cluster.inventory.setLister("mad", func(string) ([]connectors.Partition, error) { panic("oh") })
		cluster.putRoute("broken")
		cluster.putRoute("mad")
		cluster.putRoute("unreadable", func(route *lease.Route) { route.Spec = "input: {teleport: {}}\n" })
		state := cluster.startThree(6)
		cluster.waitFor(testTimeout, func(view view) error {
			errs := map[string]string{}
			for _, nodeStatus := range view.statuses {
				for _, status := range nodeStatus.Routes {
					errs[status.Route] = status.Error
				}
			}

			for name, part := range map[string]string{"broken": "no broker there", "mad": "oh", "unreadable": "teleport"} {
				if !strings.Contains(errs[name], part) {
					return fmt.Errorf("%s: %q", name, errs[name])
				}
			}

			return nil
		})
		cluster.inventory.setPartitions("broken", "b")
		cluster.waitFor(time.Minute, func(view view) error {
			for _, nodeStatus := range view.statuses {
				for _, status := range nodeStatus.Routes {
					if status.Route == "broken" {
						return errors.New("still shown as broken")
					}
				}
			}

			return spreadEvenly(7, "n1", "n2", "n3")(view)
		})
		_ = state
	})
}

func TestPartitionsOnANodesDiskAreItsOwn(t *testing.T) {
	inBubble(t, func(cluster *testCluster) {
		cluster.inventory.setLister("local", func(node string) ([]connectors.Partition, error) {
			return []connectors.Partition{{ID: node + "/a.csv", Node: node}, {ID: "b.csv"}}, nil
		})
		cluster.putRoute("local", func(route *lease.Route) {
			route.Spec = "input: {listed: {name: local, locality: node}}\noutput: {sunk: {}}\n"
		})
		cluster.startNode("n1")
		cluster.startNode("n2")
		state := cluster.waitFor(testTimeout, spreadEvenly(4, "n1", "n2"))
		for key, node := range state.owned {
			if !strings.HasPrefix(key.Partition, node+"/") || state.partitions[key].Node != node {
				t.Errorf("%v is on %s, pinned to %q", key, node, state.partitions[key].Node)
			}
		}

		cluster.killNode("n2")
		leader := "n1"
		cluster.waitFor(testTimeout, func(view view) error {
			un := view.statuses[leader].Unplaced
			if len(un) != 2 || !strings.Contains(un[0].Error, "its node n2 is not in the cluster") {
				return fmt.Errorf("unplaced: %+v", un)
			}

			return nil
		})
		cluster.startNode("n2")
		cluster.waitFor(testTimeout, spreadEvenly(4, "n1", "n2"))
	})
}

func TestSinkOnANodesDiskKeepsTheRouteOnOneNode(t *testing.T) {
	inBubble(t, func(cluster *testCluster) {
		spec := func(route *lease.Route) {
			route.Spec = "input: {listed: {name: r}}\noutput: {sunk: {locality: node}}\n"
		}
		cluster.inventory.setPartitions("r", partitionIDs(6)...)
		cluster.startNode("n1")
		cluster.startNode("n2")
		cluster.putRoute("r", spec)
		one := func(total int) func(state view) error {
			return func(view view) error {
				if counts := view.countByNode(view.owned); len(view.owned) != total || len(counts) != 1 {
					return fmt.Errorf("owners %v", counts)
				}

				return nil
			}
		}
		before := cluster.waitFor(testTimeout, one(6))
		cluster.startNode("n3")
		cluster.waitQuiet(10 * time.Second)
		cluster.inventory.setPartitions("r", partitionIDs(8)...)
		after := cluster.waitFor(testTimeout, one(8))
		if !maps.Equal(before.countByNode(before.owned), map[string]int{after.owned[plan.Key{Route: "r", Partition: "p-0000"}]: 6}) {
			t.Errorf("moved from %v to %v", before.countByNode(before.owned), after.countByNode(after.owned))
		}
	})
}

// A server may count wrong passwords, and a retry does not fix them.
func TestSourceThatOnlyAHandCanMendIsAskedRarelyUntilItsRouteChanges(t *testing.T) {
	inBubble(t, func(cluster *testCluster) {
		var mu sync.Mutex
		var asked []time.Time
		cluster.inventory.setLister("r", func(string) ([]connectors.Partition, error) {
			mu.Lock()
			defer mu.Unlock()
			asked = append(asked, time.Now())
			return nil, connectors.Permanent(errors.New("password refused"), "")
		})
		times := func() []time.Time {
			mu.Lock()
			defer mu.Unlock()
			return slices.Clone(asked)
		}
		cluster.startNode("n1")
		cluster.putRoute("r")
		cluster.waitQuiet(10 * time.Minute)
		tries := times()
		if size := len(tries); size < 6 || size > 20 {
			t.Errorf("asked %d times in ten minutes", size)
		}

		for i := range tries[1:] {
			if elapsed := tries[i+1].Sub(tries[i]); elapsed > 2*time.Minute {
				t.Errorf("not asked for %v", elapsed)
			}
		}

		cluster.inventory.setPartitions("mended", "p")
		cluster.putRoute("r", func(route *lease.Route) {
			route.Generation = 2
			route.Spec = strings.Replace(route.Spec, "name: r", "name: mended", 1)
		})
		cluster.waitFor(time.Second, spreadEvenly(1, "n1"))
	})
}

// Calls to a directory on an unreachable server do not return, even after their context
// has ended.
func TestASourceThatHangsKeepsNeitherAStopNorTheNextElectionWaiting(t *testing.T) {
	inBubble(t, func(cluster *testCluster) {
		back := make(chan struct{})
		defer close(back)
		cluster.inventory.setLister("hung", func(string) ([]connectors.Partition, error) {
			<-back
			return []connectors.Partition{{ID: "late"}}, nil
		})
		cluster.putRoute("hung")
		view := cluster.startThree(6)
		leader := cluster.members[view.leader.Node]
		began := time.Now()
		if err := leader.Stop(context.Background()); err != nil {
			t.Error(err)
		}

		if elapsed := time.Since(began); elapsed > 5*time.Second {
			t.Errorf("the leader stopped after %v", elapsed)
		}

		delete(cluster.members, leader.cfg.Name)
		rest := slices.Collect(maps.Keys(cluster.members))
		cluster.waitFor(testTimeout, spreadEvenly(6, rest...))
	})
}

// unreadableFiles is an idle.Source that can't look at any file.
type unreadableFiles struct{}

func (unreadableFiles) Stamp(connectors.Partition) (string, error) {
	return "", errors.New("permission denied")
}

func TestAHiddenSleeperIsNeitherWokenNorRetired(t *testing.T) {
	t.Parallel()
	listed := map[string]connectors.Partition{"hidden": {}, "visible": {}}
	s := &sleepers{discovery: &discovery{}, source: unreadableFiles{}, maySleep: true, target: target{spec: &route.Spec{}}, hidden: map[string]connectors.Partition{"hidden": {}}}
	s.partitions.rows = map[string]sleeper{}
	for key := range listed {
		s.partitions.rows[key] = sleeper{value: lease.Partition{ID: key, Asleep: &lease.Sleep{Stamp: "1:2:3"}}}
	}

	found := s.sortSleepers(&lease.Route{}, []string{"hidden", "visible"}, listed)
	if all := slices.Concat(found.changed, found.outdated, found.gone, found.foreign); len(all) != 1 || all[0].value.ID != "visible" {
		t.Errorf("got %+v", found)
	}
}
