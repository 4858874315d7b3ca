package copycheck

import (
	"cmp"
	"context"
	"slices"
)

// tailOffsets is how far before the end of a log a quick check looks for the last record. Transactions end with markers.
const tailOffsets = 64

// compareEnds reads a few records at the start and at the end of each side. It can't prove a copy, but most accidents show there.
func (p *partition) compareEnds(ctx context.Context) {
	originals, copies := p.source.open(p.source.start), p.target.open(p.target.start)
	defer originals.close()
	defer copies.close()

	if !originals.hasMoreInBounds(ctx) {
		return
	}

	source := originals.peek(ctx, 1)
	if !p.mayHaveExpired(source[0]) {
		copies.await(ctx, p.deadline)
	}

	switch target := copies.peek(ctx, 1); {
	case p.isCompacted() || p.mayHaveExpired(source[0]):
	case len(target) == 0:
		p.add(p.behind(source[0]))
	case source[0].Content != target[0].Content && source[0].Key == target[0].Key && source[0].Value == target[0].Value && p.source.start == 0 && p.target.start == 0:
		p.add(p.changed(source[0], target[0]))
	case p.lacksFirst(source, target):
		p.add(p.missingHead(source[0]))
	case p.source.start == 0 && source[0].Content != target[0].Content && !p.options.HasMoved && p.target.start == 0:
		p.add(p.foreignHead(target[0]))
	}

	if len(p.findings) == 0 && !p.options.HasMoved && !p.options.SkipsLag {
		p.compareLast(ctx)
	}
}

// lacksFirst reports whether the first records of the target show that it lacks the first one of the source.
func (p *partition) lacksFirst(source, target []Record) bool {
	if setOf(target).has(source[0]) || p.deletesBySize() {
		return false
	}

	// Otherwise the target may begin with records that the source has deleted, and those aren't all younger.
	byTime := func(a, b Record) int { return cmp.Compare(a.Time, b.Time) }
	return p.source.start == 0 || setOf(source).has(target[0]) || slices.MinFunc(target, byTime).Time > slices.MaxFunc(source, byTime).Time
}

// compareLast waits until the target has the last record of the source.
func (p *partition) compareLast(ctx context.Context) {
	var last *Record
	p.source.each(ctx, max(p.source.start, p.source.end-tailOffsets), func(record Record) { last = &record })
	if last == nil || p.mayHaveExpired(*last) || p.mayCompact && last.Value == null {
		return
	}

	copies := p.target.open(max(p.target.start, p.target.end-tailOffsets))
	defer copies.close()

	for len(copies.peek(ctx, 1)) > 0 || p.awaitCopies(ctx, copies) {
		if record, _ := copies.next(ctx); record.Content == last.Content {
			return
		}
	}

	p.add(p.endsOtherwise(*last))
}
