package lag

import (
	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

// Route is the generation of a route whose partitions are measured.
type Route struct {
	Name, UID  string
	Generation uint64
	Spec       *route.Spec
}

// View is a partition that this node runs.
type View interface {
	// Record returns the last committed record, or nil before the first claim.
	Record() *checkpoint.Record
	// SetBacklog takes the result of the measurement with this Target.Measurement.
	SetBacklog(measurement uint64, backlog connectors.Backlog)
	// SetTables says whether a sync has a table that it can't follow in full, and one that differs from its source.
	SetTables(isPartial, differs bool)
}

// Target is one partition to measure. An idle one has a State, and a running one has a View and a Measurement.
type Target struct {
	Partition   connectors.Partition
	State       lease.State
	View        View
	Measurement uint64
}

// Targets has the partitions of one round of measurements, by route.
type Targets map[routeKey]routeTargets

type routeKey struct {
	uid        string
	generation uint64
}

type routeTargets struct {
	route Route
	list  []Target
}

// Add adds a partition of a route.
func (t Targets) Add(r Route, target Target) {
	key := routeKey{r.UID, r.Generation}
	t[key] = routeTargets{r, append(t[key].list, target)}
}

// currentRecord returns the last committed record of a run, or nil before its first claim.
func (t Target) currentRecord() *checkpoint.Record {
	if t.View == nil {
		return nil
	}

	return t.View.Record()
}
