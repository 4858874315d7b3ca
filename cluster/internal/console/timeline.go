package console

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/lease"
)

const (
	minSpan = 20 * time.Second
	maxSpan = 365 * 24 * time.Hour
	// maxTicks is the highest number of times on the axis.
	maxTicks = 6
)

// tickSteps are the distances between the times on the axis.
var tickSteps = []time.Duration{
	5 * time.Second, 10 * time.Second, 15 * time.Second, 30 * time.Second, time.Minute, 2 * time.Minute, 5 * time.Minute, 15 * time.Minute,
	30 * time.Minute, time.Hour, 2 * time.Hour, 6 * time.Hour, 12 * time.Hour, 24 * time.Hour, 48 * time.Hour, 7 * 24 * time.Hour, 21 * 24 * time.Hour, 70 * 24 * time.Hour,
}

// Endings of a run, as the style sheet names them.
const (
	endingOpen   = "open"
	endingClean  = "clean"
	endingLost   = "lost"
	endingFailed = "failed"
	// endingUnknown is that of a lost run without a successor, which would record the time.
	endingUnknown = "unknown"
)

// window is the time that the lanes show. All times come from the clocks of the nodes.
type window struct {
	From, Until time.Time
	// EndsNow is false if the window stays in the past.
	EndsNow bool
	now     time.Time
}

// extent is a place in the window, in percent of its width.
type extent struct{ Left, Width float64 }

type lane struct {
	api.Lease
	ID, Label, Tone string
	Bars            []bar
	Marks           []refusalMark
	// Failing covers the time since the partition began to fail.
	Failing *extent
}

type bar struct {
	api.Run
	extent
	Tint   int
	Ending string
}

// refusalMark reaches from the end of a run to its refused write.
type refusalMark struct {
	api.Run
	extent
}

// End is the place of the refusal. If it is too far to the right, the label comes before it.
func (m refusalMark) End() float64 { return m.Left + m.Width }

type tick struct {
	Time time.Time
	Left float64
	// FitsPhone is true for every other tick, if it is far from the edges.
	FitsPhone bool
}

// chooseWindow fits the window to the runs, unless span is given. until may be zero.
func chooseWindow(partitions []partitionRuns, span time.Duration, until, now time.Time) window {
	w := window{Until: now, EndsNow: true, now: now}
	if !until.IsZero() && until.Before(now) {
		w.Until, w.EndsNow = until, false
	}

	if span <= 0 {
		first := now
		for _, p := range partitions {
			if len(p.runs) > 0 && p.runs[0].From.Before(first) {
				first = p.runs[0].From
			}
		}

		span = min(w.Until.Sub(first), maxSpan) / 50 * 51
	}

	w.From = w.Until.Add(-min(max(span, minSpan), maxSpan))
	return w
}

// place returns the position of a time, limited to the window.
func (w window) place(t time.Time) float64 {
	share := float64(t.Sub(w.From)) / float64(w.Until.Sub(w.From))
	return math.Round(min(max(share, 0), 1)*1e4) / 100
}

// cover reports false if the times are outside the window.
func (w window) cover(from, until time.Time) (extent, bool) {
	left := w.place(from)
	return extent{left, math.Round(max(0, w.place(until)-left)*100) / 100}, !until.Before(w.From) && !from.After(w.Until)
}

// Ticks returns round times, except those so close to an edge that their labels wouldn't fit.
func (w window) Ticks() (ticks []tick) {
	step := tickSteps[slices.IndexFunc(tickSteps, func(step time.Duration) bool { return step*maxTicks >= w.Until.Sub(w.From) })]
	for t := w.From.Truncate(step).Add(step); t.Before(w.Until); t = t.Add(step) {
		if left := w.place(t); left > 5 && left < 90 {
			ticks = append(ticks, tick{t, left, left > 10 && left < 78 && t.Truncate(2*step).Equal(t)})
		}
	}

	return ticks
}

// ShowsSeconds reports whether the labels of the axis need seconds.
func (w window) ShowsSeconds() bool { return w.Until.Sub(w.From) <= maxTicks*30*time.Second }

func (w window) drawLane(p partitionRuns, tint func(node string) int) lane {
	drawn := lane{Lease: p.Lease, ID: elementID("lane", p.Route, p.Partition)}
	drawn.Label, drawn.Tone = describeLease(p.Lease)

	for _, run := range p.runs {
		until := run.Until
		if until.IsZero() {
			until = w.now
		}

		if place, ok := w.cover(run.From, until); ok {
			ending := endingOf(run)
			if run.End != "" && run.Until.IsZero() {
				ending = endingUnknown
			} else if until.After(w.Until) {
				ending = endingOpen
			}

			drawn.Bars = append(drawn.Bars, bar{run, place, tint(run.Node), ending})
		}

		if run.Refusal != nil && !run.Refusal.Time.After(w.Until) {
			// A run that reports its own end has ended with the refusal. It has been stale since the next one began.
			stale := run.Refusal.Time
			if at := slices.IndexFunc(p.runs, func(next api.Run) bool { return next.Epoch > run.Epoch }); at >= 0 && p.runs[at].From.Before(stale) {
				stale = p.runs[at].From
			}

			if place, ok := w.cover(stale, run.Refusal.Time); ok {
				drawn.Marks = append(drawn.Marks, refusalMark{run, place})
			}
		}
	}

	if place, ok := w.cover(p.FailingSince, w.now); ok && !p.FailingSince.IsZero() {
		drawn.Failing = &place
	}

	return drawn
}

// endingOf reads the first word of the reason, which is stored with the history and so doesn't change.
func endingOf(run api.Run) string {
	switch word, _, _ := strings.Cut(run.End, ":"); {
	case run.End == "":
		return endingOpen
	case run.End == lease.EndLost, word == "gate", word == "fence":
		return endingLost
	case word == "done", word == "released", word == "drained", word == "ended":
		return endingClean
	}

	return endingFailed
}
