package db

import (
	"errors"
	"fmt"
	"strings"

	"github.com/mqbridge/mqb/internal/rows/colconv"
)

// A remedy that advises a change in the source ends with fixSourceRemedy. See TableToChange.
const (
	fixSourceRemedy = "change the value in the source"
	unfitRemedy     = "give the target's column a type that holds the value, leave the column out, or " + fixSourceRemedy
	inexactRemedy   = "widen the target's column, or allow rounding with --on-inexact round; in a route, on_inexact: round"
)

// valueError is an ErrValue that knows its remedy.
type valueError struct {
	from         *Table
	text, remedy string
}

func (e *valueError) Error() string { return e.text }
func (*valueError) Unwrap() error   { return ErrValue }

// RefuseValue returns an ErrValue. The reason continues a sentence that begins with the column.
func RefuseValue(from *Table, column int, reason, remedy string) error {
	return &valueError{from, fmt.Sprintf("%v: column %s of %s %s", ErrValue, from.Columns[column].Name, from.Name, reason), remedy}
}

// WrapUnfit turns an error of package colconv into an ErrValue, without the remedies that only routes have. It returns nil for nil.
func WrapUnfit(from *Table, column int, err error) error {
	if err == nil {
		return nil
	}

	reason, remedy := err.Error(), unfitRemedy
	if refusal, ok := errors.AsType[*colconv.RefusalError](err); ok {
		if reason = strings.Replace(reason, refusal.Error(), refusal.Reason, 1); refusal.IsInexact {
			remedy = inexactRemedy
		}
	}

	return RefuseValue(from, column, reason, remedy)
}

// ValueRemedy returns the hint for an ErrValue. It quotes no value.
func ValueRemedy(err error) string {
	if refusal, ok := errors.AsType[*valueError](err); ok {
		return refusal.remedy
	}

	return unfitRemedy
}

// TableToChange returns the table of an ErrValue whose remedy changes the source, or nil. Such a change doesn't remove
// the value from the log.
func TableToChange(err error) *Table {
	if refusal, ok := errors.AsType[*valueError](err); ok && strings.HasSuffix(refusal.remedy, fixSourceRemedy) {
		return refusal.from
	}

	return nil
}
