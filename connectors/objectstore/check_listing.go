package objectstore

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/backup"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/internal/kafka/copycheck"
	"github.com/mqbridge/mqb/internal/kafka/kafkatopic"
	"github.com/mqbridge/mqb/internal/text/wording"
)

var (
	_ copycheck.Side = (*source)(nil)
	_ copycheck.Side = (*sink)(nil)
)

// Topics implements copycheck.Side. It doesn't use the bucket of the writers, whose probe creates objects.
func (s *sink) Topics(ctx context.Context, _ []string) (copycheck.Listing, error) {
	if s.config.isFaithful && !s.config.writesParts() {
		return copycheck.Listing{}, s.written.refuseCheck("its objects are named by their time, so they have no offsets", "set name_by: source_position, with a new prefix")
	}

	return s.written.listTopics(ctx, (*backupListing).current)
}

// Topics implements copycheck.Side.
func (s *source) Topics(ctx context.Context, _ []string) (copycheck.Listing, error) {
	listing, err := s.listTopics(ctx, func(listed *backupListing, topic string) int { return listed.newest[topic] })
	if err == nil && len(listing.Topics) == 0 {
		err = s.refuseCheck("no object there is a part of a Kafka partition", "check the prefix; objects that are named by their time can't be checked")
	}

	for name, topic := range listing.Topics {
		if err == nil && !topic.IsReplaced {
			listing.Topics[name], err = s.withStoredShape(ctx, topic)
		}
	}

	return listing, err
}

// withStoredShape adds the settings and the number of partitions that the first record of the newest part has.
func (s *source) withStoredShape(ctx context.Context, topic copycheck.Topic) (copycheck.Topic, error) {
	var newest blob.Object
	for _, log := range topic.Logs {
		for _, part := range log.(*checkedLog).parts() {
			if part.Size > maxEmptyBytes && part.Modified >= newest.Modified {
				newest = part
			}
		}
	}

	reader, err := s.newPartReader(ctx, 1)
	if err != nil || newest.Size == 0 {
		return topic, err
	}

	reader.open(newest)
	defer reader.closePart()

	if batch, err := reader.read(ctx); err == nil { // a cursor reports the error
		settings, _ := batch.Meta(0, backup.KafkaSettings)
		placement, _ := batch.Meta(0, backup.KafkaPartition)
		_, count, _ := strings.Cut(string(placement), "/")
		topic.Settings = kafkatopic.Decode(settings)
		topic.Partitions, _ = strconv.Atoi(count)
		batch.Release()
	}

	return topic, nil
}

func (s *source) refuseCheck(reason, hint string) error {
	return connectors.Permanent(fmt.Errorf("route %s: object_store: can't check %s as a Kafka backup: %s", s.spec.Name, s, reason), hint)
}

// listTopics gives the name of its topic to the version that the route writes or reads.
func (s *source) listTopics(ctx context.Context, usedVersion func(*backupListing, string) int) (copycheck.Listing, error) {
	if !s.config.isFaithful {
		return copycheck.Listing{}, s.refuseCheck("the route doesn't keep keys and times there", "a backup needs faithful_copy: true, and the format normal or json")
	}

	listed, err := s.listBackup(ctx, time.Now())
	if err != nil {
		return copycheck.Listing{}, err
	}

	listing := copycheck.Listing{Topics: map[string]copycheck.Topic{}, IsBackup: true}
	var logs []*checkedLog
	for _, name := range slices.Sorted(maps.Keys(listed.logs)) {
		id, isKafka := parseKafkaLog(name)
		if _, _, isPart := rangeOf(listed.logs[name][0].Key); isKafka && isPart {
			logs = append(logs, s.newCheckedLog(id, listed, id.version == usedVersion(listed, id.topic)))
		} else if stray := listed.logs[name][0]; stray.Size > maxEmptyBytes {
			listing.Findings = append(listing.Findings, copycheck.Finding{
				Kind: copycheck.KindForeignPart, Text: s.selection.urlOf(stray.Key) + " is not a part of a Kafka partition, but a restore would read it",
				Advice: "move it out of the prefix, with all objects like it",
			})
		}
	}

	for topic := range listed.newest { // one that was created again may have no parts yet
		listing.Topics[topic] = copycheck.Topic{Name: topic, Logs: map[int32]copycheck.Log{}}
	}

	for _, log := range logs {
		listing.Findings = append(listing.Findings, log.checkRanges()...)
		if _, exists := listing.Topics[log.topicName]; !exists {
			listing.Topics[log.topicName] = copycheck.Topic{Name: log.topicName, IsReplaced: log.topicName != log.id.topic, Logs: map[int32]copycheck.Log{}}
		}

		listing.Topics[log.topicName].Logs[log.id.partition] = log
	}

	return listing, s.refuseOtherBroker(ctx, logs)
}

// refuseOtherBroker looks for one record of Kafka, since the parts of other brokers have similar names.
func (s *source) refuseOtherBroker(ctx context.Context, logs []*checkedLog) (refusal error) {
	reader, err := s.newPartReader(ctx, 1)
	if err != nil {
		return err
	}
	defer reader.closePart()

	for _, log := range logs {
		for _, part := range slices.Backward(log.parts()) {
			reader.open(part)
			batch, err := reader.read(ctx)
			if err != nil {
				if part.Size <= maxEmptyBytes {
					continue
				}

				break // a cursor reports it
			}

			_, isKafka := batch.Meta(0, backup.KafkaPartition)
			batch.Release()
			if isKafka {
				return nil
			}

			refusal = s.refuseCheck("its records are from another kind of broker", "check the prefix")
			break
		}
	}

	return refusal
}

// checkedLog is a copycheck.Log.
type checkedLog struct {
	source *source
	id     kafkaLog
	// topicName is the name in the listing. Only the newest version has that of its source.
	topicName  string
	listed     *backupListing
	start, end int64
}

func (s *source) newCheckedLog(id kafkaLog, listed *backupListing, isUsed bool) *checkedLog {
	log := &checkedLog{source: s, id: id, topicName: id.topic, listed: listed}
	if !isUsed {
		log.topicName = fmt.Sprintf("%s~v%d", id.topic, id.version)
	}

	for _, part := range log.parts() {
		if span, _, _ := rangeOf(part.Key); part.Size > maxEmptyBytes {
			if log.end == 0 {
				log.start = span.First
			}

			log.end = max(log.end, span.Last+1)
		}
	}

	return log
}

func (l *checkedLog) parts() []blob.Object { return l.listed.logs[l.id.String()] }

func (l *checkedLog) urlOf(part blob.Object) string { return l.source.selection.urlOf(part.Key) }

// Bounds implements copycheck.Log.
func (l *checkedLog) Bounds() (start, end int64) { return l.start, l.end }

// Locate implements copycheck.Log.
func (l *checkedLog) Locate(record copycheck.Record) string {
	parts := l.source.backup.Load().logs[l.id.String()]
	if i := findPart(parts, record.Offset); i < len(parts) {
		if span, _, _ := rangeOf(parts[i].Key); span.Covers(record.Offset) {
			return fmt.Sprintf("line %d of %s", record.Offset-span.First+1, l.urlOf(parts[i]))
		}
	}

	return fmt.Sprintf("the part with offset %d", record.Offset)
}

// findPart returns the index of the first part with records that ends at or after an offset, or len(parts).
func findPart(parts []blob.Object, offset int64) int {
	for i, part := range parts {
		if span, _, _ := rangeOf(part.Key); span.Last >= offset && part.Size > maxEmptyBytes {
			return i
		}
	}

	return len(parts)
}

func (l *checkedLog) finding(kind copycheck.Kind, offset int64, text, advice string) copycheck.Finding {
	return copycheck.Finding{Kind: kind, Topic: l.topicName, Partition: &l.id.partition, TargetOffset: &offset, Text: text, Advice: advice}
}

// checkRanges finds the holes and overlaps at which a restore would stop, and the holes that it would pass.
func (l *checkedLog) checkRanges() (findings []copycheck.Finding) {
	var previous blob.Object // of all parts with records, the one that ends last
	var empty []blob.Object
	var excused []connectors.Range
	for _, part := range l.parts() {
		if part.Size <= maxEmptyBytes {
			empty = append(empty, part)
			continue
		}

		before, wasInSet, hasPrevious := rangeOf(previous.Key)
		span, isInSet, _ := rangeOf(part.Key)
		hole := connectors.Range{First: filledUntil(before.Last, empty) + 1, Last: span.First - 1}
		switch {
		case !hasPrevious, span.First == before.Last+1:
		case span.First <= before.Last:
			findings = append(findings, l.finding(copycheck.KindForeignPart, span.First,
				fmt.Sprintf("%s and %s both have offset %d, so they are not from one backup", l.urlOf(previous), l.urlOf(part), span.First), foreignAdvice))
		case hole.First > hole.Last, (isInSet || wasInSet) && !l.hasReceiptIn(hole):
			excused = append(excused, connectors.Range{First: before.Last + 1, Last: hole.Last})
		default:
			findings = append(findings, l.finding(copycheck.KindMissingPart, hole.First,
				fmt.Sprintf("the backup lacks the offsets %d to %d, which follow %s", hole.First, hole.Last, l.urlOf(previous)),
				missingAdvice(l.id.String(), hole)+"; nothing is lost if a comparison with the source names no missing record, since earlier releases left such holes for aborted transactions"))
		}

		if empty = empty[:0]; !hasPrevious || span.Last > before.Last {
			previous = part
		}
	}

	if len(excused) > 0 {
		findings = append(findings, l.finding(copycheck.KindSkipped, excused[0].First, fmt.Sprintf(
			"the backup has no records for %s of offsets, the first from %d to %d: a loss was accepted there, or the source had no committed records",
			wording.Count(len(excused), "range"), excused[0].First, excused[0].Last), ""))
	}

	return findings
}

// hasReceiptIn reports whether a set of parts was written for offsets in a hole.
func (l *checkedLog) hasReceiptIn(hole connectors.Range) bool {
	return slices.ContainsFunc(l.listed.receipts[l.id.String()], func(set connectors.Range) bool { return hole.Covers(set.First) })
}
