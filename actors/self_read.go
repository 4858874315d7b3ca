package actors

import (
	"context"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db/loop"
)

// checkLoops refuses a route that captures its own writes. An older generation only catches up, and refusing it
// would block the generation that fixes the loop.
func (a *attempt) checkLoops(ctx context.Context, rt *runtime, generation uint64) error {
	input, ok := connectors.As[loop.Input](rt.source)
	if !ok || generation != a.route.Generation {
		return nil
	}

	for _, leg := range rt.legs {
		warning, err := loop.Check(ctx, rt.spec, leg.OutputLeg, input, leg.sink)
		if err != nil {
			return leg.describeError(err)
		}

		if warning != "" && ctx.Err() == nil {
			a.log.Warn(warning)
		}
	}

	return nil
}
