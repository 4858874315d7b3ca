package cluster

import (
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
		cluster.putRoute("next", func(stored *lease.Route) { stored.Format = lease.RouteFormat + 1 })
		cluster.startNode("n1")

		cluster.waitFor(testTimeout, func(state view) error {
			failed := state.statuses["n1"].Routes
			if len(failed) != 1 || !strings.Contains(failed[0].Error, "route next has format version 2") {
				return errors.New("the route is not reported")
			}

			return nil
		})

		if err := spreadEvenly(2, "n1")(cluster.waitQuiet(10 * time.Second)); err != nil {
			t.Error(err)
		}
	})
}
