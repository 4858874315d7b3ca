package copycheck

import (
	"context"
	"math"
	"time"

	"github.com/mqbridge/mqb/internal/kafka/kafkatopic"
)

// mismatch is the first place where the sides differ. A side that has ended there has no record.
type mismatch struct{ source, target *Record }

// orderedPass compares all records of a partition in their order.
type orderedPass struct {
	*partition
	originals, copies *stream

	// older has the first records of the target, which the source doesn't have.
	older span
	// lacking has the first records of the source, which the target doesn't have. Those from firstYoung on haven't all expired.
	lacking    span
	firstYoung *Record
	// bytesAfterYoung is the size of the source after the last of the lacking records that hasn't expired.
	bytesAfterYoung int64
	// The comparison begins at these offsets.
	sourceFrom, targetFrom int64

	equal int64
	// foreign counts the records of producers that have moved, which neighbors tells from copies.
	foreign        int64
	neighbors      neighborhood
	foreignBetween bool
}

// span is a number of records in a row.
type span struct {
	first Record
	count int64
}

func (s *span) add(record Record) {
	if s.count++; s.count == 1 {
		s.first = record
	}
}

// compareInOrder returns false, and adds no result, if the sides differ and compaction may be the reason.
func (p *partition) compareInOrder(ctx context.Context) (isDecided bool) {
	found := p.findHeads(ctx)
	pass := orderedPass{partition: p, originals: p.source.open(p.source.start), copies: p.target.open(p.target.start)}
	pass.skipHeads(ctx, found)
	first := pass.findMismatch(ctx)
	pass.measureRest(ctx)
	pass.originals.close()
	pass.copies.close()

	difference, hasHeadDifference := pass.judgeHeads()
	// A record between copies may be from another producer, or have a key whose tombstone the route has missed.
	isDoubtful := p.source.hasHole && (pass.foreignBetween || pass.older.count > p.source.start)
	if (first != nil || hasHeadDifference || isDoubtful) && p.isCompacted() {
		return false
	}

	if hasHeadDifference {
		p.add(difference)
	} else {
		p.noteHeads(pass.older.count, pass.lacking.count)
	}

	if p.records = pass.equal; first != nil {
		p.add(pass.explain(ctx, *first))
	}

	p.noteForeign(pass.foreign)
	return true
}

func (o *orderedPass) skipHeads(ctx context.Context, found heads) {
	for o.older.count < found.target && len(o.copies.peek(ctx, 1)) > 0 {
		record, _ := o.copies.next(ctx)
		o.older.add(record)
		o.targetFrom = record.Offset + 1
	}

	// An empty target shows no head, but it may have deleted all that has expired.
	isEmptied := len(o.copies.peek(ctx, 1)) == 0 && o.older.count == 0
	for o.originals.hasMoreInBounds(ctx) {
		record := o.originals.peek(ctx, 1)[0]
		isExpired := o.mayHaveExpired(record)
		if o.lacking.count >= found.source && (!isEmptied || !isExpired) {
			return
		}

		o.originals.skip(1)
		o.lacking.add(record)
		o.sourceFrom = record.Offset + 1
		o.bytesAfterYoung += int64(record.StoredBytes)
		if !isExpired {
			o.bytesAfterYoung = 0
			if o.firstYoung == nil {
				o.firstYoung = new(record)
			}
		}
	}
}

func (o *orderedPass) findMismatch(ctx context.Context) *mismatch {
	for o.originals.hasMoreInBounds(ctx) {
		originals, copies := o.originals.peek(ctx, 1), o.copies.peek(ctx, 1)
		switch {
		case len(copies) == 0 && o.awaitCopies(ctx, o.copies):
		case len(copies) == 0:
			return &mismatch{source: new(originals[0])}
		case originals[0].Content == copies[0].Content:
			o.skipEqual(originals, copies)
		case !o.skipForeign(ctx, copies[0]):
			return &mismatch{new(o.originals.peek(ctx, 1)[0]), new(copies[0])}
		}
	}

	// The bounds of the target were taken first, so they have no copy of a later record.
	for o.copies.hasMoreInBounds(ctx) {
		if record := o.copies.peek(ctx, 1)[0]; !o.skipForeign(ctx, record) {
			return &mismatch{target: &record}
		}
	}

	return nil
}

func (o *orderedPass) skipEqual(originals, copies []Record) {
	n := equalPrefix(originals, copies)
	for originals[n-1].Offset >= o.source.end {
		n--
	}

	for _, record := range originals[:n] {
		o.bytesAfterYoung += int64(record.StoredBytes)
	}

	if o.options.HasMoved {
		o.neighbors.pass(originals[:n])
		o.foreignBetween = o.foreign > 0
	}

	o.noteProgress(copies[n-1])
	o.equal += int64(n)
	o.originals.skip(n)
	o.copies.skip(n)
}

// skipForeign drops a record of a producer that has moved.
func (o *orderedPass) skipForeign(ctx context.Context, record Record) bool {
	if !o.options.HasMoved || o.neighbors.has(record, o.originals.window(ctx)) {
		return false
	}

	o.foreign++
	o.copies.skip(1)
	return true
}

// measureRest reads on while the size of the source may still explain the lacking records.
func (o *orderedPass) measureRest(ctx context.Context) {
	for o.originals.resume(); o.firstYoung != nil && o.deletesBySize() && !o.isBeyondSize(o.bytesAfterYoung); {
		record, ok := o.originals.next(ctx)
		if !ok {
			return
		}

		o.bytesAfterYoung += int64(record.StoredBytes)
	}
}

// judgeHeads returns a difference unless retention explains the heads.
func (o *orderedPass) judgeHeads() (Finding, bool) {
	switch {
	case o.older.count > o.source.start && !o.options.HasMoved:
		return o.foreignHead(o.older.first), true
	case o.lacking.count == 0:
		return Finding{}, false
	case o.target.start == 0 || o.older.count > 0:
		return o.missingHead(o.lacking.first), true
	case o.firstYoung != nil && !o.isBeyondSize(o.bytesAfterYoung):
		difference := o.missingHead(*o.firstYoung)
		if o.deletesBySize() {
			difference.Advice = "a copy that is less compressed reaches retention.bytes sooner, so first raise that or set compression.type in producer_options; then " + difference.Advice
		}

		return difference, true
	}

	return Finding{}, false
}

// explain counts how often each side has the two records. That needs another pass, but no guess about what follows them.
func (o *orderedPass) explain(ctx context.Context, at mismatch) Finding {
	if at.target == nil {
		return o.behind(*at.source)
	}

	// These are the counts of the source's record, and of the target's.
	var inSource, inTarget [2]int64
	count := func(counts *[2]int64) func(Record) {
		return func(record Record) {
			for i, wanted := range []*Record{at.source, at.target} {
				if wanted != nil && wanted.Content == record.Content {
					counts[i]++
				}
			}
		}
	}

	// The mirror may have written the two records after the bounds were taken.
	o.target.end = max(o.target.end, o.target.lastRead+1)
	o.target.each(ctx, max(o.targetFrom, o.target.start), count(&inTarget))
	o.source.end = max(o.source.end, o.source.lastRead+1)
	o.source.each(ctx, max(o.sourceFrom, o.source.start), count(&inSource))

	isLacking, isSurplus := inTarget[0] < inSource[0], inTarget[1] > inSource[1] || at.source == nil
	switch {
	case isSurplus && inSource[1] > 0:
		return o.repeated(*at.target)
	case isSurplus && isLacking:
		return o.changed(*at.source, *at.target)
	case isSurplus:
		return o.extra(*at.target)
	case isLacking:
		return o.missing(*at.source)
	}

	return o.misordered(*at.source, *at.target)
}

// mayHaveExpired reports whether the target has deleted records, and retention.ms lets the source delete this one.
func (p *partition) mayHaveExpired(record Record) bool {
	return p.target.start > 0 && p.retention != nil && time.Now().UnixMilli()-record.Time > p.retention.Retains(kafkatopic.RetentionTime)
}

// deletesBySize reports whether the target may have deleted records by a retention.bytes that the source has too.
func (p *partition) deletesBySize() bool {
	return p.target.start > 0 && p.isBeyondSize(math.MaxInt64-1)
}

// isBeyondSize reports whether retention.bytes lets the source delete a record that so many bytes follow.
func (p *partition) isBeyondSize(bytes int64) bool {
	return p.retention != nil && p.retention.Retains(kafkatopic.RetentionBytes) <= bytes
}

// neighborhood knows the records of the source around the place of a comparison. A record of the target that is among them
// isn't from another producer: it is repeated, or the target lacks those before it.
type neighborhood struct {
	passed []Record
	set    contentSet
	// sinceSet counts the records that were passed after the set was made.
	sinceSet int
}

func (n *neighborhood) pass(records []Record) {
	if n.passed = append(n.passed, records...); len(n.passed) > 2*windowRecords {
		n.passed = append(n.passed[:0], n.passed[len(n.passed)-windowRecords:]...)
	}

	n.sinceSet += len(records)
}

func (n *neighborhood) has(record Record, ahead []Record) bool {
	if n.set == nil || n.sinceSet > windowRecords/2 {
		n.set, n.sinceSet = setOf(n.passed).add(ahead), 0
	}

	return n.set.has(record)
}
