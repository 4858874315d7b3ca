package catalog

import (
	"github.com/mqbridge/mqb/route"
)

// failBackInput is the config of an input that can find the copies of an opposite mirror.
type failBackInput interface {
	// CheckFailBack says why a route can't start after the copies of an opposite mirror.
	CheckFailBack(spec *route.Spec) *route.ConfigError
}

// checkFailBack refuses positionAfterCopies for a route that isn't a mirror.
func checkFailBack(spec *route.Spec) error {
	problem := &route.ConfigError{Msg: "it needs a mirror of Kafka", Hint: "apply this route separately, with another position"}
	if input, ok := spec.Input.Config.(failBackInput); ok {
		problem = input.CheckFailBack(spec)
	}

	if problem != nil {
		return &Refusal{Route: spec.Name, Reason: "position after-copies: " + problem.Msg, Hint: problem.Hint}
	}

	return checkSeriesStart(spec)
}
