package route

import (
	"fmt"
	"slices"
	"time"
)

// UsesInbox reports whether the transactions of an output store an id for each message. They do
// if the input delivers messages again after a crash, or if deduplication asks for it.
func UsesInbox(spec *Spec, leg OutputLeg, types Types) bool {
	input, ok := types.Endpoint(spec.Input.Type)
	output, known := types.Endpoint(leg.Endpoint.Type)
	if !ok || !known || input.Source == nil || output.Sink == nil {
		return false
	}

	j := newLegJudge(spec, leg, input, output, types)
	return len(j.inboxKeyStages()) > 0 && j.inboxObstacle() == "" || j.recognizesRedelivery()
}

// InboxTTL returns how long the outputs of a route keep an id. 0 means forever.
func InboxTTL(spec *Spec, types Types) (ttl time.Duration) {
	for _, m := range spec.Input.Middlewares {
		if t, ok := types.Middleware(m.Type); ok {
			ttl = max(ttl, t.Capabilities(m.Config).InboxTTL)
		}
	}

	return ttl
}

// inboxKeyStages returns the middlewares whose keys the output has to store.
func (j *legJudge) inboxKeyStages() []stage {
	return slices.DeleteFunc(slices.Clone(j.stages), func(s stage) bool { return s.InboxTTL == 0 })
}

// inboxObstacle names what keeps the leg from using an inbox, or returns "". Each message must
// become a single row.
func (j *legJudge) inboxObstacle() string {
	switch {
	case !j.sink.Inbox || !j.inSink():
		return "this " + j.output.Endpoint.Type + " output, which has no transaction for the keys"
	case j.sink.Load:
		return "load_mode"
	case j.output.HasRequest():
		return "request"
	case len(j.inboxKeyStages()) > 1:
		return "another deduplication with this store"
	}

	isKeyed := false
	for _, s := range j.stages {
		// A duplicate may have more parts than the first message with its key. Those would be written.
		if s.losesIDs() || isKeyed && s.Shape == ShapeSplit {
			return s.name
		}

		isKeyed = isKeyed || s.InboxTTL > 0
	}

	return ""
}

// recognizesRedelivery reports whether the inbox knows a message that is delivered again.
func (j *legJudge) recognizesRedelivery() bool {
	if j.source.Resume != ResumeByRedelivery || j.inboxObstacle() != "" {
		return false
	}

	stages := j.inboxKeyStages() // their keys replace all other ids
	if len(stages) == 0 {
		stages = j.stages
	}

	return j.source.StableIdentity || slices.ContainsFunc(stages, func(s stage) bool { return s.SetsID })
}

// checkInboxKeys refuses an output that would ignore the keys of deduplication.
func (j *legJudge) checkInboxKeys() {
	keyed := j.inboxKeyStages()
	if len(keyed) == 0 {
		return
	}

	if obstacle := j.inboxObstacle(); obstacle != "" {
		j.conflicts = append(j.conflicts, fmt.Sprintf("deduplication with store: output cannot be used with %s (choose another store, such as postgres://…)", obstacle))
		return
	}

	j.window = keyed[0].InboxTTL.String()
	j.addReason("Does the output skip a message whose key it has seen?", "yes", "the keys of deduplication are part of its transactions")
}
