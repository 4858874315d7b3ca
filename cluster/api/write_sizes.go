package api

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/mqbridge/mqb/actors"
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

// WriteRates says how much a route has recently written per second.
type WriteRates struct {
	Records   float64 `json:"records"`
	Commits   float64 `json:"commits"`
	Parts     float64 `json:"parts"`
	PartBytes float64 `json:"part_bytes"`
	// CommitsAtEnd are those of partitions that were then at the end of their input, such as files that grow.
	CommitsAtEnd float64 `json:"commits_at_end"`
}

func (w WriteRates) plus(other WriteRates) WriteRates {
	return WriteRates{w.Records + other.Records, w.Commits + other.Commits, w.Parts + other.Parts, w.PartBytes + other.PartBytes, w.CommitsAtEnd + other.CommitsAtEnd}
}

// WriteWatch measures the WriteRates of the routes of one node. The zero value is ready for use.
type WriteWatch struct {
	// rates has the routes whose partitions keep writing. It is nil before the first sample.
	rates atomic.Pointer[map[string]WriteRates]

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
	previous, current         WriteRates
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
			route.add(now, WriteRates{Parts: float64(parts[activity.Route].Parts), PartBytes: float64(parts[activity.Route].Bytes)})
			routes[activity.Route] = route
		}

		key := partitionKey{activity.Route, activity.Partition}
		last := w.partitions[key]
		if activity.Commits < last.commits { // it has left and returned
			last = watchedPartition{}
		}

		written := WriteRates{Records: float64(activity.Written - last.written), Commits: float64(activity.Commits - last.commits)}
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

	rates := map[string]WriteRates{}
	for name, route := range routes {
		sum, span := route.previous.plus(route.current), now.Sub(route.previousFrom)
		if seconds := span.Seconds(); span >= minWriteSpan && sum.Commits >= minCommits*max(writers[name], 1) {
			rates[name] = WriteRates{sum.Records / seconds, sum.Commits / seconds, sum.Parts / seconds, sum.PartBytes / seconds, sum.CommitsAtEnd / seconds}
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
		route.current, route.currentFrom = WriteRates{}, now.Add(-writeSampleGap)
	}

	return route
}

// add leaves out the first sample of a route, which has what was written before.
func (r *watchedRoute) add(now time.Time, written WriteRates) {
	if now.After(r.previousFrom) {
		r.current = r.current.plus(written)
	}
}
