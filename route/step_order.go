package route

import (
	"fmt"
	"slices"
)

// CheckStepOrder returns an error if a middleware needs the id that a later one sets. Decode only warns about
// it, because such a route does run if its messages arrive with an id.
func (s *Spec) CheckStepOrder(types Types) error {
	stages := stagesBefore(s, nil, types)
	reader := slices.IndexFunc(stages, func(s stage) bool { return s.NeedsID })
	setter := slices.IndexFunc(stages, func(s stage) bool { return s.SetsID && s.InboxTTL == 0 })
	if reader < 0 || setter <= reader {
		return nil
	}

	return fmt.Errorf("%s: route %s: %s reads %s before %s sets it (swap them: steps run from first to last, and middlewares from last to first; "+
		"for the id that a message arrives with, use ${message:id})", stages[reader].middleware.Where, s.Name, stages[reader].name, IDKey, stages[setter].name)
}
