package assembly

import (
	"context"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// blankFilter removes the blank lines of a file before a branch that reads fields. The reader can't
// do that, because other branches may need every byte.
type blankFilter struct{}

var blankFilterStage connectors.Stage = connectors.StageFunc(func() connectors.Middleware { return blankFilter{} })

func needsBlankFilter(spec *route.Spec, branch *route.Endpoint, through []*route.Endpoint) bool {
	input, ok := spec.Input.Config.(route.BlankLineReporter)
	return ok && input.HasBlankLines() && branch.ReadsFields(route.Output) && !(route.OutputLeg{Through: through}).HasRequest()
}

func (blankFilter) Process(_ context.Context, batch *message.Batch) error {
	batch.Keep(func(i int) bool { return !jsontext.IsBlankLine(batch.Payload(i)) })
	return nil
}

func (blankFilter) Close() error { return nil }
