package httpbulk

import (
	"cmp"
	"slices"
)

// groupEntries sorts the entries so that they need few requests. The changes of each document keep their order.
func (w *writer) groupEntries() {
	// A request has one destination. A rewrite may have two, so nothing passes it.
	if w.destinations != nil {
		forEachRun(w.entries, func(e entry) bool { return e.change != changeRewrite }, func(run []entry) {
			slices.SortStableFunc(run, func(a, b entry) int { return cmp.Compare(a.destination, b.destination) })
		})
	}

	forEachRun(w.entries, func(e entry) bool { return e.change == changeWrite || e.change == changeMerge }, w.groupMerges)
}

// groupMerges puts writes into even rounds and merges into odd ones, each as early as its document allows.
// Otherwise a table with both small and large rows would need a request for almost each change.
func (w *writer) groupMerges(run []entry) {
	if !slices.ContainsFunc(run, func(e entry) bool { return e.change != run[0].change }) {
		return
	}

	rounds := make(map[string]int, len(run)) // the latest of each id
	for n := range run {
		id := idText(w.encoder.findID(w.batch, run[n].index))
		if (rounds[id]%2 == 1) != (run[n].change == changeMerge) {
			rounds[id]++
		}

		run[n].round = rounds[id]
	}

	slices.SortStableFunc(run, func(a, b entry) int { return cmp.Or(cmp.Compare(a.destination, b.destination), a.round-b.round) })
}

// forEachRun calls do for each stretch of entries that all match.
func forEachRun(entries []entry, matches func(entry) bool, do func(run []entry)) {
	start := 0
	for n, e := range entries {
		if !matches(e) {
			do(entries[start:n])
			start = n + 1
		}
	}

	do(entries[start:])
}
