package actors

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/lease"
)

// The older generation finishes its part under the claim of the current one, but it has its own steps.
func TestStepsMayChangeWhileAnOlderGenerationHasAPromise(t *testing.T) {
	for name, steps := range map[string]string{"added": "[{fault: {}}, {fault: {}}]", "removed": "[]"} {
		t.Run(name, func(t *testing.T) {
			b := setup(t, Timing{Intensity: 1, Quarantine: time.Hour})
			old := b.leavePromise()
			b.put("r", lease.Route{UID: old.UID, Series: old.Series, Generation: 2, Older: map[uint64]string{1: old.Spec},
				Spec: strings.Replace(old.Spec, "[{fault: {}}]", steps, 1)})

			status := b.await("r", "at its end", func(p lease.PartitionStatus) bool {
				return p.Error != "" || p.State == lease.StateDone && p.Position == "20"
			})
			if rows := b.rows("r"); status.Error != "" || rows != 20 {
				t.Fatalf("%d rows: %+v", rows, status)
			}

			// The older generation has read all rows.
			want := slices.Repeat([]StepCount{{IsKnown: true}}, len(ListSteps(b.routes["r"].Spec)))
			if got := b.node.StepCounts("r", old.UID, 2); !slices.Equal(got, want) {
				t.Errorf("counts of the current generation = %+v, want %+v", got, want)
			}
		})
	}
}
