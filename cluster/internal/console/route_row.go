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
	// A route that follows a file is done after each of its writes.
	if route.State == lease.StateDone && route.Rate > 0 {
		route.State = lease.StateRunning
	}

	row := routeRow{Route: route}
	row.Label, row.Tone = describeState(route.State)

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
		row.Label, row.Tone = "Stopped", toneFailed
	case route.Trouble != nil:
		row.Label, row.Tone = "Degraded", toneWarning
	case row.Tone == toneOK && route.Fields != nil:
		row.Label, row.Tone = "Warning", toneWarning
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

// describeState returns the label and the tone of a state.
func describeState(state lease.State) (label, tone string) {
	switch state {
	case lease.StateRunning:
		return "Running", toneOK
	case lease.StateDone:
		return "Up to date", toneOK
	case lease.StatePaused:
		return "Paused", toneIdle
	case lease.StateDraining:
		return "Handing off", toneIdle
	case lease.StateAcquiring, lease.StateClaiming, lease.StateOpening:
		return "Starting", toneIdle
	case lease.StateUnassigned:
		return "Waiting", toneIdle
	case lease.StateSuspended:
		return "Suspended", toneWarning
	case lease.StateWedged:
		return "Stuck", toneFailed
	case lease.StateQuarantined:
		return "Stopped", toneFailed
	}

	return string(state), toneWarning
}

// describeLease is describeState for a partition.
func describeLease(l api.Lease) (label, tone string) {
	switch label, tone = describeState(l.State); {
	case l.Stale:
		return "Silent", toneWarning
	case l.Broken && tone != toneFailed:
		return "Failing", toneFailed
	}

	return label, tone
}
