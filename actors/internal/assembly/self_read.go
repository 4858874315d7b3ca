package assembly

import (
	"context"
	"log/slog"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db/loop"
	"github.com/mqbridge/mqb/internal/rows/deleteguard"
)

// CheckLoops asks the servers whether a route captures its own writes, and tells each leg what it may delete.
// The result is for the steps.
//
// With isCatchingUp, it refuses no loop. For example, an older generation must finish before the one that fixes
// the loop can run. The drainer of an outbox needs no check, since an outbox takes no changes for a table.
func (rt *Runtime) CheckLoops(ctx context.Context, legs []*OpenLeg, isCatchingUp bool, log *slog.Logger) (deleteguard.Run, error) {
	input, captures := connectors.As[loop.Input](rt.Source)
	run := deleteguard.Run{IsCaptured: true}
	for _, leg := range legs {
		leg.Removals = rt.Spec.RemovalsOf(leg.OutputLeg)
		if captures && (!isCatchingUp || leg.Removals.GetsRemovals || leg.Removals.SelectsRows) {
			result, err := loop.Checker{Spec: rt.Spec, Leg: leg.OutputLeg, Input: input, RefusesNothing: isCatchingUp}.Check(ctx, leg.Sink)
			if err != nil {
				return deleteguard.Run{}, leg.DescribeError(err)
			}

			result.Log(ctx, log)
			leg.Removals.Capture = result.Capture
		}

		run.IsCaptured = run.IsCaptured && leg.Removals.Capture.IsCaptured
	}

	return run, nil
}
