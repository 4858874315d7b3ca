package route

import (
	"fmt"
	"iter"
	"slices"
	"strings"
)

// maxChoiceBatch limits batch_size if choices are stored, since they must fit into a checkpoint record.
const maxChoiceBatch = 16384

// ChoiceKind says how a switch decides when a record is read again.
type ChoiceKind int

const (
	// ChoiceFixed means that it always makes the same choice.
	ChoiceFixed ChoiceKind = iota
	// ChoiceStored means that it might decide differently, so it follows its committed first choice.
	ChoiceStored
	// ChoiceUnstable means that it may decide differently, and messages have no number to store a choice by.
	ChoiceUnstable
)

// ChoiceKindOf returns how the last of these nested outputs decides.
func ChoiceKindOf(spec *Spec, path []*Endpoint, types Types) ChoiceKind {
	config, ok := path[len(path)-1].Config.(*SwitchConfig)
	if !ok {
		return ChoiceFixed
	}

	input, _ := types.Endpoint(spec.Input.Type)
	source := input.Source(spec.Input.Config)
	isNumbered := source.Resume == ResumeAtPosition && source.StableIdentity
	recordsMayChange := source.Resume == ResumeAtPosition && (source.Mutable || !source.StableIdentity)
	mayVary := recordsMayChange || OutputLeg{Through: path}.HasRequest() ||
		slices.ContainsFunc(config.When, SwitchCase.varies)
	for _, c := range editingMiddlewares(spec, path, types) {
		mayVary = mayVary || c.Varies || !c.ReplaySame
		isNumbered = isNumbered && !c.Packs && c.Shape != ShapeSplit
	}

	switch {
	case !mayVary:
		return ChoiceFixed
	case isNumbered:
		return ChoiceStored
	}

	return ChoiceUnstable
}

// editingMiddlewares yields the middlewares that may change a message before the last of these
// nested outputs. The others only drop messages, or control their pace or their writes.
func editingMiddlewares(spec *Spec, path []*Endpoint, types Types) iter.Seq2[Middleware, MiddlewareCapabilities] {
	return func(yield func(Middleware, MiddlewareCapabilities) bool) {
		for _, m := range slices.Concat(OutputLeg{Endpoint: &Endpoint{}, Through: path}.Middlewares(), spec.Input.Middlewares) {
			t, ok := types.Middleware(m.Type)
			if !ok {
				continue
			}

			c := t.Capabilities(m.Config)
			setsPace := c.ReplaySame && (c.Serial || c.Workers > 0)
			if c.Shape != ShapeDrop && !c.WriteRule && !setsPace && !yield(m, c) {
				return
			}
		}
	}
}

// HasChoice reports whether a switch above the leg is of this kind, other than ChoiceFixed.
func (l OutputLeg) HasChoice(kind ChoiceKind, spec *Spec, types Types) bool {
	for i := range l.Through {
		if ChoiceKindOf(spec, l.Through[:i+1], types) == kind {
			return true
		}
	}

	return false
}

// ConditionsKey is a hash of all conditions of the switch, without its outputs.
func (c *SwitchConfig) ConditionsKey() string {
	conditions := []string{c.MetadataKey}
	for _, branch := range c.Branches() {
		conditions = append(conditions, branch.Condition)
	}

	return shortHash(strings.Join(conditions, "\n"))
}

// Conditions returns a hash of each condition that a message must satisfy to reach the leg. If a
// changed route still has all of them, the leg gets no message that it didn't get before.
func (l OutputLeg) Conditions(spec *Spec, types Types) (hashes []string) {
	path := append(slices.Clip(l.Through), l.Endpoint)
	for i, e := range l.Through {
		config, ok := e.Config.(*SwitchConfig)
		if !ok {
			continue
		}

		// A condition means something else if the messages are edited differently. Stored choices don't depend on that.
		kind := ChoiceKindOf(spec, path[:i+1], types)
		meaning := fmt.Sprintln(kind, config.MetadataKey)
		if kind != ChoiceStored {
			for m := range editingMiddlewares(spec, path[:i+1], types) {
				meaning += fmt.Sprintln(m.Type, (&Spec{source: m.source}).Masked())
			}
		}

		hashes = append(hashes, config.hashConditions(meaning, path[i+1])...)
	}

	return hashes
}

// hashConditions returns a hash of each condition on the way to the output taken.
func (c *SwitchConfig) hashConditions(meaning string, taken *Endpoint) (hashes []string) {
	branch := slices.IndexFunc(c.Branches(), func(b Branch) bool { return b.Endpoint == taken })
	first := slices.Index(c.branchOf, branch)
	if slices.Contains(c.branchOf[first+1:], branch) {
		// Several rules lead to the output, so any change may send it more messages.
		return []string{shortHash(fmt.Sprintln(meaning, c.ConditionsKey(), c.branchOf, branch))}
	}

	if len(c.When) > 0 || taken == c.Default { // cases exclude each other
		for _, rule := range c.rules[:first] {
			hashes = append(hashes, shortHash("not\n"+meaning+rule.Condition))
		}
	}

	return append(hashes, shortHash(meaning+c.rules[first].Condition))
}

// checkChoices refuses batches whose choices could not be committed.
func (in *Inference) checkChoices(spec *Spec, types Types) {
	if spec.BatchSize > maxChoiceBatch && slices.ContainsFunc(spec.Outputs(), func(l OutputLeg) bool { return l.HasChoice(ChoiceStored, spec, types) }) {
		in.Conflicts = append(in.Conflicts, fmt.Sprintf("batch_size is too large: the switch stores its choices for a batch in the checkpoint record (use at most %d)", maxChoiceBatch))
	}
}
