package api

import (
	"cmp"
	"slices"
	"time"

	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/lease"
)

// The console and the tables of mqbctl take their words for states from this file. Most are the values of the API.
// These replace a value that would mislead people.
const (
	shownStale       = "stale"
	shownFailing     = "failing"
	shownDegraded    = "degraded"
	shownUnreachable = "unreachable"
)

// ShownState returns the word for people. A stale state may no longer be true, and a partition that retries
// after an error passes through healthy states.
func ShownState(state lease.State, isStale, isBroken bool) string {
	switch {
	case isStale:
		return shownStale
	case isBroken && soundsHealthy(state):
		return shownFailing
	}

	return string(state)
}

func soundsHealthy(state lease.State) bool {
	rank, isKnown := severity[state]
	return isKnown && state != lease.StatePaused && rank < Severity(lease.StateUnassigned)
}

// ShownState returns the word for people.
func (l Lease) ShownState() string { return ShownState(l.State, l.Stale, l.Broken) }

// ShownState returns the word for people. A route is degraded if records flow in spite of its Trouble.
// One whose partitions can't be listed has nothing to assign, so it is shown by that cause.
func (r Route) ShownState() string {
	isUnlisted := r.State == lease.StateUnassigned && r.Partitions == 0 && r.Trouble != nil
	switch {
	case isUnlisted && r.Trouble.Kind == string(cause.Unreachable):
		return shownUnreachable
	case isUnlisted && r.Trouble.Stopped:
		return shownFailing
	case r.Stale, !soundsHealthy(r.State):
	case r.Trouble != nil && r.Trouble.Stopped:
		return shownFailing
	case r.Trouble != nil:
		return shownDegraded
	case r.State == lease.StateDone && r.Rate > 0: // a route that follows a file is done after each of its writes
		return string(lease.StateRunning)
	}

	return ShownState(r.State, r.Stale, false)
}

// ShownState returns the word for people, which says why an active node gets no partitions.
func (n Node) ShownState(now time.Time) string {
	switch {
	case n.Stale:
		return shownStale
	case n.State != NodeActive:
	case n.Excluded:
		return "excluded"
	case n.Settles.After(now):
		return "settling"
	}

	return string(n.State)
}

// StateCount is the number of routes that show a state.
type StateCount struct {
	State  string
	Routes int
}

// CountTroubles counts all routes that have Trouble, even if only one partition has it. Degraded routes come last,
// and the others by their number.
func CountTroubles(routes []Route) (counts []StateCount) {
	for _, route := range routes {
		if route.Trouble == nil {
			continue
		}

		state := route.ShownState()
		at := slices.IndexFunc(counts, func(count StateCount) bool { return count.State == state })
		if at < 0 {
			at, counts = len(counts), append(counts, StateCount{State: state})
		}

		counts[at].Routes++
	}

	rank := map[string]int{shownDegraded: 1}
	slices.SortFunc(counts, func(a, b StateCount) int {
		return cmp.Or(rank[a.State]-rank[b.State], b.Routes-a.Routes, cmp.Compare(a.State, b.State))
	})

	return counts
}
