//go:build servers && soak

package plan_test

import (
	"fmt"
	"testing"
)

func TestAHundredNodesEndNearTheBestPlacementAndStayThere(t *testing.T) {
	for seed, meanLoad := range []float64{0.4, 0.7} {
		t.Run(fmt.Sprint(meanLoad), func(t *testing.T) {
			t.Parallel()
			checkNoisyLoad(t, uint64(seed), 100, meanLoad)
		})
	}
}
