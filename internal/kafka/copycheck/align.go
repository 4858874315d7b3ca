package copycheck

import (
	"context"
	"slices"
)

// windowRecords is how far a comparison looks ahead. A longer run of identical records at the start of a log can
// cause a false alarm, if only one side has deleted some of them.
const windowRecords = 4096

type contentSet map[Content]struct{}

func (c contentSet) add(records []Record) contentSet {
	for _, record := range records {
		c[record.Content] = struct{}{}
	}

	return c
}

func setOf(records []Record) contentSet { return make(contentSet, len(records)).add(records) }

func (c contentSet) has(record Record) bool {
	_, ok := c[record.Content]
	return ok
}

// firstIn returns the index of the first record that the set has, or -1.
func (c contentSet) firstIn(records []Record) int { return slices.IndexFunc(records, c.has) }

// equalPrefix counts the records with which both lists begin.
func equalPrefix(a, b []Record) (n int) {
	for n < min(len(a), len(b)) && a[n].Content == b[n].Content {
		n++
	}

	return n
}

// isSimilar reports whether one record is probably the other one with a change.
func isSimilar(a, b Record) bool { return len(a.differencesFrom(b.Content)) <= 1 }

// heads counts the records that come before the first one of both sides. Each side deletes old records in its own time.
type heads struct{ source, target int64 }

// findHeads searches each side for the beginning of the other one. It does both by turns, so it reads little more than the heads.
func (p *partition) findHeads(ctx context.Context) heads {
	source, target := p.source.open(p.source.start), p.target.open(p.target.start)
	defer source.close()
	defer target.close()

	if first := source.peek(ctx, 1); len(first) > 0 && !p.mayHaveExpired(first[0]) {
		target.await(ctx, p.deadline)
	}

	// The source is read last, so it has the original of each copy.
	targetHead := slices.Clone(target.window(ctx))
	source.resume()
	sourceHead := slices.Clone(source.window(ctx))
	if len(sourceHead) > 0 && equalPrefix(sourceHead, targetHead) == len(sourceHead) {
		return heads{}
	}

	var passed heads
	inSource, inTarget := setOf(sourceHead), setOf(targetHead)
	for {
		if records := target.window(ctx); inSource.firstIn(records) >= 0 {
			found := p.alignWindows(sourceHead, records, passed.target)
			return heads{found.source, found.target + passed.target}
		}

		if records := source.window(ctx); inTarget.firstIn(records) >= 0 {
			found := p.alignWindows(records, targetHead, 0)
			return heads{found.source + passed.source, found.target}
		}

		// Half a window stays, so that the records before a match are seen with it.
		before := passed
		passed.target += skipInBounds(ctx, target, windowRecords/2)
		if len(targetHead) > 0 {
			passed.source += skipInBounds(ctx, source, windowRecords/2)
		}

		if passed == before {
			break
		}
	}

	// The sides have no record in common.
	if len(sourceHead) > 0 && len(targetHead) > 0 && isSimilar(sourceHead[0], targetHead[0]) {
		return heads{}
	}

	return heads{target: passed.target}
}

func skipInBounds(ctx context.Context, records *stream, limit int64) (n int64) {
	for ; n < limit && records.hasMoreInBounds(ctx); n++ {
		records.skip(1)
	}

	return n
}

// alignWindows finds the heads of two lists that have a record in common. The target's head follows some older records.
func (p *partition) alignWindows(source, target []Record, older int64) heads {
	s, t := setOf(target).firstIn(source), setOf(source).firstIn(target)
	if n := min(s, t); n > 0 && isSimilar(source[s-n], target[t-n]) {
		s, t = s-n, t-n
	}

	// One side may have deleted some of several identical records.
	if shift := bestShift(target[t:], source[s:]); older+int64(t+shift) <= p.source.start {
		t += shift
	}

	if p.target.start > 0 {
		s += bestShift(source[s:], target[t:])
	}

	return heads{int64(s), int64(t)}
}

// bestShift returns how many of the first records to drop, so that the rest agrees longest with other. It drops only
// records of the first one's time, since it must not drop a second copy.
func bestShift(records, other []Record) (best int) {
	const convincing = 8 // different records in a row
	longest := equalPrefix(records, other)
	if len(setOf(records[:longest])) >= convincing {
		return 0
	}

	for shift := 1; shift < len(records) && records[shift].Time == records[0].Time; shift++ {
		// A shift that helps only for a moment would hide two records that are swapped.
		if n := equalPrefix(records[shift:], other); n > longest && (longest > 0 || n == min(len(records)-shift, len(other))) {
			best, longest = shift, n
		}
	}

	return best
}
