package copycheck

import (
	"fmt"
	"maps"
	"slices"

	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/kafka/kafkatopic"
	"github.com/mqbridge/mqb/internal/text/wording"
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

func (p *plan) keepBothAdvice() string {
	switch {
	case p.target.IsBackup:
		return "keep the source, and make a new backup with another prefix, another route and another group_id"
	case p.source.IsBackup:
		return "keep the backup, and let a new route restore it into a new topic that has enough retention"
	}

	return "keep both sides, and let a new route with another group_id copy the source into a new topic"
}

func (p *plan) recopyAdvice(source string, target Topic) string {
	if p.target.IsBackup || p.source.IsBackup || p.options.HasMoved {
		return p.keepBothAdvice()
	}

	return p.keepBothAdvice() + ". Or, if the target has no older records that you need, and " + remedy.CopyIncomplete(remedy.Topic{Route: p.options.Route, Source: source, Target: target.Name})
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
		if p.source.IsBackup || p.target.IsBackup {
			next.retention = nil // a backup should outlast its source
		}
	}
}

// comparePartitions reports whether records can have kept their partitions.
func (p *plan) comparePartitions(name string, source, target Topic, all int) bool {
	original := max(source.Partitions, len(source.Logs))
	hasMore := len(target.Logs) > original && (!p.source.IsBackup || source.Partitions > 0)
	counts := fmt.Sprintf("it has %s in the target, but %d in the source", wording.Count(len(target.Logs), "partition"), original)
	switch {
	case len(target.Logs) < max(all, original) || hasMore && !p.options.HasMoved && hasRecordsBeyond(target, source):
		p.add(KindTopic, name, "set like_source: true and no partitions on the output; then "+p.recopyAdvice(name, target), "%s, so its records can't keep their places", counts)
		return false
	case hasMore && !p.options.HasMoved:
		p.add(KindTopic, name, "if you want that, verify with --moved; otherwise "+p.recopyAdvice(name, target), "%s, so a producer that moves puts a key into another partition", counts)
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
	if target.Settings[kafkatopic.TimestampType] == "LogAppendTime" {
		p.add(KindSetting, name, "a copy needs CreateTime to keep its times", "the target gives each record a new time: %s is LogAppendTime", kafkatopic.TimestampType)
	}

	switch {
	case p.source.IsBackup:
		p.add(KindSkipped, name, "", "the settings, since a backup doesn't have the current ones")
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
		recopy: p.recopyAdvice(name, target), keepBoth: p.keepBothAdvice(), catchUp: p.catchUpAdvice(), mayHaveMoved: !p.options.HasMoved && !p.target.IsBackup,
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
