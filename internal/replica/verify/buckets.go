package verify

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/mqbridge/mqb/internal/db"
)

const (
	rowsPerBucket = 16
	// minBuckets also serves a large table whose size is unknown.
	minBuckets, maxBuckets = 1 << 14, 1 << 19
)

// checksum stands for a multiset of rows. A sum doesn't depend on their order, and unlike XOR it keeps pairs
// of equal rows.
type checksum struct {
	rows int64
	sum  uint64
}

func (c *checksum) add(hash uint64) { c.rows, c.sum = c.rows+1, c.sum+hash }

// bucket has the rows of one side whose keys have some hashes.
type bucket struct {
	checksum
	// bytes is the memory that they would take as suspects.
	bytes int64
}

// buckets is the result of the first pass.
type buckets struct {
	source, target []bucket
	// open has those that differ and haven't been searched yet.
	open []int
}

func bucketOf(id keyID, count int) int { return int(id.Hi % uint64(count)) }

func (s *side) addTo(buckets []bucket, row db.Row) {
	id := s.identify(row)
	b := &buckets[bucketOf(id, len(buckets))]
	b.add(s.hash(id, row))
	b.bytes += suspectBytes + s.keyBytes(row)
}

// findBuckets is the first pass. It allocates nothing for a row.
func (c *comparison) findBuckets(ctx context.Context) (*buckets, error) {
	count := min(max(c.From.Rows/rowsPerBucket, minBuckets), maxBuckets)
	b := &buckets{source: make([]bucket, count), target: make([]bucket, count)}
	err := c.withSnapshot(ctx, func(rows db.Rows) error {
		return c.scanBoth(ctx, rows, func(row db.Row) { c.source.addTo(b.source, row) }, func(row db.Row) { c.target.addTo(b.target, row) })
	})

	for i := range b.source {
		if c.report.Rows += b.source[i].rows; b.source[i].checksum != b.target[i].checksum {
			b.open = append(b.open, i)
		}
	}

	return b, err
}

// take marks the next open buckets, as many as fit into some memory but at least one.
func (b *buckets) take(memory int64) (isTaken []bool) {
	isTaken = make([]bool, len(b.source))
	for memory > 0 && len(b.open) > 0 {
		next := b.open[0]
		isTaken[next], b.open = true, b.open[1:]
		memory -= b.source[next].bytes + b.target[next].bytes
	}

	return isTaken
}

// findSuspects reads both sides again, and returns the keys in some buckets whose rows differ.
func (c *comparison) findSuspects(ctx context.Context, isTaken []bool) ([]*suspect, error) {
	var mu sync.Mutex
	found := map[keyID]*suspect{}
	collect := func(from *side) func(db.Row) {
		return func(row db.Row) {
			id := from.identify(row)
			if !isTaken[bucketOf(id, len(isTaken))] {
				return
			}

			mu.Lock()
			defer mu.Unlock()
			if found[id] == nil {
				found[id] = &suspect{id: id}
			}

			found[id].see(from, row)
		}
	}

	err := c.withSnapshot(ctx, func(rows db.Rows) error { return c.scanBoth(ctx, rows, collect(c.source), collect(c.target)) })
	return slices.DeleteFunc(slices.Collect(maps.Values(found)), (*suspect).isEqual), err
}
