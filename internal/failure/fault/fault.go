// Package fault gives errors the class that decides how they are handled. The packages connectors, checkpoint and
// lease export these names, and explain them.
package fault

import (
	"context"
	"errors"

	"github.com/mqbridge/mqb/internal/lib/stateformat"
	"github.com/mqbridge/mqb/internal/security/access"
)

// The errors that have a class of their own.
var (
	ErrGap        = errors.New("gap in the source")
	ErrSuspect    = errors.New("writer may have been taken over")
	ErrGateClosed = errors.New("lease: cannot be proven alive")
	ErrFenced     = errors.New("checkpoint: fenced")
	ErrRegressed  = errors.New("checkpoint: record went back")
	ErrForeign    = errors.New("checkpoint: record belongs to another")
	ErrMoved      = errors.New("checkpoint: record was moved to another store")
	ErrTooLarge   = errors.New("checkpoint: record too large")
	ErrUnsafe     = errors.New("checkpoint: unsafe store")
)

// Class says how to handle a run that ended with an error.
type Class string

// The classes.
const (
	ClassConnection Class = "connection"
	ClassRetryable  Class = "retryable"
	ClassData       Class = "data"
	ClassPermanent  Class = "permanent"
	ClassGap        Class = "gap"
	ClassRegressed  Class = "regressed"
	ClassForeign    Class = "foreign"
	ClassFenced     Class = "fenced"
	ClassSuspect    Class = "suspect"
	ClassSuspended  Class = "suspended"
	ClassStopped    Class = "stopped"
	ClassBug        Class = "bug"
)

// Error gives an error its class and a hint for the person who reads it.
type Error struct {
	Class Class
	Err   error
	// Hint says what to do. It is "" if the error already does.
	Hint string
}

func (e *Error) Error() string {
	if e.Hint == "" {
		return e.Err.Error()
	}

	return e.Err.Error() + " (" + e.Hint + ")"
}

func (e *Error) Unwrap() error { return e.Err }

// Permanent marks an error that a retry can't fix. hint says what to do, or is "".
func Permanent(err error, hint string) error {
	return &Error{Class: ClassPermanent, Err: err, Hint: hint}
}

// WithHint adds advice to an error, and keeps its class.
func WithHint(err error, hint string) error {
	return &Error{Class: Classify(err), Err: err, Hint: hint}
}

// Connection marks an error of the connection to a system.
func Connection(err error) error { return &Error{Class: ClassConnection, Err: err} }

// ErrPanic matches the errors that internal/failure/panics makes of panics.
var ErrPanic = errors.New("panic")

// Classify decides how to handle an error; no other code does. An *Error has its own class.
// Unknown errors are retried, since a permanent stop would need an operator to step in.
func Classify(err error) Class {
	var e *Error
	var rows *RowsError
	switch {
	case err == nil:
		return ClassStopped
	case errors.Is(err, ErrFenced):
		return ClassFenced
	case errors.Is(err, ErrGateClosed):
		return ClassSuspended
	case errors.Is(err, ErrSuspect):
		return ClassSuspect
	case errors.Is(err, ErrPanic):
		return ClassBug
	case errors.Is(err, ErrGap):
		return ClassGap
	case errors.Is(err, ErrRegressed):
		return ClassRegressed
	case errors.Is(err, ErrForeign), errors.As(err, new(*stateformat.TooNewError)):
		return ClassForeign
	case errors.Is(err, ErrTooLarge), errors.Is(err, ErrMoved), errors.Is(err, ErrUnsafe), access.IsDenied(err):
		return ClassPermanent
	case errors.As(err, &e):
		return e.Class
	case errors.As(err, &rows):
		return ClassData
	case errors.Is(err, context.Canceled):
		return ClassStopped
	}

	return ClassRetryable
}
