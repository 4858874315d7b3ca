package api

import "time"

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
