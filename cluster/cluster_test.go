package cluster

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster/plan"
)

const testTimeout = 20 * time.Second // on the bubble's clock

// startThree starts n1 to n3 with one route, and waits until its partitions are spread
// evenly.
func (w *testCluster) startThree(partitions int) view {
	w.t.Helper()
	w.inventory.setPartitions("r", partitionIDs(partitions)...)
	w.putRoute("r")
	for _, name := range []string{"n1", "n2", "n3"} {
		w.startNode(name)
	}

	return w.waitFor(testTimeout, spreadEvenly(partitions, "n1", "n2", "n3"))
}

func (w *testCluster) acquisitions() int {
	size := 0
	for _, event := range w.journal.all() {
		if event.acquire {
			size++
		}
	}

	return size
}

func TestThreeNodesShareAndTakeOver(t *testing.T) {
	inBubble(t, func(cluster *testCluster) {
		before := cluster.startThree(24)
		size := cluster.acquisitions()
		follower := "n1"
		if before.leader.Node == "n1" {
			follower = "n2"
		}

		cluster.killNode(follower)
		killed := time.Now()
		rest := slices.DeleteFunc([]string{"n1", "n2", "n3"}, func(text string) bool { return text == follower })
		after := cluster.waitFor(testTimeout, spreadEvenly(24, rest...))
		if elapsed := time.Since(killed); elapsed > 4*time.Second {
			t.Errorf("taken over %v after the kill, with a TTL of 3 s", elapsed)
		}

		for key, node := range after.assigned {
			if before.assigned[key] != follower && node != before.assigned[key] {
				t.Errorf("%v moved from %s to %s, though %s died", key, before.assigned[key], node, follower)
			}
		}

		if moved := cluster.acquisitions() - size; moved > 24/3+1 {
			t.Errorf("%d moves", moved)
		}
	})
}

func TestFlappingNodeIsNotFollowed(t *testing.T) {
	inBubble(t, func(cluster *testCluster) {
		cluster.inventory.setPartitions("r", partitionIDs(12)...)
		cluster.putRoute("r")
		cluster.startNode("n1")
		cluster.startNode("n2")
		cluster.waitFor(testTimeout, spreadEvenly(12, "n1", "n2"))

		// Until a node has settled, all count alike, and n3 would get its share.
		cluster.waitQuiet(2 * cluster.members["n1"].cfg.SettleAfter)
		size := cluster.acquisitions()
		for range 8 {
			member := cluster.startNode("n3")
			cluster.waitFor(testTimeout, func(view view) error {
				if _, ok := view.nodes["n3"]; !ok {
					return errors.New("not here")
				}

				return nil
			})
			cluster.waitQuiet(1500 * time.Millisecond)
			if err := member.Stop(context.Background()); err != nil {
				t.Fatal(err)
			}

			delete(cluster.members, "n3")
		}

		if moved := cluster.acquisitions() - size; moved != 0 {
			t.Errorf("%d moves after a node that comes and goes", moved)
		}

		cluster.startNode("n3")
		cluster.waitFor(2*time.Minute, spreadEvenly(12, "n1", "n2", "n3"))
	})
}

func TestSecondProcessOfANameIsRefusedUntilTheFirstIsGone(t *testing.T) {
	inBubble(t, func(cluster *testCluster) {
		cluster.inventory.setPartitions("r", "a")
		cluster.putRoute("r")
		first := cluster.startNode("n1")
		cluster.waitFor(testTimeout, spreadEvenly(1, "n1"))
		second := cluster.startNode("n1")
		cluster.waitQuiet(10 * time.Second)
		if err := second.Ready(); err == nil || !strings.Contains(err.Error(), "another process") {
			t.Errorf("ready: %v", err)
		}

		if err := first.Ready(); err != nil {
			t.Errorf("the first one suffers: %v", err)
		}

		if err := first.Stop(context.Background()); err != nil {
			t.Fatal(err)
		}

		cluster.waitFor(testTimeout, func(view view) error {
			if view.nodes["n1"].Instance != second.cfg.Instance {
				return errors.New("the second one does not get the name")
			}

			return spreadEvenly(1, "n1")(view)
		})
	})
}

func TestCutOffNodeComesBackWithNewEpochs(t *testing.T) {
	inBubble(t, func(cluster *testCluster) {
		view := cluster.startThree(9)
		cut := cluster.members["n1"]
		if view.leader.Node == "n1" {
			cut = cluster.members["n2"]
		}

		name := cut.cfg.Name
		cut.client.SetAvailable(false)
		rest := slices.DeleteFunc([]string{"n1", "n2", "n3"}, func(text string) bool { return text == name })
		cluster.waitFor(testTimeout, spreadEvenly(9, rest...))
		if err := cut.Ready(); err == nil {
			t.Error("ready, though cut off")
		}

		cut.client.SetAvailable(true)
		cluster.waitFor(time.Minute, spreadEvenly(9, "n1", "n2", "n3"))
		if err := cut.Ready(); err != nil {
			t.Errorf("not ready: %v", err)
		}

		last := map[plan.Key]uint64{}
		for _, event := range cluster.journal.all() {
			if event.acquire {
				if event.epoch <= last[event.key] {
					t.Errorf("%v: epoch %d after %d", event.key, event.epoch, last[event.key])
				}

				last[event.key] = event.epoch
			}
		}
	})
}
