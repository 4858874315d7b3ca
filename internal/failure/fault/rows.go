package fault

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/text/wording"
)

// RowError is one refused message. If Err has class connection or retryable, the message
// itself is fine and may be written again (middleware retry). Any other error means that
// the message is bad.
type RowError struct {
	Index int
	Err   error
}

// IsRetryable reports whether the message itself is fine.
func (r RowError) IsRetryable() bool {
	classed, ok := errors.AsType[*Error](r.Err)
	return ok && (classed.Class == ClassConnection || classed.Class == ClassRetryable)
}

// RowsError lists refused messages by rising Index.
type RowsError struct{ Rows []RowError }

func (e *RowsError) Error() string {
	s := make([]string, 0, 3)
	for _, r := range e.Rows {
		if len(s) == cap(s) {
			s = append(s, "…")
			break
		}

		s = append(s, fmt.Sprintf("row %d: %v", r.Index, r.Err))
	}

	return wording.Count(len(e.Rows), "record") + " refused: " + strings.Join(s, "; ")
}

// Add adds a refused message.
func (e *RowsError) Add(index int, err error) {
	e.Rows = append(e.Rows, RowError{Index: index, Err: err})
}

// AsError returns the sorted messages, or nil if there are none. It copies e, which can thus live on
// the stack of a Write that refuses nothing.
func (e *RowsError) AsError() error {
	if len(e.Rows) == 0 {
		return nil
	}

	slices.SortFunc(e.Rows, func(a, b RowError) int { return a.Index - b.Index })
	return &RowsError{Rows: e.Rows}
}

// Result is the error of a write of n messages. If they all failed through no fault of their own, it
// returns that cause.
func (e *RowsError) Result(n int) error {
	if len(e.Rows) == 0 {
		return nil
	}

	for _, row := range e.Rows {
		if class := Classify(row.Err); class == ClassStopped || class != ClassData && len(e.Rows) == n {
			return row.Err
		}
	}

	return e
}
