package actors

import (
	"context"
	"log/slog"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db/loop"
	"github.com/mqbridge/mqb/internal/rows/deleteguard"
)

// checkLoops asks the servers whether a route captures its own writes, and tells each leg what it may delete.
// The result is for the steps.
//
// With isCatchingUp, it refuses no loop. For example, an older generation must finish before the one that fixes
// the loop can run. The drainer of an outbox needs no check, since an outbox takes no changes for a table.
func (rt *runtime) checkLoops(ctx context.Context, legs []*openLeg, isCatchingUp bool, log *slog.Logger) (deleteguard.Run, error) {
	input, captures := connectors.As[loop.Input](rt.source)
	run := deleteguard.Run{IsCaptured: true}
	for _, leg := range legs {
		leg.removals = rt.spec.RemovalsOf(leg.OutputLeg)
		if captures && (!isCatchingUp || leg.removals.GetsRemovals || leg.removals.SelectsRows) {
			result, err := loop.Checker{Spec: rt.spec, Leg: leg.OutputLeg, Input: input, RefusesNothing: isCatchingUp}.Check(ctx, leg.sink)
			if err != nil {
				return deleteguard.Run{}, leg.describeError(err)
			}

			result.Log(ctx, log)
			leg.removals.Capture = result.Capture
		}

		run.IsCaptured = run.IsCaptured && leg.removals.Capture.IsCaptured
	}

	return run, nil
}
