package api

import (
	"testing"

	"github.com/mqbridge/mqb/internal/flow/throttle"
	"github.com/mqbridge/mqb/lease"
)

func TestALimiterIsANoteAndNoTrouble(t *testing.T) {
	s, about := troubledCluster(lease.PartitionStatus{Route: "r", Partition: "0", State: lease.StateRunning, Cause: throttle.ByLimiter})

	if r, checks := s.RoutesView(about).Routes[0], s.throttleChecks(); r.Trouble != nil || r.Note == "" || len(checks) != 1 || checks[0].Verdict != VerdictOK {
		t.Errorf("got %+v and %+v", r, checks)
	}
}
