package verify

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
)

const (
	rowsPerBucket = 16
	// minBuckets also serves a large table whose size is unknown.
	minBuckets, maxBuckets = 1 << 14, 1 << 19
	// maxGroups and maxListedBytes limit the temporary files of one pass.
	maxGroups, maxListedBytes = 128, 1 << 30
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
	err := c.scanBoth(ctx, func(from *side) func(db.Row) {
		sums := b.target
		if from.isSource {
			sums = b.source
		}

		clear(sums)
		return func(row db.Row) { from.addTo(sums, row) }
	})

	for i := range b.source {
		if c.report.Rows += b.source[i].rows; b.source[i].checksum != b.target[i].checksum {
			b.open = append(b.open, i)
		}
	}

	return b, err
}

// bucketGroup has as many open buckets as fit into memory, but at least one.
type bucketGroup struct {
	buckets        []int
	source, target keyList
}

func (g *bucketGroup) on(from *side) *keyList {
	if from.isSource {
		return &g.source
	}

	return &g.target
}

func (g *bucketGroup) close() {
	g.source.close()
	g.target.close()
}

// take returns the open buckets for one pass. groupOf has nil for all others.
func (b *buckets) take(memory int64) (groups, groupOf []*bucketGroup) {
	groupOf = make([]*bucketGroup, len(b.source))
	for listed := int64(0); len(b.open) > 0 && len(groups) < maxGroups && listed < maxListedBytes; {
		group := &bucketGroup{}
		groups = append(groups, group)
		for free := memory; free > 0 && len(b.open) > 0; b.open = b.open[1:] {
			next := b.open[0]
			groupOf[next], group.buckets = group, append(group.buckets, next)

			bytes, rows := b.source[next].bytes+b.target[next].bytes, b.source[next].rows+b.target[next].rows
			free, listed = free-bytes, listed+bytes-rows*(suspectBytes-entryBytes)
		}
	}

	return groups, groupOf
}

// searchBuckets reads both sides again, and finds the differences in open buckets. After a slow scan of a table that
// is in use, most buckets are open. So all groups but the first wait in files, instead of taking a pass each.
func (c *comparison) searchBuckets(ctx context.Context, b *buckets) error {
	groups, groupOf := b.take(c.Memory)
	for _, group := range groups {
		defer group.close()
	}

	err := c.scanBoth(ctx, func(from *side) func(db.Row) {
		for i, group := range groups {
			group.on(from).reset(i == 0)
		}

		return func(row db.Row) {
			id := from.identify(row)
			if group := groupOf[bucketOf(id, len(groupOf))]; group != nil {
				group.on(from).add(from, id, row)
			}
		}
	})
	if err != nil {
		return err
	}

	for _, group := range groups {
		if !c.hasRoom() || !group.source.isComplete() || !group.target.isComplete() {
			b.open = append(b.open, group.buckets...)
		} else if err := c.searchGroup(ctx, group); err != nil {
			return err
		}
	}

	return nil
}

func (c *comparison) hasRoom() bool { return sizeOf(c.differences) < c.Memory/differenceShare }

func (c *comparison) searchGroup(ctx context.Context, group *bucketGroup) error {
	found := map[keyID]*suspect{}
	if err := errors.Join(group.source.readInto(found, c.source), group.target.readInto(found, c.target)); err != nil {
		return fmt.Errorf("read keys from a temporary file: %w", err)
	}

	group.close()
	suspects := slices.DeleteFunc(slices.Collect(maps.Values(found)), (*suspect).isEqual)
	c.translateKeys(suspects)

	confirmed, err := c.confirm(ctx, suspects, stillRounds)
	c.differences = append(c.differences, confirmed...)
	return err
}
