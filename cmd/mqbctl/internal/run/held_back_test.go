package run

import (
	"testing"
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/flow/throttle"
)

func TestProgressNamesAServiceBeforeALimiter(t *testing.T) {
	runs := make([]actors.Run, 3)
	runs[1].Status.Cause, runs[2].Status.Cause = throttle.ByLimiter, cause.Cause{Kind: cause.Throttled, Side: cause.Output}

	for i, want := range []string{"", "the limiter", "a busy service"} {
		if got := heldBackBy(runs[:i+1]); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}

	runs[2].Status.Cause.Until = time.Date(2027, 1, 8, 17, 5, 0, 0, time.UTC)
	if got := heldBackBy(runs); got != "a busy service until 17:05:00 UTC" {
		t.Errorf("got %q", got)
	}
}
