package pipeline

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// verdictSet holds decisions to send messages to a dlq. Its zero value is empty.
type verdictSet struct {
	// messages has true for a message once its letter is written.
	messages map[checkpoint.Verdict]bool
	// reason is the error of the first message.
	reason string
}

// verdictOn names message i. The messages of a split record share its ordinal, and differ in their part.
func verdictOn(batch *message.Batch, i int) checkpoint.Verdict {
	verdict := checkpoint.Verdict{Ordinal: batch.Msg(i).Ordinal}
	if text, isPart := batch.Meta(i, route.PartKey); isPart {
		number, _ := strconv.ParseUint(string(text), 10, 63)
		verdict.Part = number + 1
	}

	return verdict
}

// load adds stored verdicts, which may be nil.
func (s *verdictSet) load(stored *checkpoint.Verdicts) error {
	verdicts, err := stored.Messages()
	for _, verdict := range verdicts {
		s.put(verdict, stored.Reason)
	}

	return err
}

func (s *verdictSet) put(verdict checkpoint.Verdict, reason string) {
	if len(s.messages) == 0 {
		s.messages, s.reason = map[checkpoint.Verdict]bool{}, reason
	}

	s.messages[verdict] = false
}

func (s *verdictSet) has(verdict checkpoint.Verdict) bool {
	_, ok := s.messages[verdict]
	return ok
}

// add adds the letters that need a verdict, or all of them. It reports whether one was new.
func (s *verdictSet) add(letters []deadLetter, all bool) (hasNew bool) {
	for _, letter := range letters {
		if (all || letter.needsVerdict) && !s.has(letter.Verdict) {
			s.put(letter.Verdict, letter.cause)
			hasNew = true
		}
	}

	return hasNew
}

// without removes the letters of the set's messages, and those that are kept already, in place.
func (s *verdictSet) without(letters []deadLetter) []deadLetter {
	return slices.DeleteFunc(letters, func(letter deadLetter) bool { return letter.isKept || s.has(letter.Verdict) })
}

// dropThrough removes the verdicts on records up to ordinal.
func (s *verdictSet) dropThrough(ordinal int64) {
	maps.DeleteFunc(s.messages, func(verdict checkpoint.Verdict, _ bool) bool { return verdict.Ordinal <= ordinal })
}

// encode returns the set as a record stores it, nil if it is empty.
func (s *verdictSet) encode() *checkpoint.Verdicts {
	if len(s.messages) == 0 {
		return nil
	}

	return checkpoint.EncodeVerdicts(slices.Collect(maps.Keys(s.messages)), s.reason)
}

// apply makes dead letters of the messages that an earlier run refused, even if they would be accepted
// now. It removes their verdicts from the set.
func (s *verdictSet) apply(r *refuser, batch *message.Batch, letters *[]deadLetter) error {
	if len(s.messages) == 0 {
		return nil
	}

	var rows []connectors.RowError
	for i := range batch.Len() {
		if verdict := verdictOn(batch, i); s.has(verdict) {
			delete(s.messages, verdict)
			rows = append(rows, connectors.RowError{Index: i, Err: verdictError{s.reason}})
		}
	}

	if rows == nil {
		return nil
	}

	if r.DeadLetters == nil {
		return connectors.Permanent(fmt.Errorf("record %d was sent to the dlq by the previous run, but the route no longer has a dlq", batch.Msg(rows[0].Index).Ordinal),
			"restore the dlq until the route has passed this record")
	}

	return r.handleRefused(batch, rows, letters, true)
}

// verdictError is the cause in a letter that follows a verdict of an earlier run.
type verdictError struct{ reason string }

func (e verdictError) Error() string {
	return letter.EarlierRefusal + e.reason
}
