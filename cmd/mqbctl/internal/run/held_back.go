package run

import (
	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/flow/throttle"
)

// heldBackBy names what slows the runs down, or returns "". A service comes before a limiter.
func heldBackBy(runs []actors.Run) (by string) {
	for _, r := range runs {
		if r.Status.Cause == throttle.ByLimiter {
			by = "the limiter"
		} else if until := r.Status.Cause.Until; !until.IsZero() {
			return "a busy service until " + cause.FormatUntil(until)
		} else if r.Status.Cause.Kind == cause.Throttled {
			return "a busy service"
		}
	}

	return by
}
