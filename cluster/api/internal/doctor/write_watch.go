package doctor

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/flow/partcount"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

const (
	writeSampleGap = 15 * time.Second
	// A route's writes are measured over at least minWriteSpan, and at most two writePeriods.
	minWriteSpan, writePeriod = time.Minute, 10 * time.Minute
	// minCommits tells partitions that keep writing from those that write once, such as small files. No setting
	// would help those.
	minCommits = 5
)

// WriteWatch measures the WriteRates of the routes of one node. The zero value is ready for use.
type WriteWatch struct {
	// rates has the routes whose partitions keep writing. It is nil before the first sample.
	rates atomic.Pointer[map[string]wire.WriteRates]

	// Only Run uses these.
	partitions map[partitionKey]watchedPartition
	routes     map[string]*watchedRoute
}

type watchedPartition struct {
	written, commits int64
	committedAt      time.Time
}

// watchedRoute has the sums of the previous and the current period.
type watchedRoute struct {
	generation                uint64
	previous, current         wire.WriteRates
	previousFrom, currentFrom time.Time
}

// Run takes samples until ctx ends.
func (w *WriteWatch) Run(ctx context.Context, activities func() []actors.Activity, node *connectors.Scope) {
	parts := partcount.Of(node)
	for range wait.Poll(ctx, writeSampleGap) {
		w.addSample(time.Now(), activities(), parts.Take())
	}
}

func (w *WriteWatch) addSample(now time.Time, activities []actors.Activity, parts map[string]partcount.Count) {
	partitions, routes := make(map[partitionKey]watchedPartition, len(activities)), map[string]*watchedRoute{}
	writers := map[string]float64{} // by route
	for _, activity := range activities {
		route := routes[activity.Route]
		if route == nil {
			route = w.continueRoute(activity, now)
			route.add(now, wire.WriteRates{Parts: float64(parts[activity.Route].Parts), PartBytes: float64(parts[activity.Route].Bytes)})
			routes[activity.Route] = route
		}

		key := partitionKey{activity.Route, activity.Partition}
		last := w.partitions[key]
		if activity.Commits < last.commits { // it has left and returned
			last = watchedPartition{}
		}

		written := wire.WriteRates{Records: float64(activity.Written - last.written), Commits: float64(activity.Commits - last.commits)}
		if activity.IsDone {
			written.CommitsAtEnd = written.Commits
		}

		route.add(now, written)
		if activity.Commits > last.commits {
			last.committedAt = now
		}

		if last.committedAt.After(route.previousFrom) {
			writers[activity.Route]++
		}

		partitions[key] = watchedPartition{activity.Written, activity.Commits, last.committedAt}
	}

	rates := map[string]wire.WriteRates{}
	for name, route := range routes {
		sum, span := addRates(route.previous, route.current), now.Sub(route.previousFrom)
		if seconds := span.Seconds(); span >= minWriteSpan && sum.Commits >= minCommits*max(writers[name], 1) {
			rates[name] = wire.WriteRates{
				Records: sum.Records / seconds, Commits: sum.Commits / seconds, Parts: sum.Parts / seconds, PartBytes: sum.PartBytes / seconds,
				CommitsAtEnd: sum.CommitsAtEnd / seconds,
			}
		}
	}

	w.partitions, w.routes = partitions, routes
	w.rates.Store(&rates)
}

// continueRoute returns the sums of a route. They start again after a change, which may have followed the doctor's advice.
func (w *WriteWatch) continueRoute(activity actors.Activity, now time.Time) *watchedRoute {
	route := w.routes[activity.Route]
	if route == nil || route.generation != activity.Generation {
		return &watchedRoute{generation: activity.Generation, previousFrom: now, currentFrom: now}
	}

	if now.Sub(route.currentFrom) > writePeriod {
		route.previous, route.previousFrom = route.current, route.currentFrom
		route.current, route.currentFrom = wire.WriteRates{}, now.Add(-writeSampleGap)
	}

	return route
}

// add leaves out the first sample of a route, which has what was written before.
func (r *watchedRoute) add(now time.Time, written wire.WriteRates) {
	if now.After(r.previousFrom) {
		r.current = addRates(r.current, written)
	}
}

func addRates(a, b wire.WriteRates) wire.WriteRates {
	return wire.WriteRates{
		Records: a.Records + b.Records, Commits: a.Commits + b.Commits, Parts: a.Parts + b.Parts, PartBytes: a.PartBytes + b.PartBytes,
		CommitsAtEnd: a.CommitsAtEnd + b.CommitsAtEnd,
	}
}
