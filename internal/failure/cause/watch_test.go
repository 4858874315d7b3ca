package cause

import (
	"testing"
	"testing/synctest"
	"time"
)

// Callers keep arriving at an output that hangs, and each of them begins a call.
func TestLaterCallsDoNotHideALateOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var watch Watch
		began := time.Now()
		for time.Since(began) < LateAfter {
			watch.Begin()
			time.Sleep(time.Second)
		}

		if since := watch.Late(); !since.Equal(began) {
			t.Errorf("late since %v, want %v", since, began)
		}

		watch.End()
		if since := watch.Late(); !since.IsZero() {
			t.Errorf("still late after an answer, since %v", since)
		}
	})
}
