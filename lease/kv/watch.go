package kv

import (
	"context"
	"slices"
	"sort"
	"strings"

	"github.com/mqbridge/mqb/lease"
)

// history contains the last changes, bounded in events and bytes (invariant 8). A watch
// is a position in it and needs no buffer.
type history struct {
	maxEvents, maxBytes int

	revisions     []revisionChange // ascending and without gaps
	events, bytes int
	compacted     int64 // the last revision that was removed
}

type revisionChange struct {
	rev    int64
	bytes  int
	events []lease.Event
}

func (h *history) addRevision(rev int64, events []lease.Event) {
	added := revisionChange{rev: rev, events: events}
	for i := range events {
		added.bytes += len(events[i].KV.Key) + len(events[i].KV.Value)
	}

	h.revisions = append(h.revisions, added)
	h.events += len(events)
	h.bytes += added.bytes
	drop := 0
	for h.events > h.maxEvents || h.bytes > h.maxBytes {
		old := &h.revisions[drop]
		h.events -= len(old.events)
		h.bytes -= old.bytes
		h.compacted = old.rev
		*old = revisionChange{} // release the values, since the array may stay in use
		drop++
	}

	h.revisions = h.revisions[drop:]
}

// reset removes everything up to rev.
func (h *history) reset(rev int64) {
	h.revisions, h.events, h.bytes, h.compacted = nil, 0, 0, rev
}

// changesSince returns changes at or after revision from. The result stays valid, since
// changes are immutable and their headers are copied.
func (h *history) changesSince(from int64) []revisionChange {
	i := sort.Search(len(h.revisions), func(i int) bool { return h.revisions[i].rev >= from })
	rest := h.revisions[i:]

	return slices.Clone(rest[:min(len(rest), maxWatchBatch)])
}

// maxWatchBatch is how many revisions a watch takes from the history at once. A slow
// receiver keeps this many in memory, even after the history has removed them.
const maxWatchBatch = 64

// Watch returns the changes under prefix at or after revision from. A receiver that is
// too slow for the history gets ErrCompacted. It never blocks the store.
func (s *Store) Watch(ctx context.Context, prefix string, from int64) <-chan lease.WatchResponse {
	out := make(chan lease.WatchResponse, 16)
	go func() {
		defer close(out)
		send := func(r lease.WatchResponse) bool {
			select {
			case out <- r:
				return true
			case <-ctx.Done():
				return false
			case <-s.ended:
				return false
			}
		}
		next := max(from, 1)
		for {
			s.mu.RLock()
			compacted, closed, changed := s.history.compacted, s.closed, s.changed.Changed()
			news := s.history.changesSince(next)
			s.mu.RUnlock()
			if closed || ctx.Err() != nil {
				return
			}

			if next <= compacted {
				send(lease.WatchResponse{Revision: compacted, Err: lease.ErrCompacted})
				return
			}

			for _, change := range news {
				next = change.rev + 1
				if events := filterPrefix(prefix, change.events); len(events) > 0 {
					if !send(lease.WatchResponse{Revision: change.rev, Events: events}) {
						return
					}
				}
			}

			if len(news) > 0 {
				continue
			}

			select {
			case <-changed:
			case <-ctx.Done():
				return
			case <-s.ended:
				return
			}
		}
	}()
	return out
}

// filterPrefix returns the events of keys with the prefix. It returns the same slice if
// all events match.
func filterPrefix(prefix string, events []lease.Event) []lease.Event {
	matching := 0
	for i := range events {
		if strings.HasPrefix(events[i].KV.Key, prefix) {
			matching++
		}
	}

	if matching == len(events) || matching == 0 {
		return events[:matching]
	}

	out := make([]lease.Event, 0, matching)
	for i := range events {
		if strings.HasPrefix(events[i].KV.Key, prefix) {
			out = append(out, events[i])
		}
	}

	return out
}
