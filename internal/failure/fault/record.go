package fault

import (
	"errors"
	"strconv"
)

// RecordState says why a run refuses its checkpoint record.
type RecordState int

// The states.
const (
	RecordIsOlder RecordState = iota
	// RecordIsEmpty is a record that is missing, or went back to before its first position.
	RecordIsEmpty
	// LegIsOlder is the record of one of several outputs that went back.
	LegIsOlder
	RecordOfOtherCluster
	RecordInOtherStore
	// PromiseIsStranded is a promised part that the current version of the route can't write.
	PromiseIsStranded
)

// RecordError marks an error with the state of the record. The run adds the advice, since that depends on the route.
type RecordError struct {
	Err   error
	State RecordState
	// Position is the number of the older position, or "".
	Position string
}

// OlderLeg returns the error of a leg that went back to a position, which has a number if isNumbered.
func OlderLeg(err error, number int64, isNumbered bool) error {
	if !isNumbered {
		return &RecordError{Err: err, State: LegIsOlder}
	}

	return &RecordError{Err: err, State: LegIsOlder, Position: strconv.FormatInt(number, 10)}
}

// StrandedPromise returns the permanent error of a promised part that can't be written.
func StrandedPromise(err error) error {
	return Permanent(&RecordError{Err: err, State: PromiseIsStranded}, "")
}

func (e *RecordError) Error() string { return e.Err.Error() }
func (e *RecordError) Unwrap() error { return e.Err }

// HasHint reports whether an error says what to do.
func HasHint(err error) bool {
	classed, ok := errors.AsType[*Error](err)
	return ok && (classed.Hint != "" || HasHint(classed.Err))
}
