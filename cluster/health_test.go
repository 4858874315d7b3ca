package cluster

import (
	"testing"
	"time"
)

// Hazard: doctor asks for each route of a node. With a read for each, a busy node answers too late.
func TestInCoordinatorAnswersWithoutTheCoordinator(t *testing.T) {
	inBubble(t, func(cluster *testCluster) {
		node := cluster.startNode("a")
		cluster.putRoute("r")
		cluster.waitQuiet(time.Second)
		node.client.SetAvailable(false)

		if ctx := t.Context(); !node.InCoordinator(ctx, "r") || node.InCoordinator(ctx, "missing") {
			t.Error("want true only for the route that exists")
		}
	})
}
