package colconv

import "fmt"

// RefusalError is a value that a column doesn't take.
type RefusalError struct {
	Reason string
	// Remedy is for a route. A sync has others.
	Remedy string
	// IsInexact means that rounding would let the value pass.
	IsInexact bool
}

func (e *RefusalError) Error() string { return e.Reason + " (" + e.Remedy + ")" }

// refuse returns the error for a value. The format continues "has the value 5, ".
func (v Value) refuse(remedy, format string, args ...any) *RefusalError {
	return &RefusalError{Reason: "has the value " + v.shown() + ", " + fmt.Sprintf(format, args...), Remedy: remedy}
}

func (v Value) refuseInexact(remedy, format string, args ...any) *RefusalError {
	refusal := v.refuse(remedy, format, args...)
	refusal.IsInexact = true
	return refusal
}
