package actors

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/route"
)

// EventKind says what happened to a partition. The values are stable.
type EventKind string

const (
	EventAcquired    EventKind = "acquired"
	EventHandedOff   EventKind = "handed_off"
	EventDone        EventKind = "done"
	EventSuspended   EventKind = "suspended"
	EventFenced      EventKind = "fenced"
	EventFailed      EventKind = "failed"
	EventQuarantined EventKind = "quarantined"
	EventRecovered   EventKind = "recovered"
	EventWarning     EventKind = "warning"
)

// Event is one thing that happened to a partition of this node.
type Event struct {
	Kind             EventKind
	Time             time.Time
	Route, Partition string
	Epoch            uint64
	// Text describes the event without secrets (invariant 11).
	Text string
	// Cause is set if the event reports a failure.
	Cause cause.Cause
}

func (n *Node) emitEvent(e Event) {
	if n.cfg.Observe != nil {
		e.Time = time.Now()
		n.cfg.Observe(e)
	}
}

// claimLog returns the log of connectors and middlewares. Its warnings with logging.Event also become events.
func (a *attempt) claimLog(spec *route.Spec) *slog.Logger {
	event := Event{Kind: EventWarning, Route: a.route.Name, Partition: a.want.Partition.ID, Epoch: a.owned.Epoch}
	return slog.New(logging.Observe(a.log.Handler(), logging.Event, func(message string) {
		warning := event
		warning.Text = shortError(errors.New(spec.MaskText(message)))
		a.node.emitEvent(warning)
	}))
}

// emitRunEnd reports the end of a run and stores its text for the history. It ignores
// attempts that never owned the partition, and errors that this failure has reported already.
func (a *partitionActor) emitRunEnd(out outcome) {
	if a.run.attempt.owned == nil {
		return
	}

	a.run.previousEnd = a.run.attempt.describeEnd(&out)
	if out.isFailure() && !a.view.isNews(EventFailed, out.err) {
		return
	}

	kind := EventFailed
	switch out.class {
	case connectors.ClassStopped:
		kind = EventHandedOff
		if out.inputEnded || out.sleptAt != 0 {
			kind = EventDone
		}
	case connectors.ClassSuspended:
		kind = EventSuspended
	case connectors.ClassFenced:
		kind = EventFenced
	}

	text := a.run.previousEnd
	switch kind {
	case EventDone, EventSuspended, EventFenced: // the kind replaces the first word
		_, text, _ = strings.Cut(text, ": ")
	}

	a.node.emitEvent(Event{Kind: kind, Route: a.route.Name, Partition: a.view.key.partition, Epoch: a.run.attempt.owned.Epoch, Text: text, Cause: out.cause})
}

// describeEnd says why the run ended.
func (a *attempt) describeEnd(out *outcome) string {
	switch out.class {
	case connectors.ClassStopped:
		switch {
		case out.inputEnded:
			return "done: the input ended"
		case out.sleptAt != 0:
			return endAsleep
		case a.drainsForSleep():
			return "released: the input changed before the partition could sleep"
		case errors.Is(context.Cause(a.drain), errPanicked):
			return "released: " + errPanicked.Error()
		case out.promisesKept:
			return "released: the parts of an older generation are finished"
		}

		return a.node.stopReason(a.route)
	case connectors.ClassSuspended:
		return "gate: the node could not prove its lease"
	case connectors.ClassFenced:
		if fenced, ok := errors.AsType[*checkpoint.FencedError](out.err); ok {
			return fmt.Sprintf("fence: the record holds epoch %d", fenced.Stored)
		}

		return "fence: another owner holds the record"
	case connectors.ClassSuspect:
		return "sink: its session was ended: " + shortError(out.err)
	case connectors.ClassBug:
		return "panic: " + shortError(out.err)
	}

	return "error: " + shortError(out.err)
}

// stopReason says why a run of r was asked to stop.
func (n *Node) stopReason(r Route) string {
	n.mu.Lock()
	stopped := n.stopped
	now, wanted := n.routes[r.Name]
	n.mu.Unlock()
	switch {
	case stopped:
		return "drained: the node stopped"
	case !wanted:
		return "released: the route was paused, disabled or deleted"
	case now.Generation != r.Generation || now.UID != r.UID:
		return fmt.Sprintf("released: replaced by generation %d of the route", now.Generation)
	case n.cfg.Draining != nil && n.cfg.Draining():
		return "drained: the node is being drained"
	}

	return "released: moved to another node"
}

// maxEventText bounds the text of an error in events and in the history.
const maxEventText = 300

// shortError keeps the cause and the next step, which are at the end of a chain.
func shortError(err error) string {
	if err == nil {
		return "unknown"
	}

	s := strings.ToValidUTF8(err.Error(), "?")
	if hinted, ok := errors.AsType[*connectors.Error](err); ok && len(s) > maxEventText && strings.Contains(hinted.Hint, "`mqbctl ") {
		// Half a command, or one without its cost, would do harm. The status of the partition has all of it.
		s = strings.Replace(s, " ("+hinted.Hint+")", "", 1)
	}

	if len(s) > maxEventText {
		s = wording.Brief(s)
	}

	if len(s) > maxEventText {
		const head = maxEventText / 3
		s = strings.ToValidUTF8(s[:head]+"…"+s[len(s)-(maxEventText-head):], "")
	}

	return s
}
