package route

import (
	"fmt"
	"slices"
)

// stage is a middleware with what its type declares.
type stage struct {
	name       string
	middleware *Middleware
	isInput    bool
	MiddlewareCapabilities
}

// isStateful reports whether a restart loses state that the stage needs.
func (s stage) isStateful() bool { return s.Stateful || s.Shape == ShapeHold }

// losesIDs reports whether the ids of its messages no longer follow from those of the records.
func (s stage) losesIDs() bool {
	return s.Packs || s.Shape == ShapeHold || s.Shape == ShapeSplit && !s.DerivesIDs
}

// stagesBefore returns the middlewares that a message passes up to the last of these nested outputs,
// in the order in which they run.
func stagesBefore(spec *Spec, path []*Endpoint, types Types) (stages []stage) {
	for _, e := range slices.Concat([]*Endpoint{&spec.Input}, path) {
		for i, m := range slices.Backward(e.Middlewares) {
			if t, ok := types.Middleware(m.Type); ok {
				stages = append(stages, stage{m.Type, &e.Middlewares[i], e == &spec.Input, t.Capabilities(m.Config).withEffects()})
			}
		}
	}

	return stages
}

// VariesAt reports whether the last of these nested outputs may get another message when a record is
// read again, because of a middleware or a request.
func VariesAt(spec *Spec, path []*Endpoint, types Types) bool {
	return OutputLeg{Through: path}.HasRequest() || slices.ContainsFunc(stagesBefore(spec, path, types), func(s stage) bool { return s.Varies })
}

// listedStages returns the stages as a route lists them: those of the input first.
func (j *legJudge) listedStages() []stage {
	var input, output []stage
	for _, s := range slices.Backward(j.stages) {
		if s.isInput {
			input = append(input, s)
		} else {
			output = append(output, s)
		}
	}

	return append(input, output...)
}

// checkStages checks whether the middlewares produce the same batch after a restart.
func (j *legJudge) checkStages() {
	const question = "Do the steps give the same result after a restart?"
	if len(j.stages) == 0 {
		return
	}

	same := true
	for _, s := range j.listedStages() {
		switch {
		case s.isStateful() && j.absorbsRepeats() && !s.Edits && s.Shape != ShapeHold:
			same = false
			j.addReason(question, "no", s.name+" depends on earlier messages, which a restart loses")
			j.limitByRepeats("no " + s.name)
		case s.isStateful():
			same = false
			why := " depends on earlier messages, which a restart loses"
			if s.Shape == ShapeHold {
				why = " waits for messages, and may put others together the second time"
			}

			j.addReason(question, "no", s.name+why)
			j.limitGuarantee(AtLeastOnce, "no "+s.name)
			if j.sink.Repeat == RepeatByName {
				j.conflicts = append(j.conflicts, fmt.Sprintf("%s depends on earlier messages, so a part could not be rebuilt: it cannot be used with name_by: source_position", s.name))
			}
		case !s.ReplaySame && j.sink.Repeat != RepeatByTransaction && j.sink.Repeat != RepeatByTruncation:
			// Transactions and appended files are exempt, because they roll back or truncate the first result.
			same = false
			j.addReason(question, "no", s.name+" may give another result the second time")
			j.limitByRepeats("no " + s.name)
			if j.sink.Repeat == RepeatByName {
				j.conflicts = append(j.conflicts, fmt.Sprintf("%s may give another result the second time, so a part could not be rebuilt: it cannot be used with name_by: source_position", s.name))
			}
		}
	}

	if same {
		j.addReason(question, "yes", "")
	}

	j.checkVarying()
	for _, s := range j.listedStages() {
		if s.Shape == ShapeHold && j.output.Through != nil {
			j.conflicts = append(j.conflicts, s.name+" cannot be used with fanout, switch or request yet")
		}

		if s.Shape == ShapeSplit && !s.DerivesIDs && j.sink.Repeat == RepeatByName {
			j.conflicts = append(j.conflicts, fmt.Sprintf("%s makes several messages of a record, and a part could end between them: it cannot be used with name_by: source_position", s.name))
		}

		if s.Condition != "" {
			j.conditions = append(j.conditions, s.Condition)
		}

		if s.Local && !j.spec.SharedStorage {
			j.conditions = append(j.conditions, "the node that has the state of "+s.name+" on its disk is running: no other node can hold the partitions")
		}
	}
}

// checkVarying names what must not change when a record is read again, because its first result has
// already had an effect.
func (j *legJudge) checkVarying() {
	for i, s := range j.stages {
		if s.Remembers && s.Edits && !s.isStateful() && j.source.Resume == ResumeByRedelivery {
			j.addCondition("no message is delivered again (otherwise " + s.name + " counts it twice)")
		}

		if !s.Varies || s.Remembers {
			continue
		}

		if at := slices.IndexFunc(j.stages[i+1:], func(later stage) bool { return later.Remembers }); at >= 0 {
			j.addCondition(fmt.Sprintf("%s gives the same result for a record that is read again (otherwise %s keeps what it saw first)", s.name, j.stages[i+1+at].name))
		}

		regroups := slices.ContainsFunc(j.stages[i+1:], func(later stage) bool { return later.Packs || later.Shape == ShapeSplit })
		takesBack := j.sink.Repeat == RepeatByTransaction || j.sink.Repeat == RepeatByTruncation
		switch {
		case s.Drops && j.output.Through != nil:
			j.addCondition(s.name + " keeps the same records when they are read again (otherwise the outputs may get different ones after a crash)")
		case !s.Drops && j.output.DeadLetters() != nil && (regroups || !takesBack || j.output.Through != nil):
			j.addCondition(s.name + " refuses the same records when they are read again (otherwise a dead letter may also be in an output)")
		}
	}
}

func (j *legJudge) addCondition(condition string) {
	if !slices.Contains(j.conditions, condition) {
		j.conditions = append(j.conditions, condition)
	}
}
