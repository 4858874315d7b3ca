package copycheck

import (
	"fmt"
	"maps"
	"slices"

	"github.com/mqbridge/mqb/internal/wording"
)

// plan has the partitions to compare, and the findings that need no records.
type plan struct {
	snapshot
	options    Options
	digester   *Digester
	tables     *keyTables
	partitions []*partition
	findings   []Finding
}

func newPlan(found snapshot, options Options) *plan {
	return &plan{
		snapshot: found, options: options, digester: &Digester{ignoredHeaders: found.target.OwnHeaders},
		tables:   &keyTables{maxKeys: max(2, int(options.Memory/2/keyBytes))},
		findings: slices.Concat(found.source.Findings, found.target.Findings),
	}
}

func (s snapshot) plan(options Options) *plan {
	work := newPlan(s, options)
	for _, name := range slices.Sorted(maps.Keys(s.source.Topics)) {
		if topic := s.source.Topics[name]; topic.IsReplaced {
			work.add(KindSkipped, name, "", "all records, since the restore leaves out this earlier topic; only the parts were checked")
			work.addAlone(name, topic)
		} else {
			work.addTopic(name, topic)
		}
	}

	for _, name := range slices.Sorted(maps.Keys(s.target.Topics)) {
		if _, ok := s.source.Topics[name]; !ok && s.target.IsBackup {
			work.add(KindSkipped, name, "", "all records, since the input doesn't have this topic; only the parts were checked")
			work.addAlone(name, s.target.Topics[name])
		}
	}

	return work
}

func (p *plan) add(kind Kind, topic, advice, format string, args ...any) {
	p.findings = append(p.findings, Finding{Kind: kind, Topic: topic, Text: fmt.Sprintf(format, args...), Advice: advice})
}

func (p *plan) catchUpAdvice() string {
	return fmt.Sprintf("let the route run until it has no lag, and verify again; mqbctl leases %s shows why it stops", p.options.Route)
}

func (p *plan) recopyAdvice(target Topic) string {
	switch {
	case p.target.IsBackup:
		return "keep the source, and make a new backup with another prefix and another route"
	case p.source.IsBackup:
		return "keep the backup, and restore it into a new topic that has enough retention"
	case p.options.HasMoved:
		return "keep the source, and copy it into another topic: this one has records of other producers"
	}

	return fmt.Sprintf("keep the source; if it has all records that you need, copy the topic again: pause the route, delete %s in the target, run mqbctl checkpoint reset %s --partition ID for each of its partitions, and resume", target.Name, p.options.Route)
}

func (p *plan) addTopic(name string, source Topic) {
	target, exists := p.target.Topics[name]
	numbers := slices.Concat(slices.Collect(maps.Keys(source.Logs)), slices.Collect(maps.Keys(target.Logs)))
	slices.Sort(numbers)
	numbers = slices.Compact(numbers)

	switch {
	case p.target.IsBackup:
	case !exists && slices.ContainsFunc(p.target.Findings, func(f Finding) bool { return f.Topic == name }):
		return
	case !exists:
		p.add(KindTopic, name, p.catchUpAdvice(), "the target doesn't have this topic")
		return
	default:
		if p.compareSettings(name, source, target); !p.comparePartitions(name, source, target, len(numbers)) {
			return
		}
	}

	for _, number := range numbers {
		next := p.addPartition(name, number, source, target)
		next.retention, next.mayCompact = source.Settings, source.Settings.Compacts()
		if p.source.IsBackup {
			next.mayCompact = target.Settings.Compacts()
		}
	}
}

// comparePartitions reports whether records can have kept their partitions. A backup doesn't tell how many its topic had.
func (p *plan) comparePartitions(name string, source, target Topic, all int) bool {
	hasMore := len(target.Logs) > len(source.Logs) && !p.source.IsBackup
	counts := fmt.Sprintf("it has %s in the target, but %d in the source", wording.Count(len(target.Logs), "partition"), len(source.Logs))
	switch {
	case len(target.Logs) < all || hasMore && !p.options.HasMoved && hasRecordsBeyond(target, source):
		p.add(KindTopic, name, "set like_source: true and no partitions on the output; then "+p.recopyAdvice(target), "%s, so its records can't keep their places", counts)
		return false
	case hasMore && !p.options.HasMoved:
		p.add(KindTopic, name, "if you want that, verify with --moved; otherwise "+p.recopyAdvice(target), "%s, so a producer that moves puts a key into another partition", counts)
	}

	return true
}

// hasRecordsBeyond reports whether the target has used partitions that the source doesn't have.
func hasRecordsBeyond(target, source Topic) bool {
	for number, log := range target.Logs {
		if _, end := log.Bounds(); end > 0 && source.Logs[number] == nil {
			return true
		}
	}

	return false
}

func (p *plan) compareSettings(name string, source, target Topic) {
	switch {
	case p.source.IsBackup:
		p.add(KindSkipped, name, "", "the settings, since the input is a backup")
		return
	case source.Settings == nil || target.Settings == nil:
		p.add(KindSkipped, name, "allow DescribeConfigs on both sides", "the settings, which can't be read")
		return
	}

	advice := fmt.Sprintf("change it for %s in the target with kafka-configs.sh, or set follow_settings: true on the output", target.Name)
	for _, loss := range source.Settings.LossesIn(target.Settings) {
		p.add(KindSetting, name, advice, "the target keeps less: %s", loss)
	}

	for _, refusal := range source.Settings.RefusalsIn(target.Settings) {
		p.add(KindSkipped, name, advice, "future records, which the target may refuse: %s", refusal)
	}
}

func (p *plan) addPartition(name string, number int32, source, target Topic) *partition {
	next := &partition{
		options: p.options, tables: p.tables, deadline: p.takenAt.Add(p.options.Patience),
		source: newLogState(source.Logs[number], p.digester, p.options.Patience),
		target: newLogState(target.Logs[number], p.digester, p.options.Patience),
	}
	next.reporter = reporter{
		topic: name, number: number, sourceLog: next.source.Log, targetLog: next.target.Log,
		recopy: p.recopyAdvice(target), catchUp: p.catchUpAdvice(), mayHaveMoved: !p.options.HasMoved && !p.target.IsBackup,
	}

	if p.target.IsBackup {
		next.backup = next.target
	} else if p.source.IsBackup {
		next.backup = next.source
	}

	p.partitions = append(p.partitions, next)
	return next
}

func (p *plan) addAlone(name string, topic Topic) {
	for _, number := range slices.Sorted(maps.Keys(topic.Logs)) {
		next := p.addPartition(name, number, Topic{}, topic)
		next.backup, next.isAlone = next.target, true
	}
}
