package pipeline

import (
	"slices"
	"sync"

	"github.com/mqbridge/mqb/message"
)

// ledger counts each record of a composed output once, however many legs get it (invariant 4).
// A record is dead-lettered or dropped if any branch refused it, filtered if it reached no leg,
// and otherwise written.
type ledger struct {
	stats *Stats
	// missing has the ordinals of the current batch that have reached no leg. Only the writer
	// loop uses it.
	missing []int64

	mu   sync.Mutex
	sent []sentBatch // batches that aren't durable in every leg yet, in order
}

// sentBatch is a batch that went to the legs.
type sentBatch struct {
	from, end message.Position
	last      int64 // ordinal, -1 without messages
	tally     tally
	refused   map[int64]bool // true for a dead letter
	isOpen    bool           // it is being distributed
}

func (l *ledger) beginBatch(batch *message.Batch, letters int) {
	sent := sentBatch{from: batch.From, end: batch.End, last: -1, tally: batchTally(batch).withDeadLetters(letters), isOpen: true}
	l.missing = l.missing[:0]
	for i := range batch.Len() {
		sent.last = batch.Msg(i).Ordinal
		sent.tally.bytes += int64(len(batch.Payload(i)))
		l.missing = append(l.missing, sent.last)
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.sent = append(l.sent, sent)
}

// noteArrived notes that a leg got these messages of the current batch.
func (l *ledger) noteArrived(batch *message.Batch) {
	i, left := 0, l.missing[:0]
	for _, ordinal := range l.missing {
		for i < batch.Len() && batch.Msg(i).Ordinal < ordinal {
			i++
		}

		if i < batch.Len() && batch.Msg(i).Ordinal == ordinal {
			i++
		} else {
			left = append(left, ordinal)
		}
	}

	l.missing = left
}

// noteRefused notes that a branch dropped a record, or made a dead letter of it. l may be nil.
func (l *ledger) noteRefused(ordinal int64, isLetter bool) {
	if l == nil {
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	at := slices.IndexFunc(l.sent, func(sent sentBatch) bool { return ordinal <= sent.last })
	if at < 0 {
		return
	}

	sent := &l.sent[at]
	if sent.refused == nil {
		sent.refused = map[int64]bool{}
	}

	sent.refused[ordinal] = sent.refused[ordinal] || isLetter
}

// endBatch ends the current batch. It isn't complete if a record has stopped the route.
func (l *ledger) endBatch(isComplete bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	sent := &l.sent[len(l.sent)-1]
	sent.isOpen = false
	for _, ordinal := range l.missing {
		if _, refused := sent.refused[ordinal]; isComplete && !refused {
			sent.tally.rows--
			sent.tally.filtered++
		}
	}
}

// countDurable counts the batches up to the position that all legs have passed.
func (l *ledger) countDurable(lowest message.Position) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.sent) > 0 && !l.sent[0].isOpen && l.sent[0].end.Compare(lowest) <= 0 {
		counts := l.sent[0].tally
		for _, isLetter := range l.sent[0].refused {
			counts.rows--
			if isLetter {
				counts.deadLettered++
			} else {
				counts.dropped++
			}
		}

		l.stats.countDurable(counts)
		l.sent = l.sent[1:]
	}
}

func (l *ledger) isWaiting() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.sent) > 0
}

// returnRest counts what isn't durable as returned, after all loops have ended. If the legs
// stopped inside a batch without gaps, the positions tell how many of its records are written.
func (l *ledger) returnRest(lowest message.Position) {
	reached, _ := lowest.Number()
	for _, sent := range l.sent {
		from, _ := sent.from.Number()
		end, _ := sent.end.Number()
		if done := reached - from; done > 0 && reached < end && sent.tally.rows == end-from && sent.refused == nil {
			l.stats.Written.Add(done)
			sent.tally.read -= done
		}

		l.stats.countReturned(sent.tally)
	}
}
