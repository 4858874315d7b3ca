//go:build servers

package lives

import (
	"maps"
	"math/rand/v2"
	"slices"
)

// history is the life of one mirror. Its seed also decides the details of each event.
type history struct {
	Seed uint64
	routeOptions
	// Before happens before the route first starts.
	Before, Events []event
	Rehearsal      bool
	FailBack       bool
	Plants         []string
}

type routeOptions struct {
	InCluster, Transactions, Groups, SetsHeader, FollowsSettings bool
	// OneTopic names a topic instead of a pattern, which turns like_source off unless there are groups.
	OneTopic bool
	Prefix   string
}

type event struct {
	Kind string
	// During happens while the route is down.
	During []event
}

// The kinds of events, with their weights.
var (
	eventsBefore = map[string]int{"write": 3, "create topic": 2, "delete records": 2, "compact source": 2, "change setting": 1, "write megabytes": 1}

	eventsRunning = map[string]int{
		"write": 8, "write megabytes": 2, "create topic": 2, "add partitions": 3, "change setting": 4, "delete records": 3, "expire": 3,
		"expire in a new topic": 2, "compact both": 2, "compact source": 2, "compact target": 3,
		"recreate source": 1, "recreate target": 1, "outgrow a new topic": 3, "crash": 3, "outage": 6, "reset": 1,
	}

	eventsDown = map[string]int{
		"write": 6, "create topic": 1, "add partitions": 2, "change setting": 2, "delete records": 3, "purge": 3,
		"compact source": 3, "recreate source": 1, "recreate target": 1,
	}
)

func eventKinds() []string {
	return slices.Concat(slices.Collect(maps.Keys(eventsRunning)), slices.Collect(maps.Keys(eventsDown)), []string{"resume after a gap", "copy again"})
}

// dice draws from a seed.
type dice struct{ *rand.Rand }

func (d dice) oneIn(n int) bool { return d.IntN(n) == 0 }

func pick[T any](d dice, choices ...T) T { return choices[d.IntN(len(choices))] }

func drawHistory(seed uint64) history {
	d := dice{rand.New(rand.NewPCG(seed, 0))}
	h := history{Seed: seed, Rehearsal: d.oneIn(10), FailBack: d.oneIn(3)}
	h.routeOptions = routeOptions{
		InCluster: d.oneIn(4), Transactions: h.FailBack || !d.oneIn(5), SetsHeader: d.oneIn(5), FollowsSettings: d.oneIn(3), OneTopic: d.oneIn(6),
	}

	h.Groups = h.Transactions && d.oneIn(2)
	if !h.FailBack && d.oneIn(3) {
		h.Prefix = "copy."
	}

	h.Before = drawEvents(d, eventsBefore, d.IntN(3))
	h.Events = drawEvents(d, eventsRunning, 3+d.IntN(5))

	// The kinds take turns, so that each long run has all of them.
	if !d.oneIn(5) {
		for _, turn := range []uint64{seed, seed + 5, seed + 9} {
			h.Plants = append(h.Plants, plantKinds[turn%uint64(len(plantKinds))])
		}
	}

	return h
}

func drawEvents(d dice, weights map[string]int, count int) []event {
	var kinds []string
	for _, kind := range slices.Sorted(maps.Keys(weights)) {
		kinds = append(kinds, slices.Repeat([]string{kind}, weights[kind])...)
	}

	events := make([]event, count)
	for i := range events {
		if events[i].Kind = pick(d, kinds...); events[i].Kind == "outage" {
			events[i].During = drawEvents(d, eventsDown, 1+d.IntN(3))
		}
	}

	return events
}

const (
	week  = "604800000"
	month = "2592000000"
)

func drawSettings(d dice) settings {
	drawn := pick(d,
		settings{"retention.ms": month},
		settings{"retention.ms": month, "segment.ms": month},
		settings{"retention.bytes": "1000000"},
		settings{"cleanup.policy": "compact"},
		settings{"cleanup.policy": "compact", "delete.retention.ms": "0"},
		settings{"cleanup.policy": "compact,delete", "retention.ms": "-1"},
	)
	drawn["compression.type"] = pick(d, "producer", "producer", "producer", "uncompressed", "zstd", "gzip")

	return drawn
}

func drawChange(d dice) settings {
	return pick(d,
		settings{"retention.ms": "-1"}, settings{"retention.ms": "1728000000"}, settings{"retention.ms": "5184000000"},
		settings{"retention.bytes": "-1"}, settings{"retention.bytes": "50000000"},
		settings{"cleanup.policy": "compact"}, settings{"cleanup.policy": "delete"}, settings{"delete.retention.ms": week},
		settings{"compression.type": "lz4"}, settings{"max.message.bytes": "2000000"},
	)
}
