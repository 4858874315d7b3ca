package testkit

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestAnExpensiveConditionIsPolledAQuarterOfTheTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, polls := time.Now(), 0
		Eventually(t, time.Minute, func() error {
			<-time.After(50 * time.Millisecond)
			if polls++; time.Since(began) < 10*time.Second {
				return errors.New("not yet")
			}

			return nil
		})

		if polls != 51 {
			t.Errorf("polled %d times in ten seconds, want 51", polls)
		}
	})
}
