package console

import (
	"fmt"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/lease"
)

// routeRow is a route with its dead letters.
type routeRow struct {
	api.Route
	// Label and Tone show the state.
	Label, Tone string
	Letters     waitingLetters
}

// waitingLetters sums up the dlqs of a route.
type waitingLetters struct {
	// Count is -1 until the node has counted them, or if it can't.
	Count  int64
	Oldest time.Time
	Reason string
	Error  string
}

func newRouteRow(route api.Route, letters api.WaitingLetters) routeRow {
	row := routeRow{Route: route, Label: capitalize(route.ShownState()), Tone: toneOf(route.State)}

	counted, isCounted := letters.Routes[route.Name]
	if route.DeadLettered > 0 && (!isCounted || counted.Error != "") {
		row.Letters = waitingLetters{Count: -1, Error: counted.Error}
	}

	for i, dlq := range counted.DLQs {
		row.Letters.Count = max(row.Letters.Count, 0) + int64(dlq.Letters)
		if i == 0 || dlq.Oldest.Before(row.Letters.Oldest) {
			row.Letters.Oldest, row.Letters.Reason = dlq.Oldest, dlq.Reason
		}
	}

	switch {
	case row.IsStopped():
		row.Tone = toneFailed
	case route.Trouble != nil, row.Tone == toneOK && route.Fields != nil:
		row.Tone = toneWarning
	}

	return row
}

func (r routeRow) IsStopped() bool { return r.Trouble != nil && r.Trouble.Stopped }

// urgency sorts the rows, lowest first.
func (r routeRow) urgency() int {
	switch {
	case r.IsStopped():
		return 0
	case r.Trouble != nil:
		return 1
	case r.Letters.Count > 0, r.Fields != nil:
		return 2
	case r.Tone != toneIdle:
		return 3
	}

	return 4
}

// LastRun describes the last run of the route's schedule.
func (r routeRow) LastRun() string { return r.Schedule.DescribeLast(time.UTC) }

// NextRun describes the next run of the route's schedule.
func (r routeRow) NextRun() string { return r.Schedule.DescribeNext(time.Now().UTC()) }

// CatchUp says when the lag will be gone.
func (r routeRow) CatchUp() string {
	switch {
	case r.Lag == 0 && !r.IsStopped():
		return "caught up"
	case r.CatchUpSeconds > 0:
		return fmt.Sprintf("in %s", formatDuration(time.Duration(r.CatchUpSeconds)*time.Second))
	case r.Lag > 0 && r.LagSeconds > 0:
		return formatDuration(time.Duration(r.LagSeconds)*time.Second) + " behind"
	}

	return unknown
}

func toneOf(state lease.State) string {
	switch state {
	case lease.StateRunning, lease.StateDone, lease.StateScheduled:
		return toneOK
	case lease.StatePaused, lease.StateDraining, lease.StateAcquiring, lease.StateClaiming, lease.StateOpening, lease.StateUnassigned:
		return toneIdle
	case lease.StateWedged, lease.StateQuarantined:
		return toneFailed
	}

	return toneWarning
}

// describeLease returns the label and the tone of a partition's state.
func describeLease(l api.Lease) (label, tone string) {
	switch label = capitalize(l.ShownState()); {
	case l.Stale:
		return label, toneWarning
	case l.Broken && l.State != lease.StateSuspended:
		return label, toneFailed
	}

	return label, toneOf(l.State)
}
