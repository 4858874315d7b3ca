package api

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/api/internal/doctor"
	"github.com/mqbridge/mqb/cluster/api/internal/redact"
	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/cluster/events"
	"github.com/mqbridge/mqb/lease"
)

// writeRedacted sends the result of a call to a client that may not see records.
func writeRedacted(w http.ResponseWriter, answer any, err error) {
	if err != nil {
		writeError(w, redact.Error(err))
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
		v.Routes = redact.Each(v.Routes, redactRoute)
		return v, true
	case History:
		v.Runs = redact.Each(v.Runs, redactRun)
		return v, true
	case Events:
		v.Events = redact.Each(v.Events, redactEvent)
		return v, true
	case Checkpoints:
		v.Checkpoints = redact.Each(v.Checkpoints, redactCheckpoint)
		return v, true
	case Doubts:
		v.Doubts = redact.Each(v.Doubts, redactDoubt)
		return v, true
	case SyncProgress:
		v.Tables = redact.Each(v.Tables, redactTable)
		return v, true
	case Groups:
		v.Groups = redact.Each(v.Groups, redactGroup)
		return v, true
	case WaitingLetters:
		return redactLetters(v), true
	case Report:
		v.Checks = redact.Each(v.Checks, doctor.Redact)
		return v, true
	case Vitals:
		return redactVitals(v), true
	}

	return nil, false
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
		run.End = word + ": " + redact.Summarize(wire.CauseOf(run).Outline())
	default:
		run.End = "error: " + redact.Summarize(wire.CauseOf(run).Outline())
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
		e.Text = redact.Summarize(e.Cause)
	default:
		e.Text = "the role operate sees the text"
	}

	return e
}

// redactCheckpoint also hides the identity of the source, which a connector may take from its first record.
func redactCheckpoint(c Checkpoint) Checkpoint {
	c.Position, c.Error = redact.Position(c.Position), redact.ReplaceError(c.Error, "the record can't be read")
	if c.Source != "" {
		c.Source = redact.Hidden
	}

	return c
}

// redactDoubt hides the key, which a handler makes from the values of a record.
func redactDoubt(d Doubt) Doubt {
	d.Key, d.Cause = redact.Hidden, redact.ReplaceError(d.Cause, "the effect has no stored result")
	return d
}

func redactTable(t SyncTable) SyncTable {
	t.Error = redact.ReplaceError(t.Error, "the table is refused, or must be copied again")
	t.Unlogged, t.Fix = redact.ReplaceError(t.Unlogged, "some changes of the table are not synced"), ""
	if t.Audit != nil {
		t.Audit = new(*t.Audit)
		t.Audit.Difference, t.Audit.Fix = redact.ReplaceError(t.Audit.Difference, "the target differs from the source"), ""
		t.Audit.Problem = redact.ReplaceError(t.Audit.Problem, "some rows were not compared")
	}

	return t
}

func redactLetters(all WaitingLetters) WaitingLetters {
	out := WaitingLetters{Routes: make(map[string]RouteLetters, len(all.Routes))}
	for name, letters := range all.Routes {
		letters.DLQs, letters.Error = slices.Clone(letters.DLQs), redact.ReplaceError(letters.Error, "the dlq can't be read")
		for i := range letters.DLQs {
			letters.DLQs[i].Reason = ""
		}

		out.Routes[name] = letters
	}

	return out
}

func redactVitals(v Vitals) Vitals {
	if v.RoutesFile != nil {
		v.RoutesFile = new(*v.RoutesFile)
		v.RoutesFile.Errors = redact.Each(v.RoutesFile.Errors, func(text string) string { return redact.ReplaceError(text, "a part of the file is not applied") })
	}

	return v
}
