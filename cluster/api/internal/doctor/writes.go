package doctor

import (
	"context"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/flow/partcount"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// The doctor warns if a route's writes are both this many and this small. With the defaults, one partition makes at
// most 360 tiny parts an hour, or 50 transactions a second.
const (
	manyPartsPerHour, tinyPartBytes = 10_000, 256 << 10
	manyTransactions, tinyCommit    = 200, 20
)

// checkWriteSizes names the routes that make many tiny parts or commits, on all nodes together.
func (d *Doctor) checkWriteSizes(ctx context.Context, vitals map[string]wire.Vitals) (checks []wire.Check) {
	routes := map[string]wire.WriteRates{}
	for _, node := range vitals {
		if node.Writes == nil {
			continue
		}

		for name, rates := range *node.Writes {
			routes[name] = addRates(routes[name], rates)
		}
	}

	for name, rates := range routes {
		if detail, advice := judgeWrites(rates, func() bool { return d.Catalog.CommitsInOutput(ctx, name) }); detail != "" {
			checks = append(checks, warned(checkTinyWrites, name, detail, advice))
		}
	}

	return checks
}

// judgeWrites returns "" unless the writes are many and tiny.
func judgeWrites(rates wire.WriteRates, commitsInOutput func() bool) (detail, advice string) {
	detail, advice = findTinyWrites(rates, commitsInOutput)

	// A busy partition is at its end for only a part of the time.
	if detail != "" && rates.CommitsAtEnd > rates.Commits/10 {
		advice = "let its input files grow less often, or use fewer: it writes whenever it reaches the end of one, even with roll.age or buffer"
	}

	return detail, advice
}

func findTinyWrites(rates wire.WriteRates, commitsInOutput func() bool) (detail, advice string) {
	if rates.Parts > 0 {
		perHour, size := rates.Parts*3600, rates.PartBytes/rates.Parts
		if perHour < manyPartsPerHour || size >= tinyPartBytes {
			return "", ""
		}

		return fmt.Sprintf("it writes %.0f parts an hour, of %s on average", perHour, wording.Size(int64(size))),
			"if records may arrive later, set roll: {age: 10m}; also check for a low roll.records or roll.bytes, and for too many folders"
	}

	if rates.Commits < manyTransactions || rates.Records >= tinyCommit*rates.Commits {
		return "", ""
	}

	detail = fmt.Sprintf("it commits %.0f times a second, with %s on average", rates.Commits, wording.Count(int64(math.Round(rates.Records/rates.Commits)), "record"))
	switch {
	case commitsInOutput():
		return detail, "if records may arrive later, add the step buffer: {max_delay_ms: 10000, max_messages: 16384} to its output"
	case rates.Commits > CommitBound:
		return detail, "raise its checkpoint_interval, for example to 10s; a crash may then repeat more records"
	}

	return "", ""
}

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
