package connectors

import (
	"cmp"
	"errors"
	"strings"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/lease"
)

type (
	// Cause is what Type.Diagnose knows about an error. Its zero value says nothing. Metrics show Kind and
	// Field to everybody, so these must not have a value of a record.
	Cause = cause.Cause
	// CauseKind is a word such as "password", "permission", "missing", "locked", "unreachable" or "full".
	CauseKind = cause.Kind
	// CauseSide is the part of a route that fails. The run knows it, so Type.Diagnose leaves it empty.
	CauseSide = cause.Side
)

// kindByClass has the classes that say more than any code of a server.
var kindByClass = map[Class]cause.Kind{
	ClassData: cause.BadRecord, ClassGap: cause.Gap, ClassRegressed: cause.Regressed, ClassForeign: cause.Foreign, ClassBug: cause.Bug,
}

// maxHintBytes bounds the hint that each failing partition has in its status. It leaves room for a command with a long path, and its cost.
const maxHintBytes = 1200

// Diagnose says why a route fails with an error. It asks all types, because a route also meets the errors of
// other systems than its endpoints, for example in its checkpoint store.
func (r *Registry) Diagnose(err error) cause.Cause {
	found, class := cause.Of(err), Classify(err)
	found.Kind = cmp.Or(found.Kind, kindByClass[class])
	if errors.Is(err, lease.ErrUnavailable) {
		return cause.Cause{Kind: cause.Unreachable, Side: cause.Coordinator}
	}

	var recognized cause.Cause
	if errors.Is(err, checkpoint.ErrLocked) {
		recognized = cause.Cause{Kind: cause.Locked, Object: "checkpoint record"}
	}

	for _, t := range r.endpoints {
		if t.Diagnose != nil {
			recognized = recognized.Or(askType(t.Diagnose, err))
		}
	}

	if recognized.Kind == "" {
		recognized = recognized.Or(cause.OfSystem(err))
	}

	if errors.As(err, new(*maskedError)) { // the names in the errors below it may have the secret
		recognized = cause.Cause{Kind: recognized.Kind}
	}

	if found.Kind == "" || found.Kind == recognized.Kind || found.Kind == cause.BadRecord && recognized.Kind == "" {
		found = found.Or(recognized)
	}

	if class == ClassPermanent {
		found.Kind = cmp.Or(found.Kind, cause.Refused)
	}

	found.Kind, found.Object = cmp.Or(found.Kind, cause.Failing), fault.RewordPart(err, found.Object)
	if found.Kind != cause.BadRecord { // its hint may quote the record
		found.Hint = cmp.Or(found.Hint, findHint(err))
	}

	return found
}

// askType calls a Type.Diagnose. It meets errors that its author never saw, and its panic must not end the node.
func askType(diagnose func(error) Cause, err error) Cause {
	defer func() { _ = recover() }()

	return diagnose(err)
}

// findHint returns the outermost hint of an error. If the text of the error lacks a hint, a secret in it was masked.
func findHint(err error) string {
	text := err.Error()
	for {
		classed, ok := errors.AsType[*Error](err)
		if !ok {
			return ""
		}

		if classed.Hint != "" && len(classed.Hint) <= maxHintBytes && strings.Contains(text, classed.Hint) {
			return classed.Hint
		}

		err = classed.Err
	}
}
