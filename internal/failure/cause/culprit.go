package cause

import "errors"

// Culprit is what has made a record bad, if that may not be the record. It only changes the advice.
type Culprit int

const (
	// Record stands for all errors without a mark.
	Record Culprit = iota
	// RowOrder is a foreign key, which may accept the same row later.
	RowOrder
	// Setup is the output or the route, such as a missing column. The error says what to change.
	Setup
)

type blamedError struct {
	error
	culprit Culprit
}

func (e *blamedError) Unwrap() error { return e.error }

// Blame marks the error of a bad record, and keeps its text.
func Blame(culprit Culprit, err error) error { return &blamedError{err, culprit} }

// CulpritOf returns the mark of Blame.
func CulpritOf(err error) Culprit {
	if blamed, ok := errors.AsType[*blamedError](err); ok {
		return blamed.culprit
	}

	return Record
}
