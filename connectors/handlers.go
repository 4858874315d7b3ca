package connectors

import "github.com/mqbridge/mqb/message"

// Answerer is a Settler that answers the callers of a route, such as HTTP clients.
type Answerer interface {
	Settler
	// Replies returns the answers to the last Process, or nil. Each has the Ordinal of its record.
	// They are sent when the record is durable.
	Replies() *message.Batch
}

// HaltError is the error of a Settler that has processed a batch up to a message. It has removed
// that message and the later ones with Batch.CutBefore. The others are written, then the run ends
// with Err.
type HaltError struct {
	Err error
	// Returned is the result of CutBefore.
	Returned int
	// LastOrdinal is that of the last message that CutBefore kept, or -1.
	LastOrdinal int64
	// Refused has the bad messages that remain in the batch, by rising Index.
	Refused []RowError
}

func (e *HaltError) Error() string { return e.Err.Error() }

func (e *HaltError) Unwrap() error { return e.Err }

// HasCallers reports whether the records of the route come from senders that wait for an answer.
func (s Site) HasCallers() bool {
	return s.registry != nil && s.registry.DeclaredInput(s.Spec).Source.Callers
}
