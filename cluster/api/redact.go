package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/events"
	"github.com/mqbridge/mqb/lease"
)

// The role read and the metrics get no values of records (invariant 14). Servers quote values in their errors, in any
// form and language, so no pattern can find them. Instead, no text of a connector is passed on: mqb describes the
// cause of the error in its own words. The node that answers does this, so it also holds for what older nodes report.

const (
	// hidden replaces a value.
	hidden = "hidden"
	// whoSeesMore follows each text that replaces an error.
	whoSeesMore = " (the role operate sees the full error)"
)

type fullTextKey struct{}

// withFullText marks the context of a client that may see records. Without the mark, a request is redacted.
func withFullText(ctx context.Context) context.Context {
	return context.WithValue(ctx, fullTextKey{}, true)
}

func hasFullText(ctx context.Context) bool { return ctx.Value(fullTextKey{}) != nil }

// writeRedacted sends the result of a call to a client that may not see records.
func writeRedacted(w http.ResponseWriter, answer any, err error) {
	if err != nil {
		writeError(w, redactError(err))
		return
	}

	if redacted, ok := redactAnswer(answer); ok {
		writeJSON(w, http.StatusOK, redacted)
		return
	}

	writeError(w, &Error{Message: fmt.Sprintf("forbidden: an answer of the type %T may quote records", answer), Code: CodeForbidden, Hint: "use a token with the role operate"})
}

// redactAnswer reports false for a type that it doesn't know, so a new call can't skip it. It doesn't change answer,
// which may share memory with a cache.
func redactAnswer(answer any) (_ any, ok bool) {
	switch v := answer.(type) {
	case Version, contact, Steps, RouteVersions, Leftovers: // these have only configuration and counts
		return v, true
	case Leases, Nodes, Outage: // these come from a redacted Snapshot, as routes do
		return v, true
	case Route:
		return redactRoute(v), true
	case Routes:
		v.Routes = mapList(v.Routes, redactRoute)
		return v, true
	case History:
		v.Runs = mapList(v.Runs, redactRun)
		return v, true
	case Events:
		v.Events = mapList(v.Events, redactEvent)
		return v, true
	case Checkpoints:
		v.Checkpoints = mapList(v.Checkpoints, redactCheckpoint)
		return v, true
	case Doubts:
		v.Doubts = mapList(v.Doubts, redactDoubt)
		return v, true
	case SyncProgress:
		v.Tables = mapList(v.Tables, redactTable)
		return v, true
	case Groups:
		v.Groups = mapList(v.Groups, redactGroup)
		return v, true
	case WaitingLetters:
		return redactLetters(v), true
	case Report:
		v.Checks = mapList(v.Checks, redactCheck)
		return v, true
	case Vitals:
		return redactVitals(v), true
	}

	return nil, false
}

// mapList keeps the difference between an empty list and none, which JSON shows.
func mapList[T any](list []T, redact func(T) T) []T {
	list = slices.Clone(list)
	for i := range list {
		list[i] = redact(list[i])
	}

	return list
}

// replaceError returns summary instead of the text of an error, or "" if there is no error.
func replaceError(text, summary string) string {
	if text == "" {
		return ""
	}

	return summary + whoSeesMore
}

// redactError keeps the messages about the request, the configuration and the coordinator.
func redactError(err error) *Error {
	e := AsError(err)
	switch {
	case e.Code == CodeUsage, e.Code == CodeNotFound, e.Code == CodeInvalid, e.Hint == outageHint:
		return e
	case errors.Is(err, lease.ErrUnavailable):
		return &Error{Message: "the coordinator does not answer" + whoSeesMore, Code: e.Code, Hint: e.Hint}
	case e.Code == CodeUnreachable:
		return &Error{Message: "a server or a node does not answer" + whoSeesMore, Code: e.Code, Hint: e.Hint}
	case e.Code == CodeRefused:
		return &Error{Message: "the request is refused" + whoSeesMore, Code: e.Code, Hint: e.Hint}
	}

	return &Error{Message: "the request has failed" + whoSeesMore, Code: e.Code, Hint: e.Hint}
}

func redactRoute(r Route) Route {
	if r.Trouble != nil {
		r.Trouble = new(*r.Trouble)
		r.Trouble.Detail = ""
	}

	return r
}

// redactRun keeps the first word of the end, since programs tell the kind of end by it.
func redactRun(run Run) Run {
	switch word, _, _ := strings.Cut(run.End, ": "); {
	case run.End == "", run.End == "ended", run.End == lease.EndLost:
	case word == "done", word == "released", word == "drained", word == "gate", word == "fence":
	case word == "panic", word == "sink":
		run.End = word + ": " + summarizeCause(run.cause.Outline())
	default:
		run.End = "error: " + summarizeCause(run.cause.Outline())
	}

	return run
}

// plainEvents are the kinds of events whose text has no part from a connector or a middleware.
var plainEvents = []events.Kind{
	events.NodeJoined, events.NodeLeft, events.OwnershipRemoved, events.Scheduler, events.Moved,
	events.Kind(actors.EventAcquired), events.Kind(actors.EventHandedOff), events.Kind(actors.EventDone),
	events.Kind(actors.EventSuspended), events.Kind(actors.EventFenced), events.Kind(actors.EventRecovered),
}

func redactEvent(e events.Event) events.Event {
	e.Cause = e.Cause.Outline()
	switch {
	case e.Text == "", slices.Contains(plainEvents, e.Kind):
	case e.Kind == events.Kind(actors.EventFailed), e.Kind == events.Kind(actors.EventQuarantined):
		e.Text = summarizeCause(e.Cause)
	default:
		e.Text = "the role operate sees the text"
	}

	return e
}

// redactCheckpoint also hides the identity of the source, which a connector may take from its first record.
func redactCheckpoint(c Checkpoint) Checkpoint {
	c.Position, c.Error = redactPosition(c.Position), replaceError(c.Error, "the record can't be read")
	if c.Source != "" {
		c.Source = hidden
	}

	return c
}

// redactDoubt hides the key, which a handler makes from the values of a record.
func redactDoubt(d Doubt) Doubt {
	d.Key, d.Cause = hidden, replaceError(d.Cause, "the effect has no stored result")
	return d
}

func redactTable(t SyncTable) SyncTable {
	t.Error = replaceError(t.Error, "the table is refused, or must be copied again")
	t.Unlogged, t.Fix = replaceError(t.Unlogged, "some changes of the table are not synced"), ""
	if t.Audit != nil {
		t.Audit = new(*t.Audit)
		t.Audit.Difference, t.Audit.Fix = replaceError(t.Audit.Difference, "the target differs from the source"), ""
		t.Audit.Problem = replaceError(t.Audit.Problem, "some rows were not compared")
	}

	return t
}

func redactLetters(all WaitingLetters) WaitingLetters {
	out := WaitingLetters{Routes: make(map[string]RouteLetters, len(all.Routes))}
	for name, letters := range all.Routes {
		letters.DLQs, letters.Error = slices.Clone(letters.DLQs), replaceError(letters.Error, "the dlq can't be read")
		for i := range letters.DLQs {
			letters.DLQs[i].Reason = ""
		}

		out.Routes[name] = letters
	}

	return out
}

// plainChecks have no text of a connector. Those about routes use a redacted Snapshot, and checkSync redacts its own.
var plainChecks = []string{
	checkQuorum, checkCoordinator, checkOutage, checkSize, checkAlarm, checkCompaction, checkWrite, checkScheduler, checkNode, checkAddress,
	checkLease, checkClock, checkVersions, checkDisk, checkLoad, checkRoute, checkFields, checkSlot, checkTables, checkDefaults, checkScale,
}

// redactCheck keeps the advice, so a check must put errors only into its detail.
func redactCheck(c Check) Check {
	if c.Verdict != VerdictOK && !slices.Contains(plainChecks, c.Check) {
		c.Detail = replaceError(c.Detail, "the check has found a problem")
	}

	return c
}

func redactVitals(v Vitals) Vitals {
	if v.RoutesFile != nil {
		v.RoutesFile = new(*v.RoutesFile)
		v.RoutesFile.Errors = mapList(v.RoutesFile.Errors, func(text string) string { return replaceError(text, "a part of the file is not applied") })
	}

	return v
}
