// Package words has what the API, the console and mqbctl tell people about a route: the words for its states, and the
// sentences for its troubles and its bottleneck. Package view decides which of them apply.
package words

import "github.com/mqbridge/mqb/lease"

// The console and the tables of mqbctl take their words for states from this file. Most are the values of the API.
// These replace a value that would mislead people.
const (
	ShownStale       = "stale"
	ShownFailing     = "failing"
	ShownDegraded    = "degraded"
	ShownUnreachable = "unreachable"
)

// ShownState returns the word for people. A stale state may no longer be true, and a partition that retries
// after an error passes through healthy states.
func ShownState(state lease.State, isStale, isBroken bool) string {
	switch {
	case isStale:
		return ShownStale
	case isBroken && SoundsHealthy(state):
		return ShownFailing
	}

	return string(state)
}

// SoundsHealthy reports whether people would read a state as a sign that all is well.
func SoundsHealthy(state lease.State) bool {
	rank, isKnown := severity[state]
	return isKnown && state != lease.StatePaused && rank < Severity(lease.StateUnassigned)
}

// OutageAdvice says what to do if the coordinator does not answer.
const OutageAdvice = "start etcd or a majority of the voters, or check the network to them; routes then continue by themselves"

// OutageHint is the hint of a call that fails for that reason.
const OutageHint = OutageAdvice + " (mqbctl leases shows what the nodes themselves know)"

// Severity ranks states by how urgently an operator should know about them.
func Severity(s lease.State) int { return severity[s] }

var severity = map[lease.State]int{
	lease.StateDone:        0,
	lease.StateScheduled:   0,
	lease.StateRunning:     1,
	lease.StatePaused:      2,
	lease.StateDraining:    3,
	lease.StateOpening:     4,
	lease.StateClaiming:    5,
	lease.StateAcquiring:   6,
	lease.StateUnassigned:  7,
	lease.StateSuspended:   8,
	lease.StateWedged:      9,
	lease.StateQuarantined: 10,
}
