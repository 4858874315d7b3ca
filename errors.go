package mqb

import (
	"errors"

	"github.com/mqbridge/mqb/connectors"
)

// Retry marks an error that may pass, such as a lost connection. mqb tries the same message again,
// and never drops it. Unmarked errors mean the same, except in the effect of [Once].
func Retry(err error) error { return mark(connectors.ClassConnection, err) }

// BadRecord marks an error that is the message's fault, such as a missing field. The route's on_error
// decides: it stops at the record, drops it, or sends it to the dlq.
func BadRecord(err error) error { return mark(connectors.ClassData, err) }

// Stop marks an error that a person must fix, such as a wrong password. The partition stops,
// mqbctl leases shows the error, and mqb tries again each minute.
func Stop(err error) error { return mark(connectors.ClassPermanent, err) }

func mark(class connectors.Class, err error) error {
	if err == nil {
		return nil
	}

	return markedError{&connectors.Error{Class: class, Err: err}}
}

// markedError has a class from the plugin itself. Errors of Dial have a class too, but it doesn't say
// whether an effect happened.
type markedError struct{ error }

func (e markedError) Unwrap() error { return e.error }

func isBadRecord(err error) bool { return connectors.Classify(err) == connectors.ClassData }

// isMarked reports whether a plugin has said what its error means.
func isMarked(err error) bool {
	_, ok := errors.AsType[markedError](err)
	return ok
}

// isTemporary reports whether another attempt in the same run may succeed.
func isTemporary(err error) bool {
	class := connectors.Classify(err)
	return class == connectors.ClassConnection || class == connectors.ClassRetryable
}
