package objectstore

import (
	"context"
	"sync"
	"time"

	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
)

// gatherTime is how long a listing waits for the other partitions that are due.
const gatherTime = 20 * time.Millisecond

// listing describes one pass through the prefix. The partitions on a node share it, since each has objects everywhere.
type listing struct {
	began    time.Time
	now      time.Time // of the store, at the first page
	requests int
	matches  int // objects of all partitions
	isSorted bool
	// isMissing is blob.Page.IsMissing.
	isMissing bool
}

// listener gets the objects of one partition from a listing.
type listener struct {
	partition int

	mu   sync.Mutex
	take func(blob.Page) (wantsMore bool) // nil once the reader has enough, or has left
}

func (l *listener) offer(page blob.Page) (wantsMore bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.take != nil && !l.take(page) {
		l.take = nil
	}

	return l.take != nil
}

func (l *listener) leave() {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.take = nil
}

// listTogether calls take with the partition's share of each page, until it returns false. The listing begins after this
// call, and take doesn't run after its return.
func (r *reader) listTogether(ctx context.Context, take func(blob.Page) (wantsMore bool)) (listing, error) {
	ours := &listener{partition: r.claim.Partition.PartNumber, take: take}
	defer ours.leave()

	return r.source.listings.Do(ctx, struct{}{}, ours, func(ctx context.Context, all []*listener) (listing, error) {
		return r.source.listFor(ctx, r.store, all)
	})
}

func (s *source) listFor(ctx context.Context, store objectStore, listeners []*listener) (listing, error) {
	result := listing{began: time.Now(), isSorted: true}
	for token, lastKey, isWanted := "", "", true; isWanted; {
		page, err := store.listPage(ctx, s.selection.listPrefix(), token, blob.PageSize)
		if err != nil {
			return result, err
		}

		if result.requests++; result.requests == 1 {
			result.now = page.Now
		}

		result.isMissing = result.isMissing || page.IsMissing
		shares := map[int][]blob.Object{}
		for _, o := range page.Objects {
			result.isSorted, lastKey = result.isSorted && o.IsAfter(lastKey), o.Key
			if s.reads(o) {
				partition := partitionOf(o.Key, s.config.Partitions)
				shares[partition] = append(shares[partition], o)
				result.matches++
			}
		}

		token, isWanted = page.Next, false
		for _, l := range listeners {
			if l.offer(blob.Page{Objects: shares[l.partition], Next: token}) && token != "" {
				isWanted = true
			}
		}
	}

	return result, nil
}

// sharedDue moves a time back to the start of its period, at which the other partitions are due too.
func (s *source) sharedDue(due time.Time, period time.Duration) time.Time {
	if s.config.Partitions == 1 {
		return due
	}

	return due.Add(-(due.Sub(s.created) % period))
}
