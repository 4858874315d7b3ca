//go:build servers

package lives

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// The judge shares no code with mqb. It has all records in memory, and knows from its ledger what the source has deleted.

// routeHeader is the header that some routes set.
const routeHeader = "mirrored-by"

// content has all that a copy must keep of a record.
// TestTheOriginReplacesThatOfAnEarlierHopWithoutAllocating and TestAFaithfulCopyRefusesWhatTheTopicRefuses pin the two kinds of headers that it leaves out.
func content(r *kgo.Record) string {
	text := fmt.Sprintf("%d %s=%s", r.Timestamp.UnixMilli(), quote(r.Key), quote(r.Value))
	for _, header := range r.Headers {
		if header.Key != "mqb.origin" && header.Key != routeHeader {
			text += fmt.Sprintf(" %s:%s", header.Key, quote(header.Value))
		}
	}

	return text
}

func quote(data []byte) string {
	switch {
	case data == nil:
		return "null"
	case len(data) > 40:
		return fmt.Sprintf("(%d bytes, %x)", len(data), crc32.ChecksumIEEE(data))
	}

	return fmt.Sprintf("%q", data)
}

func isSame(a, b *kgo.Record) bool { return a.Timestamp.Equal(b.Timestamp) && content(a) == content(b) }

// lastOfEachKey returns the records that outlive any compaction.
func lastOfEachKey(records []*kgo.Record) (kept []*kgo.Record) {
	seen := map[string]bool{}
	for _, r := range slices.Backward(records) {
		if r.Key != nil && r.Value != nil && !seen[quote(r.Key)] {
			kept = append(kept, r)
		}

		seen[quote(r.Key)] = true
	}

	slices.Reverse(kept)
	return kept
}

func isSubsequence(part, all []*kgo.Record) bool {
	for _, r := range all {
		if len(part) > 0 && isSame(part[0], r) {
			part = part[1:]
		}
	}

	return len(part) == 0
}

// logPair is a partition on both sides.
type logPair struct {
	source, target logView
	// promises are the settings of the source.
	promises settings
	ledger   []*kgo.Record
}

func (p logPair) isCompacted() bool { return p.source.isCompacted() || p.target.isCompacted() }

// comparedRecords returns the records that count.
func (p logPair) comparedRecords() (source, target []*kgo.Record) {
	if p.isCompacted() {
		return lastOfEachKey(p.source.records), lastOfEachKey(p.target.records)
	}

	return p.source.records, p.target.records
}

// isPromised reports whether the settings of the source still keep one of its records.
func (p logPair) isPromised(r *kgo.Record) bool {
	var following int64
	for offset, size := range p.source.diskBytes {
		if offset > r.Offset {
			following += size
		}
	}

	return time.Since(r.Timestamp).Milliseconds() <= p.promises.limit("retention.ms") && following < p.promises.limit("retention.bytes")
}

const lacksReplaced = "the target lacks a replaced record that no compaction of its own explains"

// ruling is the judge's word on a partition.
type ruling struct {
	// flaw is empty if the copy is whole.
	flaw string
	// isHidden means that only the ledger shows the flaw, because the source has deleted the records to compare with.
	isHidden bool
	// allowances are the differences that a whole copy may have. TestTheFirstDifferenceIsNamed pins what verify says of
	// each, and of a hidden flaw.
	allowances []string
}

func (p logPair) judge() (r ruling) {
	source, target := p.comparedRecords()
	for len(source) > 0 && len(target) > 0 {
		want, got := source[len(source)-1], target[len(target)-1]
		if !isSame(want, got) {
			return ruling{flaw: fmt.Sprintf("seen from the end, offset %d of the source is %s, but %d of the target is %s", want.Offset, content(want), got.Offset, content(got))}
		}

		source, target = source[:len(source)-1], target[:len(target)-1]
	}

	deleted := slices.DeleteFunc(slices.Clone(p.ledger), func(r *kgo.Record) bool { return r.Offset >= p.source.start })
	switch {
	case len(source) > 0 && (p.target.start == 0 || slices.ContainsFunc(source, p.isPromised)):
		return ruling{flaw: fmt.Sprintf("the target begins at %d, and lacks the offsets %d to %d", p.target.start, source[0].Offset, source[len(source)-1].Offset)}
	case !isSubsequence(target, deleted):
		return ruling{flaw: fmt.Sprintf("the target begins with %d records that the source hasn't deleted", len(target)), isHidden: int64(len(target)) <= p.source.start}
	case len(source) > 0:
		r.allowances = append(r.allowances, "the target lacks expired records")
	case len(target) > 0:
		r.allowances = append(r.allowances, "the target has older records")
	}

	// Only its own compaction lets the target lack a record that has a successor.
	promised := slices.DeleteFunc(slices.Clone(p.source.records), func(r *kgo.Record) bool { return p.target.start > 0 && !p.isPromised(r) })
	if mayLack := p.target.isCompacted() && p.promises.has("compact"); !mayLack && !isSubsequence(promised, p.target.records) {
		return ruling{flaw: lacksReplaced}
	}

	switch {
	case p.source.isCompacted() && p.target.isCompacted():
		r.allowances = append(r.allowances, "both are compacted")
	case p.source.isCompacted():
		r.allowances = append(r.allowances, "the source is compacted")
	case p.target.isCompacted():
		r.allowances = append(r.allowances, "the target is compacted")
	}

	return r
}

// topicPair is a topic on both sides.
type topicPair struct {
	source, target topicView
	ledger         map[int][]*kgo.Record
}

func (p topicPair) hasSamePartitions() bool {
	return len(p.source.partitions) == len(p.target.partitions)
}

func (p topicPair) partition(n int) logPair {
	return logPair{p.source.partitions[n], p.target.partitions[n], p.source.settings, p.ledger[n]}
}

// weakerSettings names the settings by which the target keeps less.
func (p topicPair) weakerSettings() (names []string) {
	source, target := p.source.settings, p.target.settings
	if target == nil {
		return nil
	}

	if target.has("compact") && !source.has("compact") {
		names = append(names, "cleanup.policy")
	}

	for _, name := range []string{"retention.ms", "retention.bytes", "delete.retention.ms", "min.compaction.lag.ms"} {
		isRetention := strings.HasPrefix(name, "retention.")
		switch {
		case target.limit(name) >= source.limit(name):
		case isRetention && !source.has("delete"):
			names = append(names, "cleanup.policy")
		case isRetention, source.has("compact") && target.has("compact"):
			names = append(names, name)
		}
	}

	return slices.Compact(names)
}

// flaws describes what is wrong with the records of a topic.
func (p topicPair) flaws() (flaws []string) {
	if !p.hasSamePartitions() {
		return []string{fmt.Sprintf("the target has %d partitions instead of %d", len(p.target.partitions), len(p.source.partitions))}
	}

	for n := range p.source.partitions {
		if flaw := p.partition(n).judge().flaw; flaw != "" {
			flaws = append(flaws, fmt.Sprintf("partition %d: %s", n, flaw))
		}
	}

	return flaws
}

// lost describes a promised record of the source that no partition of the target has, or returns "".
func (p topicPair) lost() string {
	copies, isCompacted := map[string]int{}, false
	for _, log := range p.target.partitions {
		isCompacted = isCompacted || log.isCompacted()
		for _, r := range log.records {
			copies[content(r)]++
		}
	}

	for n, log := range p.source.partitions {
		records := log.records
		if isCompacted || log.isCompacted() {
			records = lastOfEachKey(records)
		}

		for _, r := range records {
			if copies[content(r)]--; copies[content(r)] < 0 && (logPair{source: log, promises: p.source.settings}).isPromised(r) {
				return fmt.Sprintf("offset %d of partition %d is not in the target", r.Offset, n)
			}
		}
	}

	return ""
}

// checkLedger makes sure that the judge's client reads what was committed.
func (p topicPair) checkLedger() error {
	for n, log := range p.source.partitions {
		written := slices.DeleteFunc(slices.Clone(p.ledger[n]), func(r *kgo.Record) bool { return r.Offset < log.start })
		if !isSubsequence(log.records, written) || !log.isCompacted() && len(log.records) != len(written) {
			return fmt.Errorf("partition %d has %d records, which are not the %d of the ledger", n, len(log.records), len(written))
		}
	}

	return nil
}

// state changes whenever a broker adds or removes records.
func (p topicPair) state() (text string) {
	for _, log := range slices.Concat(p.source.partitions, p.target.partitions) {
		text += fmt.Sprintf("%d-%d (%d stored, %d committed) ", log.start, log.end, log.stored, len(log.records))
	}

	return fmt.Sprint(text, p.weakerSettings())
}
