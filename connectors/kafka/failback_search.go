package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/internal/kafka/copycheck"
)

const (
	// firstDepth is how many offsets the first round of a search reads at the end of each log.
	firstDepth = 2048
	// maxOriginals bounds the offsets of the source that a search remembers. So it is also the largest lag that the mirror may have had.
	maxOriginals = 128 << 10
	// enoughAnchors is how many unique records a search matches before it trusts their order.
	enoughAnchors = 1000
)

// endOfCopies is the result of a search.
type endOfCopies struct {
	offset int64
	// uncopied counts the originals after the last one that has a copy.
	uncopied int
}

// findEndOfCopies returns the offset after the last record of copies that came from originals. A faithful copy has no mark, so
// this compares the ends of both logs, and reads further back until it has enough evidence. The error is a blockedError if
// the records don't tell.
func findEndOfCopies(ctx context.Context, copies, originals *committedLog, isCompacted bool) (end endOfCopies, err error) {
	if originals.end == 0 || copies.start == copies.end {
		return endOfCopies{offset: copies.start}, nil
	}

	for depth := int64(firstDepth); ; depth *= 4 {
		firstOriginal, firstCopy := max(originals.start, originals.end-min(depth, maxOriginals)), max(copies.start, copies.end-depth)
		aligned := newAlignment(firstOriginal == 0, isCompacted)
		if err := originals.visitFrom(ctx, firstOriginal, func(r *kgo.Record) { aligned.addOriginal(traceOf(r)) }); err != nil {
			return end, err
		}

		if err := copies.visitFrom(ctx, firstCopy, func(r *kgo.Record) { aligned.addCandidate(traceOf(r)) }); err != nil {
			return end, err
		}

		hasAllOriginals := firstOriginal == originals.start || depth >= maxOriginals
		isExhausted := hasAllOriginals && (firstCopy == copies.start || len(aligned.originals) == 0 && aligned.candidates > 0)
		if isExhausted || aligned.anchors >= enoughAnchors {
			offset, err := aligned.end(firstCopy)
			return endOfCopies{offset, len(aligned.originals) - aligned.next}, err
		}
	}
}

// recordTrace is what a search keeps of a record.
type recordTrace struct {
	copycheck.Content
	offset, producer int64
	isTransactional  bool
}

func traceOf(record *kgo.Record) recordTrace {
	var digester copycheck.Digester
	content := digester.Content(record.Key, record.Value, record.Timestamp.UnixMilli())
	for _, header := range record.Headers {
		if header.Key != headerOrigin && !isOwnMetadata(header.Key) {
			digester.AddHeader(&content, header.Key, header.Value)
		}
	}

	return recordTrace{content, record.Offset, record.ProducerID, record.Attrs.IsTransactional()}
}

// noOffset stands for a record that wasn't seen.
const noOffset = -1

// alignment matches the candidates, in their order, with the earliest originals that are left.
type alignment struct {
	// isWhole means that the originals begin with the first record that their partition ever had.
	isWhole, isCompacted bool
	originals            []int64 // their offsets
	byContent            map[copycheck.Content][]int
	lastOfKey            map[uint64]int
	// lastOfPayload is by the hashes of key and value.
	lastOfPayload map[[2]uint64]int

	candidates int
	// next is the index after the original of last, which is the last match.
	next int
	last recordTrace
	// anchors counts the matches whose original has no twin.
	anchors int
	// stray and doubtful are the first candidates after last that are certainly not copies, and that may be.
	stray, doubtful int64
	// skipped is the first stray that a match has followed.
	skipped int64
}

func newAlignment(isWhole, isCompacted bool) *alignment {
	return &alignment{
		isWhole: isWhole, isCompacted: isCompacted, byContent: map[copycheck.Content][]int{}, lastOfKey: map[uint64]int{},
		lastOfPayload: map[[2]uint64]int{},
		stray:         noOffset, doubtful: noOffset, skipped: noOffset,
	}
}

func (a *alignment) addOriginal(record recordTrace) {
	a.byContent[record.Content] = append(a.byContent[record.Content], len(a.originals))
	a.lastOfKey[record.Key], a.lastOfPayload[[2]uint64{record.Key, record.Value}] = len(a.originals), len(a.originals)
	a.originals = append(a.originals, record.offset)
}

func (a *alignment) addCandidate(record recordTrace) {
	a.candidates++
	twins := a.byContent[record.Content]
	at, _ := slices.BinarySearch(twins, a.next)
	switch {
	case at < len(twins):
		a.match(record, twins[at], len(twins) == 1)
	case a.stray != noOffset:
	case !a.mayBeCopy(record):
		a.stray = record.offset
	case a.doubtful == noOffset:
		a.doubtful = record.offset
	}
}

func (a *alignment) match(record recordTrace, original int, isUnique bool) {
	// Records before the first match may be copies of older originals.
	if a.skipped == noOffset && (a.next > 0 || a.isWhole) {
		a.skipped = a.stray
	}

	if isUnique {
		a.anchors++
	}

	a.last, a.next, a.stray, a.doubtful = record, original+1, noOffset, noOffset
}

// mayBeCopy reports whether a mirror may have written a record without a match. It may have repeated the record or
// given it another time or header, or compaction may have removed the original.
func (a *alignment) mayBeCopy(record recordTrace) bool {
	alike, hasAlike := a.lastOfPayload[[2]uint64{record.Key, record.Value}]
	switch {
	case hasAlike && alike >= a.next:
		return true
	case a.last.isTransactional && !record.isTransactional:
		return false
	case len(a.byContent[record.Content]) > 0:
		return true
	case !a.isCompacted || a.next == len(a.originals):
		return false
	case a.next == 0:
		return a.originals[0] > 0
	}

	successor, isReplaced := a.lastOfKey[record.Key]
	isReplaced = isReplaced && successor >= a.next && a.originals[successor]-a.originals[a.next-1] > int64(successor-a.next+1)

	// A key has no successor once its tombstone has expired.
	isExpired := a.originals[a.next]-a.originals[a.next-1] > 1 && record.producer >= 0 && record.producer == a.last.producer
	return isReplaced || isExpired
}

// end returns the offset after the last copy. The candidates begin at first.
func (a *alignment) end(first int64) (int64, error) {
	switch {
	case a.candidates == 0, a.isWhole && len(a.originals) == 0 && !a.isCompacted:
		return first, nil
	case a.next == 0:
		return 0, blocked("none of its records from offset %d on is among the last ones of the other cluster: "+
			"the originals or the copies may have expired, a step or the key headers may have changed them, or the mirror was far behind", first)
	case a.skipped != noOffset:
		return 0, blocked("the other cluster lacks the record at offset %d, which comes before the last copy at offset %d", a.skipped, a.last.offset)
	case a.doubtful != noOffset:
		return 0, blocked("the record at offset %d may be new, or a copy that was repeated, that got another time or header, or whose original was compacted", a.doubtful)
	case a.anchors == 0 && (!a.isWhole || first > 0):
		return 0, blocked("the records up to offset %d repeat each other, so the copies can't be counted", a.last.offset)
	}

	return a.last.offset + 1, nil
}
