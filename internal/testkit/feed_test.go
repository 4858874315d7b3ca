package testkit

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestAFeedRunsUntilItIsStoppedAndCountsItsLastRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		finished := 0
		stop := Feed(t, time.Minute, func(round int) error {
			<-time.After(time.Minute)
			finished = round + 1

			return nil
		})

		<-time.After(time.Hour + time.Second)
		if rounds := stop(); rounds != 31 || finished != 31 {
			t.Errorf("%d rounds are counted and %d are finished, want 31", rounds, finished)
		}
	})
}
