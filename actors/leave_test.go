package actors

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/internal/resume"
)

// silentSession never confirms that a run has left.
type silentSession struct{}

func (silentSession) Leave(ctx context.Context, _, _ string) { <-ctx.Done() }

// Hazard: a finished partition of a restore gives up on a slow commit, and so restarts all that share its producer.
func TestARunHurriesOutOfItsSessionOnlyIfSomebodyWaits(t *testing.T) {
	for awaitedAfter, want := range map[time.Duration]time.Duration{0: leaveTimeout, time.Second: time.Second + leaveTimeout, time.Hour: finishTimeout} {
		synctest.Test(t, func(t *testing.T) {
			patience, cancel := context.WithTimeout(t.Context(), awaitedAfter)
			defer cancel()

			began, run := time.Now(), &claimedRun{shared: map[string]resume.SharedSession{"key": silentSession{}}}
			if run.leaveSessions(patience); time.Since(began) != want {
				t.Errorf("awaited after %v, it gave up after %v, want %v", awaitedAfter, time.Since(began), want)
			}
		})
	}
}
