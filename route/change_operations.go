package route

import (
	"slices"
	"strings"

	"github.com/mqbridge/mqb/message"
)

// This file has the conditions that choose changes by their operation.

// operationTest is a condition, with the metadata in which it reads the operation.
type operationTest struct {
	condition Condition
	names     []string
}

// operationTestAt returns a test without names if the step doesn't read the operation.
func (l changeLeg) operationTestAt(at int) (test operationTest) {
	step := l.steps[at]
	switch config := step.config.(type) {
	case FilterStep:
		filter := config.Condition()
		test = operationTest{filter.Outcomes, filter.Reads().Metadata}
	case *SwitchConfig:
		test = operationTest{config.ConditionOf(config.branchTo(step.next)), config.SelectsBy().Metadata}
	}

	test.names = slices.DeleteFunc(slices.Clone(test.names), func(name string) bool {
		return !strings.HasSuffix(name, ".operation") && (l.target == nil || name == "" || name != l.target.Operation)
	})

	return test
}

// mayPass reports whether the only message of a batch may match with another operation. It changes the message.
func (t operationTest) mayPass(probe *message.Batch, operation string, isKnown func(metadata string) bool) bool {
	for _, name := range t.names {
		probe.PutMeta(0, name, []byte(operation))
	}

	mayMatch, _ := t.condition(probe, 0, func(reads *Origin) bool {
		return reads.Fields == nil && !reads.ReadsAll && !reads.Varies && !slices.ContainsFunc(reads.Metadata, func(name string) bool { return !isKnown(name) })
	})

	return mayMatch
}

// rejectsDeletes reports whether no delete can match.
func (t operationTest) rejectsDeletes() bool {
	if len(t.names) == 0 {
		return false
	}

	probe := message.NewBatch()
	probe.Append(nil, 0, 0)
	passes := func(operation string) bool {
		return t.mayPass(probe, operation, func(name string) bool { return slices.Contains(t.names, name) })
	}

	return !passes("delete") && (!passes("d") || passes(unnamedOperation))
}

// unnamedOperation passes a condition that lists the operations to leave out, but none that lists those to keep.
const unnamedOperation = "\x00"

// rejectsTruncate reports whether message i is a truncate that passes only because the condition doesn't name it,
// while a delete in its place would not.
func (t operationTest) rejectsTruncate(batch *message.Batch, i int) bool {
	for _, name := range t.names {
		operation, _ := batch.Meta(i, name)
		if asDelete := deleteSpellings[string(operation)]; asDelete != "" {
			probe, isKnown := message.NewBatch(), func(string) bool { return true }
			probe.AppendFrom(batch, i)

			return !t.mayPass(probe, asDelete, isKnown) && t.mayPass(probe, unnamedOperation, isKnown)
		}
	}

	return false
}

// deleteSpellings has the word for a delete beside each word for a truncate.
var deleteSpellings = map[string]string{"truncate": "delete", "TRUNCATE": "DELETE", "t": "d"}

// TruncateFilterAt returns the test for the truncates that a step must reject because it rejects deletes. It returns nil
// if there are none, or if no output would apply them. The arguments are those of ChangePathAt.
func (s *Spec) TruncateFilterAt(config any, branch *Endpoint) (rejects func(batch *message.Batch, i int) bool) {
	legs := s.changeLegs()
	for _, leg := range legs {
		at := leg.steps.index(config, branch)
		if at < 0 || !leg.appliesTruncates() {
			continue
		}

		test := leg.operationTestAt(at)
		if len(test.names) == 0 {
			continue
		}

		// If the route divides the operations for one table, another leg gets the deletes.
		if isDivided, _ := leg.sharingBefore(at+1, legs); !isDivided {
			return test.rejectsTruncate
		}
	}

	return nil
}

func (l changeLeg) appliesTruncates() bool {
	return l.target != nil && l.target.OptIn == "" || ignoresDeletes(l.Endpoint)
}

// ignoresDeletes reports whether an output has a key, but no ChangeTarget.
func ignoresDeletes(e *Endpoint) bool {
	output, ok := e.Config.(DeleteIgnorer)
	return ok && output.IgnoresDeletes()
}
