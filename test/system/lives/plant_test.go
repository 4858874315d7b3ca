//go:build servers

package lives

import (
	"bytes"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
)

var plantKinds = []string{
	"missing", "missing start", "behind", "extra", "extra end", "repeated", "order",
	"changed key", "changed value", "changed header", "changed time", "missing topic", "more partitions", "setting",
}

// plant is a difference in the target, with the answers of verify that name it.
type plant struct {
	kind, topic string
	partition   int
	kinds       []string
	// The offsets are those of the records that the difference touches.
	sourceOffsets, targetOffsets []int64
}

// plantDifferences gives each difference a topic of its own, whose records were whole.
func (l *life) plantDifferences() {
	l.route.stop()

	var planted []plant
	kinds := l.history.Plants
	for _, topic := range l.topics {
		if pair := l.view(topic); len(kinds) > 0 && len(pair.flaws()) == 0 {
			if p, ok := l.plant(kinds[0], topic, pair); ok {
				l.note("planted %+v", p)
				planted, kinds = append(planted, p), kinds[1:]
			}
		}
	}

	if len(planted) > 0 {
		l.checkVerify(planted)
	}
}

func (l *life) plant(kind string, topic *topic, pair topicPair) (p plant, ok bool) {
	name, n := l.copyOf(topic), l.IntN(len(pair.source.partitions))
	p = plant{kind: kind, topic: topic.name, partition: n}
	logs := pair.partition(n)

	switch kind {
	case "missing topic":
		l.target.DeleteTopic(l.t, name)
	case "more partitions":
		l.target.AddPartitions(l.t, name, len(pair.target.partitions)+1)
	case "setting":
		l.alter(l.target, name, pick(l.dice,
			settings{"cleanup.policy": "delete", "retention.ms": "500000000"},
			settings{"cleanup.policy": "compact,delete", "retention.bytes": "900000"},
			settings{"cleanup.policy": "compact", "delete.retention.ms": "1000"}))
	case "behind":
		r := l.newRecord(n, "late")
		l.produce(topic, []*kgo.Record{r})
		p.kinds, p.sourceOffsets = []string{"behind"}, []int64{r.Offset}
	case "extra end":
		r := l.newRecord(n, "foreign")
		r.Topic = name
		l.target.Produce(l.t, r)
		p.kinds, p.targetOffsets = []string{"extra"}, []int64{r.Offset}
	default:
		return l.plantAmongCopies(p, name, pair, logs)
	}

	return p, true
}

// plantAmongCopies chooses a record, and changes its copy.
func (l *life) plantAmongCopies(p plant, name string, pair topicPair, logs logPair) (plant, bool) {
	source, target := logs.comparedRecords()
	common := min(len(source), len(target))
	source, target = source[len(source)-common:], target[len(target)-common:]
	if common < 2 {
		return p, false
	}

	i := l.IntN(common - 1)
	if p.kind == "missing start" {
		first := slices.IndexFunc(source, logs.isPromised)
		l.alter(l.target, name, settings{"cleanup.policy": "delete"})
		l.target.DeleteRecords(l.t, name, p.partition, target[i].Offset+1)
		l.alter(l.target, name, settings{"cleanup.policy": pair.target.settings["cleanup.policy"]})

		// The first record that the target lacks is as good an answer as the first that it should have.
		// TestTheFirstDifferenceIsNamed pins the choice.
		p.kinds = []string{"missing"}
		for _, r := range logs.source.records {
			if first >= 0 && r.Offset <= source[first].Offset {
				p.sourceOffsets = append(p.sourceOffsets, r.Offset)
			}
		}

		return p, true
	}

	// A topic that is written again has no holes, so only those of the source can show that records were compacted.
	// TestTheFirstDifferenceIsNamed pins a target that lacks a replaced record and has no hole.
	for n := range pair.source.partitions {
		if other := pair.partition(n); other.target.isCompacted() && !other.source.isCompacted() {
			return p, false
		}
	}

	at, next := slices.Index(logs.target.records, target[i]), slices.Index(logs.target.records, target[i+1])
	records, kinds := l.tamper(p.kind, slices.Clone(logs.target.records), at, next)
	pair.target.partitions[p.partition].records = records
	l.rewrite(name, pair.target)

	// Among identical records, nobody can tell which one is meant.
	isTouched := func(r *kgo.Record) bool { return isSame(r, source[i]) || p.kind == "order" && isSame(r, source[i+1]) }
	hasTwins := countSame(source, source[i]) > 1 || countSame(source, source[i+1]) > 1
	if p.kinds = kinds; logs.isCompacted() || hasTwins || i == 0 && logs.source.start+logs.target.start > 0 {
		// An earlier record of the key, a twin, or a record that one side has deleted can make a difference look like another.
		// TestTheFirstDifferenceIsNamed pins the kind and the place for each of the three.
		p.kinds = recordKinds
	}

	isRelated := func(r *kgo.Record) bool {
		return logs.isCompacted() && (bytes.Equal(r.Key, source[i].Key) || p.kind == "order" && bytes.Equal(r.Key, source[i+1].Key))
	}

	for _, r := range logs.source.records {
		if isTouched(r) || isRelated(r) {
			p.sourceOffsets = append(p.sourceOffsets, r.Offset)
		}
	}

	for index, r := range records {
		isOvertaking := p.kind == "order" && at < index && index < next
		if isTouched(r) || isRelated(r) || isOvertaking || index == at {
			p.targetOffsets = append(p.targetOffsets, logs.target.start+int64(index))
		}
	}

	return p, true
}

// tamper changes the record at an index, and returns the kind that verify must name. next is the index of the following record that counts.
func (l *life) tamper(kind string, records []*kgo.Record, at, next int) (tampered []*kgo.Record, kinds []string) {
	changed := new(*records[at])
	switch kind {
	case "missing":
		return slices.Delete(records, at, at+1), []string{kind}
	case "extra":
		return slices.Insert(records, at, l.newRecord(0, "foreign")), []string{kind}
	case "repeated":
		return slices.Insert(records, at+1, changed), []string{kind}
	case "order":
		records[at], records[next] = records[next], records[at]
		return records, []string{kind}
	case "changed key":
		changed.Key = l.changeBytes(changed.Key, false)
	case "changed value":
		changed.Value = l.changeBytes(changed.Value, true)
	case "changed time":
		changed.Timestamp = changed.Timestamp.Add(pick(l.dice, -time.Millisecond, time.Millisecond))
	case "changed header":
		if changed.Headers = slices.Clone(changed.Headers); len(changed.Headers) < 4 {
			changed.Headers = append(changed.Headers, kgo.RecordHeader{Key: "added"})
		} else if l.oneIn(2) {
			changed.Headers[0], changed.Headers[2] = changed.Headers[2], changed.Headers[0]
		} else {
			changed.Headers[1].Value = l.changeBytes(changed.Headers[1].Value, true)
		}
	}

	records[at] = changed
	return records, []string{"changed"}
}

// changeBytes makes the smallest change, such as from null to empty.
func (l *life) changeBytes(data []byte, mayBeNull bool) []byte {
	switch {
	case data == nil:
		return []byte{}
	case len(data) == 0 && mayBeNull:
		return nil
	}

	return append(slices.Clone(data), '!')
}

// rewrite replaces a topic of the target, since Kafka can't change a record. Settings and start offsets stay.
func (l *life) rewrite(name string, view topicView) {
	l.target.DeleteTopic(l.t, name)
	l.target.create(name, len(view.partitions), settings{"retention.ms": "-1", "segment.ms": month, "segment.bytes": "100000000"})
	producer := l.target.Client(l.t, kgo.DefaultProduceTopic(name))
	defer producer.Close()

	for n, log := range view.partitions {
		var records []*kgo.Record
		for _, r := range slices.Concat(slices.Repeat([]*kgo.Record{l.newRecord(n, "deleted")}, int(log.start)), log.records) {
			records = append(records, &kgo.Record{Partition: int32(n), Key: r.Key, Value: r.Value, Headers: r.Headers, Timestamp: r.Timestamp})
		}

		fleettest.Must(l.t, producer.ProduceSync(l.t.Context(), records...).FirstErr())
		l.target.DeleteRecords(l.t, name, n, log.start)
	}

	l.target.alter(name, view.settings)
}

// checkPlant checks the kind and the place of a difference. checkTopic has checked that verify names one.
// With --quick, it must name only topics and settings. TestAQuickCheckSeesTheEnds pins which records that sees and misses.
func (l *life) checkPlant(p plant, pair topicPair, answer report) {
	if p.kinds == nil {
		if !pair.hasSamePartitions() || len(pair.weakerSettings()) > 0 {
			l.counts.add("planted: " + p.kind)
			if _, quick := l.observe("--quick"); len(quick.find(p.topic, "topic", "setting")) == 0 {
				l.t.Errorf("verify --quick doesn't name %+v", p)
			}
		}

		return
	}

	// Some plants leave a copy whole, such as a repeated record in a compacted topic. Writing that topic anew also
	// removes its holes, which is a flaw of its own, and in another place.
	if ruling := pair.partition(p.partition).judge(); ruling.flaw == "" || ruling.isHidden || ruling.flaw == lacksReplaced {
		return
	}

	l.counts.add("planted: " + p.kind)
	// After a difference at the start, verify may name a second one, as TestTheFirstDifferenceIsNamed pins.
	found := answer.inPartition(p.topic, p.partition)
	for _, d := range found[:min(1, len(found))] {
		isInSource := d.SourceOffset != nil && slices.Contains(p.sourceOffsets, *d.SourceOffset)
		isInTarget := d.TargetOffset != nil && slices.Contains(p.targetOffsets, *d.TargetOffset)
		isPlaced := map[string]bool{"missing": isInSource, "behind": isInSource, "extra": isInTarget, "repeated": isInTarget}[d.Kind] || isInSource && isInTarget
		if !isPlaced || !slices.Contains(p.kinds, d.Kind) {
			l.t.Errorf("planted %+v, but verify says %s: %s", p, d.Kind, d.Text)
		}
	}
}
