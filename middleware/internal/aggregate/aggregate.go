// Package aggregate has the workings of the step aggregate: its functions, the states of its keys, and their journal.
// The keys of the step are in the package middleware.
//
// An aggregate saves its states before the output commits. It also saves its results in a journal for each
// partition, so that a record gets the same result when it is read again. A page of the journal is removed when
// its records are durable. Two runs of a partition write each page only if it is absent: the newer one takes
// over the other's pages, and the older one ends. MongoDB can't save states and results together, so the
// results go first.
package aggregate

import (
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/middleware/internal/jsonfield"
	"github.com/mqbridge/mqb/middleware/state"
	"github.com/mqbridge/mqb/route"
)

// The values of on_error, besides fail.
const (
	OnErrorDrop = "drop"
	OnErrorSkip = "skip"
)

// Config is a validated aggregate at its place in a route.
type Config struct {
	Entries []*Entry

	// These are the keys of the step, as the user wrote them.
	Store, Time, OnError string
	ExactSums, ReadOnly  bool

	// TimeTemplate finds Time in a message. It is nil for the clock.
	TimeTemplate *route.Template
	// Bodiless is true if the route has callers, and the step needs no field of the payload.
	Bodiless jsonfield.Bodiless
	// StateNames has the name of each entry in Scope.Shared. It is nil with ReadOnly.
	StateNames []string
	Scope      route.StateScope
	// WatchesWriters means that a key with several partitions deserves a warning, since its last write wins.
	WatchesWriters bool
}

// Entry is one compiled aggregate. It has either Fields or an Expression.
type Entry struct {
	// These are the keys of the entry, as the user wrote them.
	Key, Into, Emit string

	KeyTemplate        *route.Template
	Path               jsonfield.Path
	Fields             []Field
	Expression, Output *route.Expression
	// InRows means that the route writes csv, so numbers get the spelling of mq-bridge.
	InRows bool
}

// Stores are where an aggregate keeps its states and its journals.
type Stores struct {
	// Results has the journals. It is States, unless that is in memory and has a limited number of keys.
	States, Results *connectors.Shared[state.Store]
	// IsAtomic means that one write can store results and states.
	IsAtomic bool
	// DefaultTable has the states, unless Config.Store names a table.
	DefaultTable string
}
