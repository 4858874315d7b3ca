package actors

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/actors/internal/assembly"
	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
)

const untilCaughtUp = " until all outputs have caught up; you may fix their endpoints or add a dlq"

var errSwitchChanged = connectors.Permanent(errors.New("the switch or a step before it changed while this output is ahead of another one, so records would be skipped or written twice"),
	"restore the previous conditions and steps"+untilCaughtUp)

// assignRecords matches each leg to a stored leg, by endpoint, target or name, and gives it that leg's
// record. replaces decides about the rest. isOther forbids a match with another target. previous has the
// match of each leg, or zero for a new one. left has the unmatched stored legs.
func assignRecords(current, stored []checkpoint.Leg, isOther, replaces func(i int, old checkpoint.Leg) bool) (previous, left []checkpoint.Leg) {
	previous, left = make([]checkpoint.Leg, len(current)), slices.Clone(stored)
	isBeside := func(i int, old checkpoint.Leg) bool { return current[i].Store == old.Store && !old.Removed }
	for _, matches := range []func(i int, old checkpoint.Leg) bool{
		func(i int, old checkpoint.Leg) bool {
			return current[i].Endpoint == old.Endpoint && current[i].Name == old.Name
		},
		func(i int, old checkpoint.Leg) bool { return current[i].Endpoint == old.Endpoint },
		func(i int, old checkpoint.Leg) bool {
			return isBeside(i, old) && current[i].Name == old.Name && current[i].Target == old.Target
		},
		func(i int, old checkpoint.Leg) bool { return isBeside(i, old) && current[i].Target == old.Target },
		func(i int, old checkpoint.Leg) bool {
			return isBeside(i, old) && !isOther(i, old) && current[i].Name == old.Name
		},
		func(i int, old checkpoint.Leg) bool { return isBeside(i, old) && !isOther(i, old) && replaces(i, old) },
	} {
		for i := range current {
			if at := slices.IndexFunc(left, func(old checkpoint.Leg) bool { return matches(i, old) }); at >= 0 && current[i].Record == "" {
				previous[i], current[i].Record = left[at], left[at].Record
				left = slices.Delete(left, at, at+1)
			}
		}
	}

	for i := range current {
		for name := current[i].Name; current[i].Record == ""; name += "+" {
			if !slices.ContainsFunc(slices.Concat(current, left), func(other checkpoint.Leg) bool { return other.Record == name }) {
				current[i].Record = name
			}
		}
	}

	return previous, left
}

// mayReplace reports whether the leg and a stored one have the same type and no name. Only their
// settings tell them apart.
func mayReplace(leg *assembly.OpenLeg, old checkpoint.Leg) bool {
	return leg.Endpoint.Name == "" && !old.Removed && strings.HasSuffix(old.Name, leg.Endpoint.Type+"-"+old.Endpoint)
}

// assignAliases lets the legs keep the ids of their messages and their inboxes. formerOutput is the
// target of the output that was the only one before.
func assignAliases(current, previous, stored []checkpoint.Leg, formerOutput string) {
	heir := -1
	if !slices.ContainsFunc(stored, func(leg checkpoint.Leg) bool { return !leg.Removed }) {
		heir = slices.IndexFunc(current, func(leg checkpoint.Leg) bool { return leg.Target == formerOutput })
	}

	var taken []string
	if heir >= 0 {
		current[heir].Alias = soleAlias(stored)
		taken = append(taken, current[heir].Alias)
	}

	for i := range current {
		if i == heir {
			continue
		}

		for current[i].Alias = previous[i].Alias; slices.Contains(taken, aliasOf(current[i])); {
			current[i].Alias = aliasOf(current[i]) + "+"
		}

		taken = append(taken, aliasOf(current[i]))
	}
}

// aliasOf returns the Claim.Leg of a leg.
func aliasOf(leg checkpoint.Leg) string { return cmp.Or(leg.Alias, leg.Record) }

// soleAlias returns the Claim.Leg of a single output.
func soleAlias(stored []checkpoint.Leg) string {
	if at := slices.IndexFunc(stored, func(leg checkpoint.Leg) bool { return leg.Sole }); at >= 0 {
		return aliasOf(stored[at])
	}

	return connectors.LegOut
}

// lastGeneration returns the generation that ran the stored legs, or 0.
func lastGeneration(stored []checkpoint.Leg) uint64 {
	if len(stored) == 0 || stored[0].Removed { // removed legs come last
		return 0
	}

	return stored[0].Generation
}

// checkPartsFinished refuses to pass on a record that promises a part, when an output becomes one of
// several or the only one.
func checkPartsFinished(record checkpoint.Record) error {
	if len(record.Intents) == 0 {
		return nil
	}

	return &behindError{record.Intents[0].Generation, record.PromisedEnd(),
		connectors.Permanent(fmt.Errorf("the previous output has not finished part %s", record.Intents[0].Name), "run the previous version of the route first")}
}

// inputChanged is false for the legs of older builds, which didn't store the input.
func inputChanged(previous, current checkpoint.Leg) bool {
	return previous.Input != "" && previous.Input != current.Input
}

// legChange compares the legs of a route with the legs of its previous run. legs, current and previous
// have the same order.
type legChange struct {
	legs                       []*assembly.OpenLeg
	current, previous, removed []checkpoint.Leg
	records                    legRecords
	// start is the position of the slowest leg.
	start message.Position
}

// check refuses a change that would lose or repeat records because a leg is ahead. generation ran the
// previous legs. The error is a *behindError if that generation can remove the cause.
func (c *legChange) check(generation uint64) error {
	var first error
	until := c.start
	for i, leg := range c.legs {
		if c.isAhead(i) && inputChanged(c.previous[i], c.current[i]) {
			return leg.DescribeError(connectors.Permanent(errors.New("the input changed while this output is ahead of another one, so it might skip records"), "restore the previous input"+untilCaughtUp))
		}

		// The output that it replaces may be gone, so the previous generation can't help.
		if err := c.checkReplacing(i); err != nil {
			return leg.DescribeError(err)
		}

		if err := cmp.Or(c.checkConditions(i), c.checkPromise(i)); err != nil && first == nil {
			first = leg.DescribeError(err)
		}
	}

	if first == nil {
		return nil
	}

	for _, record := range c.records {
		until = laterPosition(until, record.PromisedEnd())
	}

	return &behindError{generation, until, first}
}

func (c *legChange) isAhead(i int) bool {
	return !c.legs[i].Rereads && c.legs[i].Claim.Record.PromisedEnd().Compare(c.start) > 0
}

// checkConditions refuses new conditions for a leg that is ahead. It would skip the records that it
// gains, and another leg would repeat those that it loses.
func (c *legChange) checkConditions(i int) error {
	previous, current := c.previous[i], c.current[i]
	lostChoices := previous.Removed && len(c.legs[i].ChoiceKeys) > 0
	// The first release may have had other conditions for the same route.
	loses := previous.Generation > 0 && !containsAll(previous.Conditions, current.Conditions) && c.hasTaker()
	if c.isAhead(i) && (c.gains(i) || loses || lostChoices) {
		return errSwitchChanged
	}

	return nil
}

// gains reports whether a leg may get messages that it didn't get before.
func (c *legChange) gains(i int) bool {
	return !containsAll(c.current[i].Conditions, c.previous[i].Conditions)
}

// hasTaker reports whether a leg of a switch may get the messages of another one.
func (c *legChange) hasTaker() bool {
	for i, leg := range c.current {
		if isNew := c.previous[i].Record == "" || c.previous[i].Removed; c.gains(i) || isNew && len(leg.Conditions) > 0 {
			return true
		}
	}

	return false
}

func containsAll(conditions, wanted []string) bool {
	return !slices.ContainsFunc(wanted, func(condition string) bool { return !slices.Contains(conditions, condition) })
}

// checkReplacing refuses a new leg without a name that may be a removed one with other settings. If that
// one is ahead, its records would be written twice.
func (c *legChange) checkReplacing(i int) error {
	for _, old := range c.removed {
		if c.previous[i].Record == "" && mayReplace(c.legs[i], old) && c.records[old.Record].PromisedEnd().Compare(c.start) > 0 {
			return connectors.Permanent(errors.New("it replaces an output that is ahead of another one, so it might write records twice"),
				"set name: "+c.legs[i].Endpoint.Type+"-"+old.Endpoint+" to resume after that output, or another name to start with the slowest one")
		}
	}

	return nil
}

// checkPromise refuses a leg that returns while the route is inside its promised part. The part can't be
// made again without its first records, but a former owner may still publish it.
func (c *legChange) checkPromise(i int) error {
	record := c.legs[i].Claim.Record
	if !c.previous[i].Removed || !isInsidePromise(record, c.start) {
		return nil
	}

	return connectors.Permanent(fmt.Errorf("the output returns inside its unfinished part %s, so it might skip or repeat records", record.Intents[0].Name),
		"leave it out until the other outputs have passed that part")
}
