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
	// DescribeMirror returns a Mirror, which the method of a public type must not name. It returns nil unless the route
	// chooses each target by the source's topic alone.
	DescribeMirror(spec *route.Spec) any
}

// Mirror is a route in a form that is cheap to compare, since a check looks at each pair.
type Mirror interface {
	// ReturnedTopic returns a topic that this mirror would copy, and other would copy back, or "".
	ReturnedTopic(other Mirror) string
}

// IsMirror reports whether a route may be half of a loop. A step that drops or edits records may break the loop.
func IsMirror(spec *route.Spec) bool {
	_, ok := spec.Input.Config.(Input)
	return ok && spec.Enabled && spec.FaithfulCopy && ChangingStep(spec) == ""
}

// ChangingStep returns the type of a step that may drop or edit the records of a route, or "".
func ChangingStep(spec *route.Spec) string {
	for _, step := range slices.Concat(spec.Input.Middlewares, spec.Output.Middlewares) {
		if effects := step.Capabilities(); effects.Drops || effects.Edits {
			return step.Type
		}
	}

	return ""
}

func describe(spec *route.Spec) Mirror {
	if !IsMirror(spec) {
		return nil
	}

	mirror, _ := spec.Input.Config.(Input).DescribeMirror(spec).(Mirror)
	return mirror
}

// Set has the mirrors that run beside a route.
type Set struct {
	names   []string
	mirrors []Mirror
}

// NewSet leaves out routes that end, since they may have ended already.
func NewSet(specs []*route.Spec) *Set {
	set := &Set{}
	for _, spec := range specs {
		if mirror := describe(spec); mirror != nil && (!spec.ExitOnEmpty || spec.Schedule != nil) {
			set.names, set.mirrors = append(set.names, spec.Name), append(set.mirrors, mirror)
		}
	}

	return set
}

// Check refuses a route if another one would copy its records back.
func (s *Set) Check(spec *route.Spec) error {
	mirror := describe(spec)
	for i := 0; mirror != nil && i < len(s.mirrors); i++ {
		if topic := mirror.ReturnedTopic(s.mirrors[i]); topic != "" && s.names[i] != spec.Name {
			return fmt.Errorf("route %s mirrors in the opposite direction, so the records of a topic such as %s would go round without end", s.names[i], topic)
		}
	}

	return nil
}
