package fault

import (
	"errors"
	"strings"
)

// Reword returns an error with another text. It keeps the class and the causes of err, which may be nil.
// Hints stay as they are, because users run the statements in them.
func Reword(err error, rewrite func(text string) string) error {
	if err == nil || rewrite(err.Error()) == err.Error() {
		return err
	}

	return &rewordedError{err, rewrite}
}

// RewordPart rewrites a text that was taken from a cause of err, in the same way as err.
func RewordPart(err error, text string) string {
	if reworded, ok := errors.AsType[*rewordedError](err); ok {
		return reworded.rewrite(RewordPart(reworded.cause, text))
	}

	return text
}

type rewordedError struct {
	cause   error
	rewrite func(string) string
}

func (e *rewordedError) Unwrap() error { return e.cause }

func (e *rewordedError) Error() string {
	var text strings.Builder
	rest := e.cause.Error()
	for _, hint := range listHints(e.cause) {
		if before, after, ok := strings.Cut(rest, hint); ok {
			text.WriteString(e.rewrite(before) + hint)
			rest = after
		}
	}

	return text.String() + e.rewrite(rest)
}

// listHints returns the hints of err and its causes, in the order in which its text has them.
func listHints(err error) (hints []string) {
	switch err := err.(type) { //nolint:errorlint // this function walks the causes itself
	case *Error:
		if hints = listHints(err.Err); err.Hint != "" {
			hints = append(hints, err.Hint)
		}
	case interface{ Unwrap() error }:
		return listHints(err.Unwrap())
	case interface{ Unwrap() []error }:
		for _, cause := range err.Unwrap() {
			hints = append(hints, listHints(cause)...)
		}
	}

	return hints
}
