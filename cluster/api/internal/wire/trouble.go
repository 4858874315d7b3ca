package wire

import (
	"cmp"
	"slices"
	"time"

	"github.com/mqbridge/mqb/cluster/api/internal/words"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/lease"
)

// Trouble says in plain words why a route doesn't move, and what to do about it.
type Trouble struct {
	// Kind is a word for programs, such as password, missing, locked or bad_record. Releases may add others.
	Kind string `json:"kind"`
	// Cause is one short sentence.
	Cause string `json:"cause"`
	// Next says what to do. Commands are in backticks.
	Next string `json:"next"`
	// Since uses the clock of the node that reports the trouble. It is zero if nobody knows.
	Since time.Time `json:"since,omitzero"`
	// Detail is the error in the server's own words, with masked secrets. It may quote a record, so the role read doesn't get it.
	Detail string `json:"detail,omitempty"`
	// Stopped is false if records still flow, for example in other partitions.
	Stopped bool `json:"stopped"`
}

// Health has the checks of a route.
type Health struct {
	Checks []HealthCheck `json:"checks"`
}

// HealthCheck is what the statuses of the nodes say about one part of a route.
type HealthCheck struct {
	Name  string      `json:"name"`
	State HealthState `json:"state"`
	Text  string      `json:"text"`
}

// HealthState is the result of a HealthCheck.
type HealthState string

const (
	HealthOK      HealthState = "ok"
	HealthWarning HealthState = "warning"
	HealthFailed  HealthState = "failed"
	// HealthUnknown means that the statuses say nothing about this part.
	HealthUnknown HealthState = "unknown"
)

// Bottleneck says what a route that is behind waits for, and which change makes it faster.
type Bottleneck struct {
	// Kind is input, steps, output, connection, memory or limiter. Releases may add others.
	Kind string `json:"kind"`
	// Cause is one short sentence.
	Cause string `json:"cause"`
	// Next names one change, and says whether another node would help. Commands are in backticks.
	Next string `json:"next"`
	// NodeHelps is true if another node would make the route faster.
	NodeHelps bool `json:"node_helps"`
	// Shares divides the time of the partitions that are behind by kind, from 0 to 1. It leaves out kinds without a share.
	Shares map[string]float64 `json:"shares"`
}

// Kinds of a FieldWarning.
const (
	// FieldDropped is a field for which the output has no place.
	FieldDropped = "dropped"
	// FieldMissing is a field that a step needs, and that no record has had.
	FieldMissing = "missing"
)

// FieldWarnings keeps Route comparable. Dropped fields come first.
type FieldWarnings struct {
	Warnings []FieldWarning `json:"warnings"`
}

// FieldWarning says why a route that runs may not write what its user expects.
type FieldWarning struct {
	Kind   string   `json:"kind"`
	Fields []string `json:"fields"`
	// Step is an index of Steps. It is -1 for a field that an output drops.
	Step int `json:"step"`
	// Cause and Next are sentences, as in Trouble.
	Cause string `json:"cause"`
	Next  string `json:"next"`
}

// Warnings returns the warnings about fields.
func (r Route) Warnings() []FieldWarning {
	if r.Fields == nil {
		return nil
	}

	return r.Fields.Warnings
}

// DropsFields reports whether a warning has the kind FieldDropped.
func (r Route) DropsFields() bool {
	return slices.ContainsFunc(r.Warnings(), func(w FieldWarning) bool { return w.Kind == FieldDropped })
}

// ShownState returns the word for people.
func (l Lease) ShownState() string { return words.ShownState(l.State, l.Stale, l.Broken) }

// ShownState returns the word for people. A route is degraded if records flow in spite of its Trouble.
// One whose partitions can't be listed has nothing to assign, so it is shown by that cause.
func (r Route) ShownState() string {
	isUnlisted := r.State == lease.StateUnassigned && r.Partitions == 0 && r.Trouble != nil
	switch {
	case isUnlisted && r.Trouble.Kind == string(cause.Unreachable):
		return words.ShownUnreachable
	case isUnlisted && r.Trouble.Stopped:
		return words.ShownFailing
	case r.Stale, !words.SoundsHealthy(r.State):
	case r.Trouble != nil && r.Trouble.Stopped:
		return words.ShownFailing
	case r.Trouble != nil:
		return words.ShownDegraded
	case r.State == lease.StateDone && r.Rate > 0: // a route that follows a file is done after each of its writes
		return string(lease.StateRunning)
	}

	return words.ShownState(r.State, r.Stale, false)
}

// ShownState returns the word for people, which says why an active node gets no partitions.
func (n Node) ShownState(now time.Time) string {
	switch {
	case n.Stale:
		return words.ShownStale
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

	rank := map[string]int{words.ShownDegraded: 1}
	slices.SortFunc(counts, func(a, b StateCount) int {
		return cmp.Or(rank[a.State]-rank[b.State], b.Routes-a.Routes, cmp.Compare(a.State, b.State))
	})

	return counts
}
