// Package mirrorloop finds two routes that would copy each other's records without end. It looks only at their configuration.
package mirrorloop

import (
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/route"
)

// Hint says what to do about an error of Check.
const Hint = "give the copies a prefix that the other route doesn't read; to fail back, first delete, pause or disable the other route"

// Input is the config of an input whose routes may be mirrors.
type Input interface {
	// ReturnedTopic returns a topic that spec would copy, and other would copy back, or "".
	ReturnedTopic(spec, other *route.Spec) string
}

// IsMirror reports whether a route may be half of a loop. A step that drops or edits records may break the loop.
func IsMirror(spec *route.Spec) bool {
	_, ok := spec.Input.Config.(Input)
	return ok && spec.Enabled && spec.FaithfulCopy &&
		!slices.ContainsFunc(slices.Concat(spec.Input.Middlewares, spec.Output.Middlewares), func(step route.Middleware) bool {
			return step.Capabilities().Drops || step.Capabilities().Edits
		})
}

// Check refuses a route if one of the others would copy its records back. It ignores routes that end, since they may have ended already.
func Check(spec *route.Spec, others []*route.Spec) error {
	if !IsMirror(spec) {
		return nil
	}

	for _, other := range others {
		if other.Name == spec.Name || !IsMirror(other) || other.ExitOnEmpty && other.Schedule == nil {
			continue
		}

		if topic := spec.Input.Config.(Input).ReturnedTopic(spec, other); topic != "" {
			return fmt.Errorf("route %s mirrors in the opposite direction, so the records of a topic such as %s would go round without end", other.Name, topic)
		}
	}

	return nil
}
