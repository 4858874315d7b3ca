package doctor

import (
	"testing"
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/api/internal/wire"
)

func TestDoctorWarnsForAnHourAfterAPanic(t *testing.T) {
	t.Parallel()
	recent := actors.Panics{Counts: map[string]int64{"run": 2, "route": 1}, Last: "the actor of route orders", Ago: 59 * time.Minute}
	got := panicChecks("n1", &recent)
	if len(got) != 1 || got[0].Verdict != wire.VerdictWarn || got[0].Detail != "3 panics since its start, the last one 59m0s ago in the actor of route orders" {
		t.Errorf("got %+v", got)
	}

	old := recent
	old.Ago = 61 * time.Minute
	for _, survived := range []*actors.Panics{nil, {}, &old} {
		if got := panicChecks("n1", survived); len(got) > 0 {
			t.Errorf("got %+v for %+v", got, survived)
		}
	}
}
