package assembly

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/route"
)

// markSharedDLQs finds the branches below a fanout that share a dlq. Several of them may refuse one
// record, and a table would keep only the first letter with an id.
func (rt *Runtime) markSharedDLQs(fanout *Branch) {
	if fanout.choose != nil {
		return
	}

	for _, way := range fanout.To {
		var others []DeadLetterSink
		for _, other := range fanout.To {
			if other != way {
				other.walk(func(b *Branch) { others = append(others, rt.deadLettersOf(b)) })
			}
		}

		way.walk(func(b *Branch) {
			b.sharesDLQ = b.sharesDLQ || slices.ContainsFunc(others, rt.deadLettersOf(b).mayEqual)
		})
	}
}

// letterSuffix returns the end of the ids of the branch's letters. A letter that is written again must have
// the same id, even if the route was changed meanwhile. So it names the record of the last leg, which is
// the default of a switch: a leg keeps its record when it is renamed or tuned.
func (b *Branch) letterSuffix(opened []*OpenLeg) string {
	if !b.sharesDLQ {
		return ""
	}

	legs, name := b.Legs(), ""
	for _, leg := range opened {
		if leg.Leg == legs[len(legs)-1] {
			name = leg.Claim.Leg
		}
	}

	digest := sha256.Sum256([]byte(name)) // the name may be too long for the column of ids
	return fmt.Sprintf("@%x", digest[:4])
}

func (rt *Runtime) deadLettersOf(b *Branch) DeadLetterSink {
	switch {
	case b.leg != nil:
		return b.leg.deadLetters
	case b.deadLetters.Sink != nil:
		return b.deadLetters
	}

	return rt.DeadLetters
}

// mayEqual is false only if two dlqs are known to be different places.
func (d DeadLetterSink) mayEqual(other DeadLetterSink) bool {
	if d.Sink == nil || other.Sink == nil || d.endpoint.Type != other.endpoint.Type {
		return false
	}

	return d.place() == "" || other.place() == "" || d.place() == other.place()
}

// place returns the name of the dlq, or "".
func (d DeadLetterSink) place() string {
	if store, ok := d.Sink.(letter.Store); ok {
		if name, err := store.LetterPlace(); err == nil {
			return name
		}
	}

	return ""
}

// isReplayable is false if a middleware of the dlq changes letters. It may hide their content, and the
// metadata for a replay has keys and old values.
func (d DeadLetterSink) isReplayable() bool {
	_, isStore := d.Sink.(letter.Store)

	return isStore && !slices.ContainsFunc(d.endpoint.Middlewares, func(m route.Middleware) bool { return m.Capabilities().Edits })
}
