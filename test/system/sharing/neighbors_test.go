//go:build servers

// Package sharing tests routes that share a node.
package sharing

import (
	"slices"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/internal/neighbors"
)

func TestMain(m *testing.M) { harness.Main(m) }

func TestAWebhookAndASmallRouteWorkBesideEachBadNeighbor(t *testing.T) {
	for _, neighbor := range neighbors.All {
		t.Run(neighbor.Name, func(t *testing.T) {
			t.Parallel()

			outcome := neighbors.Run(t, fleettest.Build(t, ""), neighbor, 100)
			t.Logf("%.0f of %.0f MiB; the slowest answer took %v", outcome.PeakMiB, outcome.PlannedMiB, slices.Max(outcome.Answers))
			if outcome.PeakMiB == 0 || outcome.PeakMiB > outcome.PlannedMiB {
				t.Errorf("the node took %.0f MiB, and the manual allows %.0f", outcome.PeakMiB, outcome.PlannedMiB)
			}
		})
	}
}
