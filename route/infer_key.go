package route

import (
	"cmp"
	"fmt"
	"slices"
)

// KeyObstacle says why a key may differ when the leg gets a record again. It returns "" if the key comes
// from the record.
func (l OutputLeg) KeyObstacle(spec *Spec, types Types, parts []KeyPart) string {
	input, ok := types.Endpoint(spec.Input.Type)
	output, known := types.Endpoint(l.Endpoint.Type)
	if !ok || !known || input.Source == nil || output.Sink == nil {
		return "an endpoint of the route is not known"
	}

	return newLegJudge(spec, l, input, output, types).traceKey(parts)
}

// traceKey follows a key from the output back to the input. It returns the first obstacle, or "".
func (j *legJudge) traceKey(parts []KeyPart) string {
	if j.output.HasRequest() {
		return "a repeated request may get an answer with another key"
	}

	for _, s := range slices.Backward(j.stages) {
		var before []KeyPart
		for _, part := range parts {
			from, ok := s.traceKey(part)
			if !ok {
				return s.name + " may give a record another key the second time"
			}

			for _, origin := range from {
				if !slices.Contains(before, origin) {
					before = append(before, origin)
				}
			}
		}

		parts = before
	}

	for _, part := range parts {
		if obstacle := j.inputObstacle(part); obstacle != "" {
			return obstacle
		}
	}

	return ""
}

func (s stage) traceKey(part KeyPart) (from []KeyPart, ok bool) {
	if tracer, ok := s.middleware.Config.(KeyTracer); ok {
		return tracer.TraceKey(part)
	}

	switch {
	case !s.Edits:
		return []KeyPart{part}, true
	case s.Varies || s.Remembers:
		return nil, false
	case s.SetsID && part == KeyPart{"metadata", IDKey}, s.SetsID && part.Namespace == "message":
		return []KeyPart{WholePayload()}, true
	}

	return []KeyPart{part, WholePayload()}, true
}

// inputObstacle says why the input may give a record another value for a part of its key.
func (j *legJudge) inputObstacle(part KeyPart) string {
	input := j.spec.Input.Type
	switch {
	case j.source.Random:
		return input + " generates other values when a record is read again"
	case j.source.StableIdentity, part.Namespace == "payload":
		return ""
	case part.Namespace == "message", part.Name == IDKey:
		return input + " may return the same record with another id"
	case j.source.Versioned && part.Name != VersionKey:
		return ""
	}

	return fmt.Sprintf("%s may return the same record with another %s", input, part.Name)
}

// keyVerdict says what the key of an output is worth in a leg.
type keyVerdict struct {
	*RecordKey
	// obstacle is "" if the key absorbs repeats. Otherwise raise says what to do about it.
	obstacle, raise string
	isExplained     bool
}

// judgeKey returns nil if the output takes no key from its messages.
func (j *legJudge) judgeKey() *keyVerdict {
	config, ok := j.output.Endpoint.Config.(KeyedOutput)
	if !ok {
		return nil
	}

	key := config.RecordKey()
	switch {
	case key == nil:
		return nil
	case key.Needs != "" && j.spec.RequiredDelivery.Compare(EffectivelyOnce) < 0:
		return &keyVerdict{
			RecordKey: key, obstacle: "only with " + key.Needs + ", which isn't known before the route starts",
			raise: key.Needs + ", and required_delivery: effectively-once, which checks that at each start",
		}
	case key.Obstacle != "":
		return &keyVerdict{RecordKey: key, obstacle: key.Obstacle}
	}

	return &keyVerdict{RecordKey: key, obstacle: j.traceKey(key.Parts), raise: "a key from a field of the record, which no step varies"}
}

// absorbsRepeats reports whether the output recognizes each repeat by a key from the record.
func (j *legJudge) absorbsRepeats() bool { return j.key != nil && j.key.obstacle == "" }

// limitByRepeats limits the guarantee of a leg that may write a record again. raise would avoid the repeats.
func (j *legJudge) limitByRepeats(raise string) {
	if j.absorbsRepeats() {
		j.limitGuarantee(EffectivelyOnce, raise)
	} else {
		j.limitGuarantee(AtLeastOnce, raise)
	}

	j.explainKey()
}

// explainKey adds the reason and the conditions of the key, once.
func (j *legJudge) explainKey() {
	key := j.key
	if key == nil || key.isExplained {
		return
	}

	const question = "Does the output remove duplicates of repeated writes?"
	key.isExplained = true
	if key.obstacle != "" {
		j.addReason(question, "no", key.obstacle)
		j.limitGuarantee(AtLeastOnce, key.raise)
		return
	}

	j.addReason(question, "yes", key.Why)
	if key.Condition != "" {
		j.addCondition(key.Condition)
	}

	replaces := key.Replaces || j.source.Versioned && j.sink.Updates && j.sink.Repeat == RepeatByKey
	if replaces && key.Version == "" && (!key.ComparesVersions || !j.source.Versioned) {
		j.addCondition("no repeat arrives after a newer record with its key, unless the output compares versions (otherwise the repeat replaces the newer record)")
	}

	if j.source.Versioned && j.source.CountsRows {
		j.addCondition("no row is deleted or gets another key while the first copy is interrupted (otherwise the output may keep the old row)")
	}
}

// checkWriteOrder names what keeps the newest result of a stage such as aggregate in an output that replaces by key.
// Partitions commit independently, so an older result of one may be written after a newer result of another.
func (j *legJudge) checkWriteOrder() {
	if j.key == nil || !j.key.Replaces {
		return
	}

	if j.key.Version != "" {
		j.addCondition("a newer record has a higher value in " + j.key.Version + " than older ones with its key")
		return
	}

	for _, s := range j.stages {
		if keeper, ok := s.middleware.Config.(StateKeeper); ok && s.Edits && len(keeper.States()) > 0 {
			j.addCondition("each key of " + s.name + " comes from one partition, unless the output has a version (otherwise an older result may replace a newer one)")
		}
	}
}

// checkKey judges an output that has nothing but keys against repeats.
func (j *legJudge) checkKey() {
	const question = "Does the output remove duplicates of repeated writes?"
	switch {
	case j.key != nil:
		j.explainKey()
	case !j.source.StableIdentity:
		j.addReason(question, "no", fmt.Sprintf("it does by key, but %s may return the same record with another id", j.spec.Input.Type))
		j.limitGuarantee(AtLeastOnce, "an input whose records keep their identity")
		return
	default:
		j.addReason(question, "yes", j.sink.Why)
	}

	j.window = j.sink.Window
	j.limitGuarantee(EffectivelyOnce, cmp.Or(j.sink.Raise, "an output that is transactional or writes parts"))
}

// checkPosition checks whether reading resumes where it stopped.
func (j *legJudge) checkPosition() {
	if j.source.Condition != "" && j.source.Resume != ResumeNever {
		j.conditions = append(j.conditions, j.source.Condition)
	}

	const question = "Does reading resume at a stored position?"
	switch j.source.Resume {
	case ResumeAtPosition:
		j.addReason(question, "yes", "")
		if j.source.Rereads != "" {
			j.addReason("Is each record read only once?", "not always", j.source.Rereads)
			j.limitByRepeats("an input that can resume after each record")
		}
	case ResumeByRedelivery:
		j.addReason(question, "no", j.source.Why)
		j.checkRedelivery()
	default:
		j.addReason(question, "no", j.source.Why)
		j.limitGuarantee(AtMostOnce, raiseByPositions)
	}
}

// checkRedelivery judges an input that delivers unsettled records again.
func (j *legJudge) checkRedelivery() {
	switch {
	case j.recognizesRedelivery():
		j.addReason("Does the output recognize a message that is delivered again?", "yes", "its transactions store the ids of messages in the table __mqb_inbox")
		j.conditions = append(j.conditions, "an id stays in __mqb_inbox for longer than its message can be delivered again",
			"the route is not created again, for example in a new data directory: a new route has an empty inbox")
	case len(j.inboxKeyStages()) > 0:
		j.limitByRepeats("a key of deduplication that each message has, such as ${payload:order_id}")
	case j.sink.Inbox && !j.source.StableIdentity:
		j.limitByRepeats("the step id on the input, with an id that each message has")
	case j.key != nil && j.sink.Repeat != RepeatByTransaction:
		// Only the key counts, see checkKey.
	case !j.source.StableIdentity || j.sink.Repeat != RepeatByKey:
		j.limitByRepeats(raiseByPositions)
	}
}
