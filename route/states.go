package route

import (
	"fmt"
	"slices"
)

// StateKeeper is the config of a middleware that changes values in a store.
type StateKeeper interface {
	// States names the sets of values, each with its store. A message may pass only one middleware
	// that changes a set. Middlewares of different outputs keep theirs apart, see StateScope.
	States() []string
}

// StateScope says which output a StateKeeper belongs to.
type StateScope struct {
	// Name is the name that the user gave the output, or "". Target is its TargetFingerprint, or that of the
	// last output below it. Both are "" for a middleware of the input.
	Name, Target string
	// Shared has the states that a middleware of another output names too.
	Shared []string
}

// StateScope returns the scope of a middleware of the route.
func (s *Spec) StateScope(keeper StateKeeper) (scope StateScope) {
	var targets []string
	s.Output.walk(func(e *Endpoint) {
		for _, m := range e.Middlewares {
			other, ok := m.Config.(StateKeeper)
			if !ok {
				continue
			}

			shared := slices.DeleteFunc(other.States(), func(state string) bool { return !slices.Contains(keeper.States(), state) })
			if len(shared) == 0 {
				continue
			}

			legs := appendLegs(nil, e, "", nil)
			target := legs[len(legs)-1].Endpoint.TargetFingerprint()
			for slices.Contains(targets, target) {
				target += "+"
			}

			if targets = append(targets, target); other == keeper {
				scope.Name, scope.Target = e.Name, target
			} else {
				scope.Shared = append(scope.Shared, shared...)
			}
		}
	})
	return scope
}

// walk calls visit for an output and all outputs below it.
func (e *Endpoint) walk(visit func(*Endpoint)) {
	visit(e)
	if composed, ok := e.Config.(Composed); ok {
		for _, branch := range composed.Branches() {
			branch.Endpoint.walk(visit)
		}
	}
}

// checkStates refuses two middlewares on the way of a message that would change the same values. Each
// would take the other's changes for its own.
func (in *Inference) checkStates(spec *Spec, types Types) {
	for _, leg := range spec.Outputs() {
		keepers := map[string]*Middleware{}
		for _, s := range stagesBefore(spec, append(slices.Clip(leg.Through), leg.Endpoint), types) {
			keeper, ok := s.middleware.Config.(StateKeeper)
			if !ok {
				continue
			}

			for _, state := range keeper.States() {
				if other := keepers[state]; other != nil && other != s.middleware {
					in.Conflicts = append(in.Conflicts, fmt.Sprintf("%s at %s and %s at %s would mix up their state (give one of them another store, or another table in its URL)",
						other.Type, other.Where, s.name, s.middleware.Where))
					return
				}

				keepers[state] = s.middleware
			}
		}
	}
}
