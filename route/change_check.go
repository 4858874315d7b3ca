package route

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// This file finds the reasons why an output that applies changes by key may not end with the rows of a fresh copy.

// PartialTable is a table whose deletes have only a key, and whose updates have no old values outside it.
type PartialTable struct {
	Name string
	// Large are the columns that an update may leave out if they are unchanged.
	Columns, Key, Large []string
	// Fix says how to get whole rows.
	Fix string
}

// AppliesChanges reports whether an output of the route has a ChangeTarget.
func (s *Spec) AppliesChanges() bool {
	return slices.ContainsFunc(s.changeLegs(), func(leg changeLeg) bool { return leg.target != nil })
}

// PartialTableWarnings says which changes of a table the outputs can't apply.
func (s *Spec) PartialTableWarnings(table PartialTable) (warnings []string) {
	for _, leg := range s.changeLegs() {
		if leg.target == nil {
			continue
		}

		if problems := leg.findTableProblems(table); problems != nil {
			warnings = append(warnings, fmt.Sprintf("%s may differ from a fresh copy of %s: %s (%s)", leg.label(), table.Name, strings.Join(problems, "; "), table.Fix))
		}
	}

	return warnings
}

func (l changeLeg) label() string {
	if l.Through == nil {
		return "the output"
	}

	return "output " + l.Name
}

func (l changeLeg) findTableProblems(table PartialTable) (problems []string) {
	key := l.steps.trace(l.target.Key...)
	for _, column := range table.Columns {
		if hasName(key.Fields, column) && !slices.Contains(table.Key, column) {
			problems = append(problems, fmt.Sprintf("its key needs column %q, which deletes lack", column))
		}
	}

	if column := l.omittedKey(table.Key); column != "" && l.firstSelector() >= 0 && l.mode != FilterSelect {
		problems = append(problems, fmt.Sprintf("its key lacks column %q, so it can't safely delete a row that stops matching", column))
	}

	for _, column := range table.Large {
		if need := l.findLargeValueNeed(column); need != "" {
			return append(problems, fmt.Sprintf("updates leave out large, unchanged values, such as those of %q, but %s", column, need))
		}
	}

	return problems
}

// findLargeValueNeed says why each update must have a column, or returns "". The column "" stands for any.
func (l changeLeg) findLargeValueNeed(column string) string {
	if l.target.NeedsWholeRows {
		return "the output needs whole rows"
	}

	if at := l.firstSelector(); at >= 0 {
		return "a row that begins to match the " + l.steps[at].name + " must be whole"
	}

	for at, step := range l.steps {
		if computer, ok := step.config.(FieldComputer); ok {
			reads := l.steps[:at].trace(keyParts("payload", computer.ComputesFrom())...)
			if reads.IsOpen || slices.Contains(reads.Fields, column) || column == "" && reads.Fields != nil {
				return step.name + " computes a field from them"
			}
		}
	}

	return ""
}

// firstSelector returns the first step that selects rows by their values, or -1.
func (l changeLeg) firstSelector() int {
	for at := range l.steps {
		if l.selectsRows(at) {
			return at
		}
	}

	return -1
}

func (l changeLeg) selectsRows(step int) bool {
	reads := l.steps.selectsBy(step)
	return reads.Fields != nil || reads.IsOpen
}

func hasName(names []string, name string) bool {
	name = strings.ReplaceAll(name, " ", "_")
	return slices.ContainsFunc(names, func(other string) bool { return strings.EqualFold(strings.ReplaceAll(other, " ", "_"), name) })
}

// getsChanges reports whether the leg applies updates and deletes of this input.
func (l changeLeg) getsChanges(source SourceCapabilities) bool {
	return l.target != nil && (source.Versioned && !source.EndsItself || l.isDecoded || l.target.Operation != "")
}

// hasVersion reports whether the output compares a field of each record with that of its row.
func (l changeLeg) hasVersion() bool {
	output, ok := l.Endpoint.Config.(KeyedOutput)
	return ok && output.RecordKey() != nil && output.RecordKey().Version != ""
}

// findProblems returns the problems that need no look at a server, each with its fix.
func (l changeLeg) findProblems(source SourceCapabilities, legs []changeLeg) (problems []string) {
	for at, step := range l.steps {
		if problem := l.findStepProblem(at, legs); problem != "" {
			problems = append(problems, step.name+" "+problem)
		}
	}

	for at, step := range l.laterSteps {
		if reads := l.laterSteps.selectsBy(at); l.target.OptIn == "" && l.mode != FilterSelect && (reads.Fields != nil || reads.IsOpen) {
			problems = append(problems, fmt.Sprintf("%s sends no delete for a row that stops matching, and may skip real deletes (run %s after it)", step.name, l.laterSteps[0].name))
		}
	}

	for _, part := range l.target.Key {
		if key := l.steps.trace(part); source.DeleteKey != "" && key.Fields != nil && !key.IsOpen && !slices.Contains(key.Fields, source.DeleteKey) {
			problems = append(problems, fmt.Sprintf("its key needs field %q, which deletes lack (make the key from %s)", key.Fields[0], source.DeleteKey))
		}
	}

	if slices.ContainsFunc(legs, func(other changeLeg) bool {
		return other.target != nil && l.sharesRows(other) && !slices.Equal(l.target.Key, other.target.Key)
	}) {
		problems = append(problems, "another output writes to the same place with a different key (give both the same key)")
	}

	return slices.Compact(problems)
}

func (l changeLeg) findStepProblem(at int, legs []changeLeg) string {
	step, first := l.steps[at], l.firstSelector()
	selector, selects := step.config.(RowSelector)

	switch {
	case step.Remembers || step.InboxTTL > 0:
		return "depends on earlier changes (remove it, or append the changes to a table without a key)"
	case step.Shape == ShapeSplit && step.ReadsFields:
		return "makes several rows of one, and an update doesn't delete those that are gone (keep the list in one column)"
	case step.blocksRemovals() && 0 <= first && first < at && l.mode != FilterSelect:
		return "gets no deletes for rows that stop matching the " + l.steps[first].name + " (swap the two, or declare a handler as deterministic)"
	case selects && selector.SelectsBy().Varies, l.steps[at : at+1].trace(WholePayload()).Varies:
		return "depends on the clock, chance or a service, but runs only when a row changes (if that matters, do this in a view of the target)"
	case !l.selectsRows(at), l.mode == FilterSelect:
		return ""
	case l.target.OptIn != "":
		return "sends no delete for a row that stops matching, and may skip real deletes (set " + l.target.OptIn + ")"
	}

	// Only legs with a known table take turns, and a switch decides for a branch as a whole.
	_, isContested := l.sharingBefore(at, legs)
	isShared, _ := l.sharingBefore(at+1, legs)
	if isContested || isShared && (l.Endpoint.sink.Rows == "" || step.next != nil && step.next != l.Endpoint) {
		return "can't safely delete a row that stops matching, because another output writes to the same place (use one output for it)"
	}

	return ""
}

// warnOfChanges warns of the problems of all legs.
func (d *decoder) warnOfChanges(spec *Spec, source SourceCapabilities, output *entry) {
	if spec.Input.Type == OutboxType {
		return // the intake has warned
	}

	legs := spec.changeLegs()
	for _, leg := range legs {
		if !leg.getsChanges(source) {
			continue
		}

		d.refuseCodeBeforeChanges(leg, output)
		if leg.hasVersion() {
			d.warnAt(output, fmt.Sprintf("route %s: %s can't apply a delete or a truncate: these have no version to compare (remove version, unless rows are never deleted)", d.route, leg.label()))
		}

		for _, problem := range leg.findProblems(source, legs) {
			d.warnAt(output, fmt.Sprintf("route %s: %s may differ from a fresh copy: %s", d.route, leg.label(), problem))
		}
	}
}

const movedKeyCondition = "primary keys never change, or the topic has one partition (otherwise old rows may stay: set split_key_change: true on the input that captures the table)"

// SendsMovedKeys reports whether an output is a broker that gets a changed key as one message. Its consumers may
// get that message before the last change of the old key.
func (s *Spec) SendsMovedKeys(output OutputLeg) bool {
	isIntake := output.Endpoint.sendsTo != nil // the intake of an outbox stands for all outputs
	return slices.ContainsFunc(s.changeLegs(), func(leg changeLeg) bool {
		return (isIntake || leg.Endpoint == output.Endpoint) && leg.source.MovesKeys && leg.target == nil && leg.Endpoint.sink.Faithful
	})
}

// checkChanges explains the same problems, and names those that only the source's server can rule out.
func (j *legJudge) checkChanges(legs []changeLeg) {
	if j.spec.SendsMovedKeys(j.output) {
		j.addCondition(movedKeyCondition)
	}

	source := j.source
	if outbox, ok := j.spec.Input.Config.(*Outbox); ok && outbox.Intake != nil {
		source = outbox.Intake.inputCapabilities
	}

	at := slices.IndexFunc(legs, func(leg changeLeg) bool { return leg.Endpoint == j.output.Endpoint })
	if at < 0 || !legs[at].getsChanges(source) {
		return
	}

	leg := legs[at]
	for _, problem := range leg.findProblems(source, legs) {
		j.addReason("Do the changes give the rows of a fresh copy?", "not always", problem)
	}

	if source.Faithful && (leg.target.Operation == "postgres.operation" || leg.target.Operation == "mysql.operation") {
		j.addCondition(movedKeyCondition)
	}

	if removals := leg.describeRemovals(legs); removals != "" {
		j.addReason("Does a condition delete rows?", "yes", cmp.Or(leg.announceRemovals(legs), removals+" (filter_mode: mirror)"))
	} else if leg.mode == FilterSelect {
		j.addReason("Does a condition delete rows?", "no", "rows that stop matching stay (filter_mode: select)")
	}

	if first := leg.firstRemover(); first >= 0 {
		j.addCondition("no two rows of the input have the same key in the output, even if the " + leg.steps[first].name + " passes only one (otherwise one may delete the other)")
		j.addCondition("no other route writes the same rows, since routes don't wait for each other")
	}

	if leg.target.TruncateHint != "" && source.DeleteKey == "" {
		j.addCondition("no source table is truncated (" + leg.target.TruncateHint + ")")
	}

	if source.Versioned && !source.PartialRows {
		return
	}

	const otherwise = ", or the source sends whole rows (in PostgreSQL: REPLICA IDENTITY FULL)"
	if len(leg.target.Key) > 0 && !source.Versioned && !leg.isDecoded {
		j.addCondition("the output's key is made of the source's key, or never changes: metadata has no other old values")
	} else if len(leg.target.Key) > 0 {
		j.addCondition("the output's key is made of the source's key" + otherwise)
	}

	if need := leg.findLargeValueNeed(""); need != "" {
		j.addCondition("the rows have no large values" + otherwise + ": " + need)
	}
}
