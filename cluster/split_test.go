package cluster

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/lease"
)

// Split implements connectors.Splitter.
func (l fakeSource) Split(ctx context.Context) ([]connectors.Partition, error) {
	return l.Partitions(ctx)
}

// putSplitRoute writes a generation of the route r, with a series of its own.
func (w *testCluster) putSplitRoute(split string, generation uint64) {
	w.putRoute("r", func(route *lease.Route) {
		route.Generation, route.Series = generation, fmt.Sprint("s", generation)
		route.Spec = strings.Replace(route.Spec, "name: r", "name: r, split: "+split, 1)
	})
}

// startSplitting starts three nodes with a source that never gives the same answer twice.
func (w *testCluster) startSplitting() {
	var answers atomic.Int64
	w.inventory.setLister("r", func(string) ([]connectors.Partition, error) {
		attributes := map[string]string{"answer": fmt.Sprint(answers.Add(1))}
		return []connectors.Partition{{ID: "low", Attributes: attributes}, {ID: "high", Attributes: attributes}}, nil
	})

	for _, name := range []string{"n1", "n2", "n3"} {
		w.startNode(name)
	}
}

// expectAnswer checks which answer of the source the partitions have, after several listings.
func (w *testCluster) expectAnswer(when, want string) {
	w.t.Helper()
	w.waitQuiet(30 * time.Second)
	partitions := w.view().partitions
	for _, partition := range partitions {
		if got := partition.Attributes["answer"]; got != want {
			w.t.Errorf("%s: partition %s has answer %s, want %s", when, partition.ID, got, want)
		}
	}

	if len(partitions) != 2 {
		w.t.Errorf("%s: %d partitions", when, len(partitions))
	}
}

func TestASplitOutlastsLeadersAndResets(t *testing.T) {
	inBubble(t, func(cluster *testCluster) {
		cluster.startSplitting()
		cluster.putSplitRoute("halves", 1)
		cluster.expectAnswer("at first", "1")

		cluster.killNode(cluster.view().leader.Node)
		cluster.expectAnswer("under a new leader", "1")

		cluster.putSplitRoute("halves", 2)
		cluster.expectAnswer("after a reset", "1")

		cluster.putSplitRoute("others", 3)
		cluster.expectAnswer("with another split", "2")
	})
}

func TestAFrozenLeaderCannotReplaceTheSplitOfItsSuccessor(t *testing.T) {
	inBubble(t, func(cluster *testCluster) {
		cluster.startSplitting()
		old := cluster.members[cluster.waitQuiet(30*time.Second).leader.Node]
		stuck := old.client.freezeBefore(func(ops []lease.Op) bool { return strings.HasPrefix(ops[0].Key, cluster.keys.Splits("r-uid")) })
		cluster.putSplitRoute("halves", 1)
		<-stuck
		cluster.expectAnswer("while the first leader is frozen", "2")

		old.client.thaw()
		cluster.expectAnswer("after it woke up", "2")
	})
}
