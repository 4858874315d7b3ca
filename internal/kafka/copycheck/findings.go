package copycheck

import (
	"errors"
	"fmt"
	"strings"

	"github.com/mqbridge/mqb/internal/text/wording"
)

// reporter makes the findings of a partition.
type reporter struct {
	topic     string
	number    int32
	sourceLog Log
	targetLog Log
	// These are advice. keepBoth is for a target that has records of its own, which recopy would delete.
	recopy, keepBoth, catchUp string
	mayHaveMoved              bool
}

func (w *reporter) finding(kind Kind, source, target *Record, advice, format string, args ...any) Finding {
	f := Finding{Kind: kind, Topic: w.topic, Partition: new(w.number), Text: fmt.Sprintf(format, args...), Advice: advice}
	if source != nil {
		f.SourceOffset = new(source.Offset)
	}

	if target != nil {
		f.TargetOffset = new(target.Offset)
	}

	return f
}

func (w *reporter) inSource(record Record) string {
	return w.sourceLog.Locate(record) + " of the source"
}
func (w *reporter) inTarget(record Record) string {
	return w.targetLog.Locate(record) + " of the target"
}

func (w *reporter) missing(original Record) Finding {
	return w.finding(KindMissing, &original, nil, w.recopy, "the target lacks the record at %s", w.inSource(original))
}

func (w *reporter) missingHead(original Record) Finding {
	return w.finding(KindMissing, &original, nil, w.recopy,
		"the target lacks the oldest records, such as the one at %s: the route has started after them, or they were deleted in the target", w.inSource(original))
}

func (w *reporter) behind(original Record) Finding {
	return w.finding(KindBehind, &original, nil, w.catchUp+". If it has no lag, "+w.keepBoth, "the target lacks the records from %s on", w.inSource(original))
}

func (w *reporter) endsOtherwise(original Record) Finding {
	return w.finding(KindBehind, &original, nil, w.orMoved(w.catchUp), "the target doesn't end with the record at %s", w.inSource(original))
}

func (w *reporter) orMoved(advice string) string {
	if !w.mayHaveMoved {
		return advice
	}

	return "if producers already write to the target, add --moved; otherwise " + advice
}

func (w *reporter) extra(copied Record) Finding {
	return w.finding(KindExtra, nil, &copied, w.orMoved(w.keepBoth), "the source doesn't have the record at %s", w.inTarget(copied))
}

func (w *reporter) undeleted(copied Record) Finding {
	return w.finding(KindExtra, nil, &copied, w.orMoved(w.keepBoth), "the source doesn't have the key at %s, or has deleted it", w.inTarget(copied))
}

func (w *reporter) foreignHead(copied Record) Finding {
	return w.finding(KindExtra, nil, &copied, w.orMoved(w.keepBoth),
		"the first records, such as the one at %s, aren't copies of this topic: they are from another producer, or from an earlier topic of this name", w.inTarget(copied))
}

func (w *reporter) repeated(copied Record) Finding {
	return w.finding(KindRepeated, nil, &copied, w.recopy, "the record at %s is a second copy, from a reset or from a crash without transactions", w.inTarget(copied))
}

func (w *reporter) changed(original, copied Record) Finding {
	return w.finding(KindChanged, &original, &copied, w.keepBoth, "the record at %s differs from the one at %s in its %s",
		w.inTarget(copied), w.inSource(original), strings.Join(original.differencesFrom(copied.Content), ", "))
}

func (w *reporter) outdated(original, copied Record) Finding {
	return w.finding(KindChanged, &original, &copied, w.orMoved(w.keepBoth), "the last record of a key is at %s, and differs from the one at %s", w.inTarget(copied), w.inSource(original))
}

func (w *reporter) misordered(original, copied Record) Finding {
	return w.finding(KindOrder, &original, &copied, w.recopy, "the record at %s comes too early: the copy of %s belongs before it", w.inTarget(copied), w.inSource(original))
}

func (w *reporter) unreadable(err error) Finding {
	advice := "verify again"
	if errors.Is(err, ErrOpenTransaction) {
		advice = "verify again with more --patience; if it stays open, the route waits too: abort it with kafka-transactions.sh"
	}

	return w.finding(KindUnreadable, nil, nil, advice, "not compared: %v", err)
}

// note says what wasn't compared, unless that is nothing.
func (p *partition) note(count int64, noun, format string) {
	if count > 0 {
		p.add(p.finding(KindSkipped, nil, nil, "", format, wording.Count(count, noun)))
	}
}

func (p *partition) noteHeads(older, lacking int64) {
	p.note(older, "record", "%s at the start of the target, from before the source's oldest")
	p.note(lacking, "record", "%s at the start of the source, past its retention and no longer in the target")
}

func (p *partition) noteForeign(count int64) {
	p.note(count, "record", "%s of other producers in the target")
}

func (p *partition) noteCompaction(busy int64, groups int) {
	p.add(p.finding(KindSkipped, nil, nil, "", "records that compaction has removed on one side; the last record of each key was compared"))
	p.note(busy, "key", "%s with a newer record on one side")
	if groups > 1 {
		p.add(p.finding(KindSkipped, nil, nil, "verify from a file with more --memory", "the order between %d groups of keys, which don't fit into memory together", groups))
	}
}
