package connectors

import (
	"context"
	"errors"
	"time"

	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/lease"
)

var (
	// ErrEndOfInput means that the source has reached its end. It may grow later.
	ErrEndOfInput = errors.New("end of input")
	// ErrGap means that the source lost or replaced data that was not read yet.
	ErrGap = fault.ErrGap
	// ErrGateClosed means that this node can't prove its lease, so it must not write.
	ErrGateClosed = lease.ErrGateClosed
	// ErrCovered is the error of a row that an earlier transaction has written already
	// (Claim.Inbox). It is not written again, and counts as covered.
	ErrCovered = errors.New("written before")
	// ErrSuspect means that another writer may have taken over, for example because the
	// sink ended our session. The coordinator knows the owner.
	ErrSuspect = fault.ErrSuspect
)

// Class says how to handle a run that ended with an error.
type Class = fault.Class

const (
	// ClassConnection: retry with back-off. The node keeps the partition for give_up_after.
	ClassConnection = fault.ClassConnection
	// ClassRetryable: like ClassConnection, for other temporary errors.
	ClassRetryable = fault.ClassRetryable
	// ClassData: a record can't be processed, and on_error says to stop.
	ClassData = fault.ClassData
	// ClassPermanent: the configuration is wrong. The partition waits for a new one.
	ClassPermanent = fault.ClassPermanent
	// ClassGap, ClassRegressed and ClassForeign stop the partition until a person decides.
	ClassGap       = fault.ClassGap
	ClassRegressed = fault.ClassRegressed
	ClassForeign   = fault.ClassForeign
	// ClassFenced and ClassSuspect: ask the coordinator who owns the partition.
	ClassFenced  = fault.ClassFenced
	ClassSuspect = fault.ClassSuspect
	// ClassSuspended: the gate closed. A new run starts when the lease is valid again.
	ClassSuspended = fault.ClassSuspended
	// ClassStopped: the run was asked to stop.
	ClassStopped = fault.ClassStopped
	// ClassBug: a panic. The number of restarts is limited.
	ClassBug = fault.ClassBug
)

// Error gives the error Err its Class, and a Hint that says what to do.
type Error = fault.Error

// Permanent marks an error that a retry can't fix. hint says what to do, or is "".
func Permanent(err error, hint string) error { return fault.Permanent(err, hint) }

// Connection marks an error of the connection to a system.
func Connection(err error) error { return fault.Connection(err) }

// MaxPause is the longest pause that a service can ask for.
const MaxPause = fault.MaxPause

// Unavailable marks trouble of a service, such as a full disk or a blocked index. The messages are healthy,
// so they wait and never become dead letters. The next attempt comes after pause at the earliest.
func Unavailable(err error, pause time.Duration) error { return fault.Unavailable(err, pause) }

// PauseOf returns the pause that was given to Unavailable, or 0.
func PauseOf(err error) time.Duration { return fault.PauseOf(err) }

// RetryAfter reads the HTTP header Retry-After: seconds or a date. It returns 0 for anything else.
func RetryAfter(header string) time.Duration { return fault.RetryAfter(header) }

// Remedy says what an error means for the route, and what to do about it.
type Remedy struct {
	Cause error // for errors.Is
	Class Class
	Hint  string
}

// Explain gives an error the class and the hint of the first matching remedy. Errors without a remedy
// count as a lost connection.
func Explain(err error, remedies []Remedy) error {
	if errors.Is(err, context.Canceled) || errors.Is(err, ErrGap) {
		return err
	}

	for _, remedy := range remedies {
		if errors.Is(err, remedy.Cause) {
			return &Error{Class: remedy.Class, Err: err, Hint: remedy.Hint}
		}
	}

	return Connection(err)
}

// RowError has the Index of one refused message. If its Err has class connection or retryable, the message
// itself is fine and may be written again (middleware retry). Any other error means that
// the message is bad.
type RowError = fault.RowError

// RowsError lists refused messages in Rows, by rising Index. A writer collects them with Add(index, err),
// and returns AsError(), which is nil if there are none.
type RowsError = fault.RowsError

// Classify decides how to handle an error; no other code does. An *Error has its own class.
// Unknown errors are retried, since a permanent stop would need an operator to step in.
func Classify(err error) Class { return fault.Classify(err) }
