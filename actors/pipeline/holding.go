package pipeline

import (
	"context"
	"slices"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
)

// heldItems feeds items to a chain of middlewares. If a middleware holds messages back, heldItems
// sends an empty batch when they are due. It also delays the end of the input until nothing is held.
type heldItems struct {
	in      <-chan item
	holders []connectors.Holder
	end     item // a delayed end of the input, if its endNumber isn't 0
	// exitOnEmpty: nothing follows an end of the input.
	exitOnEmpty bool
	// position is the end of the last batch.
	position   message.Position
	positioner message.Positioner
}

func newHeldItems(chain []connectors.Middleware, in <-chan item, exitOnEmpty bool) *heldItems {
	h := &heldItems{in: in, exitOnEmpty: exitOnEmpty}
	for _, middleware := range chain {
		if holder, ok := middleware.(connectors.Holder); ok {
			h.holders = append(h.holders, holder)
		}
	}

	return h
}

// due returns when the first message is due. It is zero if nothing is held.
func (h *heldItems) due() (first time.Time) {
	for _, holder := range h.holders {
		if at := holder.Due(); !at.IsZero() && (first.IsZero() || at.Before(first)) {
			first = at
		}
	}

	return first
}

// next returns the next item. ok is false after the last one. When working ends, it stops waiting for held messages.
func (h *heldItems) next(working context.Context) (it item, ok bool) {
	for {
		if h.exitOnEmpty && h.end.endNumber > 0 {
			for _, holder := range h.holders {
				holder.Expire()
			}
		}

		due := h.due()
		if due.IsZero() || working.Err() != nil {
			if h.end.endNumber > 0 && due.IsZero() {
				it, h.end = h.end, item{}
				return it, true
			}

			if h.in == nil {
				return item{}, false
			}

			it, ok = <-h.in
			return h.note(it), ok
		}

		timer := time.NewTimer(max(0, time.Until(due)))
		select {
		case it, ok = <-h.in:
			timer.Stop()
			switch {
			case !ok:
				h.in = nil
			case it.endNumber > 0:
				h.end = it
			default:
				h.end = item{} // the input has grown, or failed
				return h.note(it), true
			}

		case <-timer.C:
			batch := message.NewBatch()
			batch.From, batch.End, batch.Positions = h.position, h.position, h.positioner
			return item{batch: batch}, true
		case <-working.Done():
			timer.Stop()
		}
	}
}

func (h *heldItems) note(it item) item {
	if it.batch != nil {
		h.position, h.positioner = it.batch.End, it.batch.Positions
	}

	return it
}

// holdsMessages reports whether a middleware may keep messages for later.
func (r *run) holdsMessages() bool {
	return slices.ContainsFunc(slices.Concat(r.Middlewares...), func(m connectors.Middleware) bool {
		_, ok := m.(connectors.Holder)
		return ok
	})
}

// countHeld counts the messages that middlewares still hold as returned: they are read again.
func (r *run) countHeld() {
	for _, chain := range r.Middlewares {
		for _, middleware := range chain {
			if holder, ok := middleware.(connectors.Holder); ok {
				r.Stats.Returned.Add(int64(holder.Held()))
			}
		}
	}
}
