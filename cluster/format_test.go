package cluster

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/lease"
)

func TestNodeReportsARouteOfANewerFormatAndRunsTheOthers(t *testing.T) {
	inBubble(t, func(cluster *testCluster) {
		cluster.inventory.setPartitions("r", partitionIDs(2)...)
		cluster.inventory.setPartitions("next", partitionIDs(2)...)
		cluster.putRoute("r")
		cluster.putRoute("next", func(stored *lease.Route) { stored.Format = 9 })
		cluster.startNode("n1")

		cluster.waitFor(testTimeout, func(state view) error {
			failed := state.statuses["n1"].Routes
			if len(failed) != 1 || !strings.Contains(failed[0].Error, "route next has format version 9") {
				return errors.New("the route is not reported")
			}

			return nil
		})

		if err := spreadEvenly(2, "n1")(cluster.waitQuiet(10 * time.Second)); err != nil {
			t.Error(err)
		}
	})
}

func TestNodeRefusesAClusterOfANewerFormat(t *testing.T) {
	inBubble(t, func(cluster *testCluster) {
		cluster.putKey(cluster.keys.Format(), []byte("2"))
		client := cluster.store.Client()
		defer client.Close()
		node, err := NewNode(Config{Name: "n1", Cluster: "c", Address: "n1:7070", Coordinator: client, Registry: cluster.inventory.registry()})
		if err != nil {
			t.Fatal(err)
		}

		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		if err := node.Run(ctx); err == nil || !strings.Contains(err.Error(), "the cluster's state in the coordinator has format version 2") {
			t.Errorf("got %v", err)
		}

		if kvs, _, err := client.List(context.Background(), cluster.keys.Prefix()); err != nil || len(kvs) != 1 {
			t.Errorf("the node wrote keys: %v, %v", kvs, err)
		}
	})
}
