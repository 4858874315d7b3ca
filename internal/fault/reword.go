package fault

import "errors"

// Reword returns an error with another text. Its class and its causes are those of err, which may be nil.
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

func (e *rewordedError) Error() string { return e.rewrite(e.cause.Error()) }
func (e *rewordedError) Unwrap() error { return e.cause }
