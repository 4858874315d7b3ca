package tracing

import (
	"cmp"
	"slices"
	"time"

	"github.com/mqbridge/mqb/message"
)

// Outcome is what became of a record.
type Outcome string

// The outcomes.
const (
	Done         Outcome = "done"
	DeadLettered Outcome = "dead_lettered"
	Dropped      Outcome = "dropped"
	// Failed means that the write failed, or that the route stopped at the record or refused it to its caller.
	Failed Outcome = "failed"
	// Returned means that the run ended first, so the record goes back to its source.
	Returned Outcome = "returned"
)

// Endpoint describes an input or an output in its spans.
type Endpoint struct {
	System, Destination string
	// Output is the name of an output, and "" for the input.
	Output string
	// Propagates means that messages to the output get a new traceparent.
	Propagates bool
}

// Origin describes a run in its spans.
type Origin struct {
	Route, Partition string
	Epoch            uint64
}

// Span is the way of a record through a route (a consumer span), or into one output (a producer span).
type Span struct {
	*Origin
	Endpoint   *Endpoint
	Parent     Context
	ID         [8]byte
	State      string
	Start, End time.Time
	Ordinal    int64
	// Messages is the number of messages that the record has become.
	Messages       int
	FailedAttempts int
	Outcome        Outcome
	// ErrorClass is "" unless the span failed. Spans have no error texts, since those may quote a payload.
	ErrorClass string
	// RefusedBy names the step that made a dead letter.
	RefusedBy string

	// from and until are the positions around the record's batch.
	from, until string
	hasChildren bool
}

// isBefore reports whether a position has passed the record.
func (s *Span) isBefore(position message.Position) bool {
	number, isNumbered := position.Number()
	return position.Sort >= s.until || isNumbered && position.Sort > s.from && s.Ordinal < number
}

// spanList has the open spans of an endpoint, by rising ordinal.
type spanList []*Span

func (l spanList) search(ordinal int64) (int, bool) {
	return slices.BinarySearchFunc(l, ordinal, func(s *Span, ordinal int64) int { return cmp.Compare(s.Ordinal, ordinal) })
}

// find returns nil if the record has no span.
func (l spanList) find(ordinal int64) *Span {
	if at, ok := l.search(ordinal); ok {
		return l[at]
	}

	return nil
}

// before returns the first spans, whose records a position has passed.
func (l spanList) before(position message.Position) spanList {
	if at := slices.IndexFunc(l, func(s *Span) bool { return !s.isBefore(position) }); at >= 0 {
		return l[:at]
	}

	return l
}
