// Package cause says why a route fails, in a form that programs can read: the kind of trouble, the part of the
// route that has it, and the names involved. It is for display only. fault.Classify decides what a run does.
//
// Connectors mark an error with its kind, by type or code. The API turns that into a sentence and a next step,
// for mqbctl and the console.
package cause

import (
	"cmp"
	"fmt"
	"strings"
	"time"
)

// Kind is a kind of trouble. Statuses store it, so readers must expect kinds of newer releases.
type Kind string

// Kinds that the type or the code of an error proves.
const (
	Password    Kind = "password"
	Login       Kind = "login" // refused, but perhaps not for the password
	Permission  Kind = "permission"
	Certificate Kind = "certificate"
	Missing     Kind = "missing"
	Locked      Kind = "locked"
	Unreachable Kind = "unreachable"
	Full        Kind = "full"
	ReadOnly    Kind = "read_only"
	Overloaded  Kind = "overloaded"
	BadRecord   Kind = "bad_record"
	Gap         Kind = "gap"
	Regressed   Kind = "regressed"
	Foreign     Kind = "foreign"
	Bug         Kind = "bug"
	// Invalid is a configuration that a node can't read.
	Invalid Kind = "invalid"
	// SharedFile means that several partitions try to append to one file.
	SharedFile Kind = "shared_file"
	// Unread means that an input has data that can't be read yet, such as a last row without a line end.
	Unread Kind = "unread"
	// Unacknowledged means that records are written, but the input doesn't learn of it.
	Unacknowledged Kind = "unacknowledged"
	// Throttled means that records flow, but a server slows them down for a quota.
	Throttled Kind = "throttled"
	// NoMemory and NoConnection are long waits for what the routes of a node share.
	NoMemory     Kind = "no_memory"
	NoConnection Kind = "no_connection"
)

// Kinds for trouble of which little is known.
const (
	// Waiting is a call without an answer, and without an error.
	Waiting Kind = "waiting"
	// Refused is an error that a retry can't fix, and Failing is any other.
	Refused Kind = "refused"
	Failing Kind = "failing"
)

// IsVague reports whether the kind says little more than that something is wrong.
func (k Kind) IsVague() bool { return k == "" || k == Waiting || k == Refused || k == Failing }

// Side is a part of a route.
type Side string

const (
	Input       Side = "input"
	Step        Side = "step"
	Output      Side = "output"
	DeadLetters Side = "dlq"
	Store       Side = "store" // of checkpoints, unless that is the output
	Coordinator Side = "coordinator"
)

// Cause describes trouble. Each field may be empty. None holds a secret. None should quote a record, but a name
// that a template has made or a server has reported may come from one.
type Cause struct {
	Kind Kind `json:"kind,omitempty"`
	Side Side `json:"side,omitempty"`
	// Leg names one of several outputs.
	Leg string `json:"leg,omitempty"`
	// Object is what is missing, locked or refused, such as "table orders", "user app" or just "queue".
	Object string `json:"object,omitempty"`
	// Holder is who has the lock, such as "session 4711 (user ops, psql)", or most of what is short.
	Holder string `json:"holder,omitempty"`
	// Place and Field tell where a bad record is, and what is wrong in it.
	Place string `json:"place,omitempty"`
	Field string `json:"field,omitempty"`
	// Hint is the advice of the connector.
	Hint string `json:"hint,omitempty"`
	// Until is the end of a long pause that a service has asked for.
	Until time.Time `json:"until,omitzero"`
}

// FormatUntil formats the end of a pause, which is at most an hour away.
func FormatUntil(until time.Time) string { return until.UTC().Format("15:04:05 MST") }

// Or fills the empty fields of c from other.
func (c Cause) Or(other Cause) Cause {
	return Cause{
		Kind: cmp.Or(c.Kind, other.Kind), Side: cmp.Or(c.Side, other.Side), Leg: cmp.Or(c.Leg, other.Leg),
		Object: cmp.Or(c.Object, other.Object), Holder: cmp.Or(c.Holder, other.Holder),
		Place: cmp.Or(c.Place, other.Place), Field: cmp.Or(c.Field, other.Field), Hint: cmp.Or(c.Hint, other.Hint),
		Until: cmp.Or(c.Until, other.Until),
	}
}

// Outline returns the parts that have no value of a record, whichever connector or server has failed.
func (c Cause) Outline() Cause { return Cause{Kind: c.Kind, Side: c.Side, Leg: c.Leg, Field: c.Field} }

// markedError has the text of the error that it wraps.
type markedError struct {
	error
	cause Cause
}

func (e *markedError) Unwrap() error { return e.error }

// Mark adds what the caller knows about an error. It returns nil for nil.
func Mark(err error, known Cause) error {
	if err == nil {
		return nil
	}

	return &markedError{err, known}
}

// At marks the part of the route in which an error occurred. It returns nil for nil.
func At(side Side, err error) error { return Mark(err, Cause{Side: side}) }

// InField marks the field for which a record is refused. It returns nil for nil.
func InField(name string, err error) error {
	if err == nil {
		return nil
	}

	return Mark(err, Cause{Field: shorten(name)})
}

// fieldError is an innermost error that knows its field, and so needs no mark.
type fieldError interface{ BadField() string }

// Of collects the marks of an error. Inner marks win, since they were made closer to the trouble.
func Of(err error) (known Cause) {
	switch wrapper := err.(type) { //nolint:errorlint // this walks the chain itself
	case *markedError:
		return Of(wrapper.error).Or(wrapper.cause)
	case fieldError:
		return Cause{Field: shorten(wrapper.BadField())}
	case interface{ Unwrap() error }:
		return Of(wrapper.Unwrap())
	case interface{ Unwrap() []error }:
		for _, inner := range wrapper.Unwrap() {
			known = known.Or(Of(inner))
		}
	}

	return known
}

// Named returns an Object such as "table orders". name may be "".
func Named(noun, name string) string { return strings.TrimSpace(noun + " " + shorten(name)) }

// Quoted is Named with the first name that a server's message has in quotes. Servers have no other
// place for it. A translated message may give no name.
func Quoted(noun, message, quote string) string {
	_, rest, _ := strings.Cut(message, quote)
	if name, _, isClosed := strings.Cut(rest, quote); isClosed {
		return Named(noun, name)
	}

	return noun
}

// shorten bounds a name, because each failing partition has it in its status.
func shorten(name string) string { return fmt.Sprintf("%.100s", name) }

// Session returns a Holder. user and program may be "".
func Session(id int64, user, program string) string {
	holder := fmt.Sprint("session ", id)
	switch {
	case user != "" && program != "":
		return fmt.Sprintf("%s (user %s, %s)", holder, shorten(user), shorten(program))
	case user != "":
		return fmt.Sprintf("%s (user %s)", holder, shorten(user))
	}

	return holder
}
