package route

import (
	"slices"

	"github.com/mqbridge/mqb/internal/expr"
	"github.com/mqbridge/mqb/internal/rows/deleteguard"
)

// RemovalsOf says which rows an output of the route may delete. Only the servers can tell its Capture.
func (s *Spec) RemovalsOf(output OutputLeg) *deleteguard.Output {
	if changeTargetOf(output.Endpoint.Config) == nil && !ignoresDeletes(output.Endpoint) {
		return &deleteguard.Output{}
	}

	legs := s.changeLegs()
	at := slices.IndexFunc(legs, func(leg changeLeg) bool { return leg.Endpoint == output.Endpoint })
	if at < 0 || legs[at].laterSteps != nil || slices.ContainsFunc(output.Through, isRequest) { // the output gets other records
		return &deleteguard.Output{}
	}

	leg := legs[at]

	return &deleteguard.Output{
		SelectsRows: leg.firstSelector() >= 0, GetsRemovals: leg.firstRemover() >= 0, Guard: leg.guard(legs), Keeps: leg.steps.keeps, KeyFields: leg.keyFields(),
		MissesDeletes: leg.missesDeletes(legs),
	}
}

// missesDeletes is false if the route divides the operations for one table, since another leg gets the deletes then.
func (l changeLeg) missesDeletes(legs []changeLeg) bool {
	for at := range l.steps {
		if l.operationTestAt(at).rejectsDeletes() {
			isDivided, _ := l.sharingBefore(at+1, legs)
			return !isDivided
		}
	}

	return false
}

// keyFields returns deleteguard.Output.KeyFields.
func (l changeLeg) keyFields() []string {
	if l.target == nil {
		return nil
	}

	key := l.steps.trace(l.target.Key...)
	if key.IsOpen || key.Varies || key.HasMetadata {
		return nil
	}

	return key.Fields
}

// guard returns the tests that all rows of the leg pass, with the names that the fields have in the output.
func (l changeLeg) guard(legs []changeLeg) (guard deleteguard.Guard) {
	// A leg must also remove what another leg has written.
	if l.target != nil && !l.target.TakesGuard || l.isShared(legs) {
		return deleteguard.Guard{IsLoose: true}
	}

	for at, step := range l.steps {
		selector, ok := step.config.(RowSelector)
		if !ok {
			continue
		}

		own, metadata := step.guard(), l.steps[:at].trace(keyParts("metadata", selector.SelectsBy().Metadata)...)
		guard.IsLoose = guard.IsLoose || own.IsLoose && l.mayRemoveAt(at) || metadata.Fields != nil || metadata.IsOpen || metadata.Varies

		for _, test := range own.Tests {
			if test.Field, ok = l.steps[at+1:].fieldAfter(test.Field); ok {
				guard.Tests = append(guard.Tests, test)
			} else {
				guard.IsLoose = true
			}
		}
	}

	return guard
}

// isShared reports whether another leg of the route writes to the same table.
func (l changeLeg) isShared(legs []changeLeg) bool { return slices.ContainsFunc(legs, l.sharesRows) }

func isRequest(e *Endpoint) bool {
	_, ok := e.Config.(Requester)
	return ok
}

func (s changeStep) guard() deleteguard.Guard {
	switch config := s.config.(type) {
	case FilterStep:
		guard, _ := expr.GuardsOf(config.Condition())
		return guard
	case *SwitchConfig:
		return config.guardOf(config.branchTo(s.next))
	}

	return deleteguard.Guard{IsLoose: true}
}

func (c *SwitchConfig) branchTo(output *Endpoint) int {
	return slices.IndexFunc(c.Branches(), func(branch Branch) bool { return branch.Endpoint == output })
}

// guardOf returns the guard of the rows that take a branch: they match its case, and no earlier one.
func (c *SwitchConfig) guardOf(branch int) (guard deleteguard.Guard) {
	rule := slices.Index(c.branchOf, branch)
	if len(c.When) == 0 || slices.Contains(c.branchOf[rule+1:], branch) {
		return deleteguard.Guard{IsLoose: true}
	}

	var own deleteguard.Guard
	if rule < len(c.When) {
		own, _ = expr.GuardsOf(c.When[rule].filter)
	}

	guard = own
	for _, when := range c.When[:rule] {
		if match, miss := expr.GuardsOf(when.filter); !own.Excludes(match) {
			guard = guard.And(miss)
		}
	}

	return guard
}

// keeps is deleteguard.Output.Keeps. A step that doesn't declare its fields, such as a handler, takes the column from
// each field that it changes.
func (steps changeSteps) keeps(field string, hasColumn bool) bool {
	after, ok := slices.DeleteFunc(slices.Clone(steps), func(step changeStep) bool {
		_, isKeeper := step.config.(deleteguard.FieldKeeper)
		return hasColumn && !isKeeper && step.Shape != ShapeSplit
	}).fieldAfter(field)

	return ok && after == field
}

// fieldAfter is deleteguard.FieldKeeper for all steps together.
func (steps changeSteps) fieldAfter(name string) (after string, ok bool) {
	for _, step := range steps {
		if keeper, isKeeper := step.config.(deleteguard.FieldKeeper); isKeeper {
			name, ok = keeper.FieldAfter(name)
		} else {
			ok = !step.Edits
		}

		if !ok {
			return "", false
		}
	}

	return name, true
}
