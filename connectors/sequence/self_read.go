package sequence

import (
	"context"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db/loop"
)

// FindLoop implements loop.Input. The inputs before the last one end.
func (s *source) FindLoop(ctx context.Context, output loop.Output) (loop.Finding, error) {
	if input, ok := connectors.As[loop.Input](s.inputs[len(s.inputs)-1]); ok {
		return input.FindLoop(ctx, output)
	}

	return loop.Finding{}, nil
}
