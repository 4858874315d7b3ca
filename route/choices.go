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
	for _, s := range stagesBefore(spec, path, types) {
		mayVary = mayVary || s.Edits && s.Varies
		isNumbered = isNumbered && !s.Packs && s.Shape != ShapeSplit
	}

	switch {
	case !mayVary:
		return ChoiceFixed
	case isNumbered:
		return ChoiceStored
	}

	return ChoiceUnstable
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
	for path := range l.switches() {
		kind := ChoiceKindOf(spec, path, types)
		hashes = append(hashes, l.conditionsAt(path, kind, stagesBefore(spec, path, types), func(s stage) bool { return s.Edits })...)
	}

	return hashes
}

// UpgradeConditions translates what the first release stored as the conditions of the leg. That release
// judged by other rules whether a middleware edits and whether a switch varies.
func (l OutputLeg) UpgradeConditions(stored []string, spec *Spec, types Types) []string {
	upgraded := slices.Clone(stored)
	for path := range l.switches() {
		stages := stagesBefore(spec, path, types)
		current := l.conditionsAt(path, ChoiceKindOf(spec, path, types), stages, func(s stage) bool { return s.Edits })
		for _, kind := range []ChoiceKind{ChoiceFixed, ChoiceStored, ChoiceUnstable} {
			for i, old := range l.conditionsAt(path, kind, stages, stage.shapeEdits) {
				if at := slices.Index(upgraded, old); at >= 0 {
					upgraded[at] = current[i]
				}
			}
		}

		if ChoiceKindOf(spec, path, types) != ChoiceStored {
			key := path[len(path)-1].Config.(*SwitchConfig).ConditionsKey()
			upgraded = slices.DeleteFunc(upgraded, func(condition string) bool { return strings.TrimRight(condition, "+") == key })
		}
	}

	return upgraded
}

// switches yields the path to each switch above the leg.
func (l OutputLeg) switches() iter.Seq[[]*Endpoint] {
	return func(yield func([]*Endpoint) bool) {
		for i, e := range l.Through {
			if _, ok := e.Config.(*SwitchConfig); ok && !yield(l.Through[:i+1]) {
				return
			}
		}
	}
}

// conditionsAt returns the hashes for the switch at the end of path.
func (l OutputLeg) conditionsAt(path []*Endpoint, kind ChoiceKind, stages []stage, edits func(stage) bool) []string {
	config := path[len(path)-1].Config.(*SwitchConfig)

	// A condition means something else if the messages are edited differently. Stored choices don't depend on that.
	meaning := fmt.Sprintln(kind, config.MetadataKey)
	for _, s := range slices.Backward(stages) {
		if kind != ChoiceStored && edits(s) {
			meaning += fmt.Sprintln(s.name, (&Spec{source: s.middleware.source.asMiddlewares()}).Masked())
		}
	}

	return config.hashConditions(meaning, append(slices.Clip(l.Through), l.Endpoint)[len(path)])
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
