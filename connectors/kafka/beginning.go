package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/kafka/kafkatopic"
	"github.com/mqbridge/mqb/internal/kafka/mirrorloop"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/resume"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// copiedPartition finds out whether the target lacks records that the source has before the position of a run.
//
// No checkpoint record says whether a user once chose a later start. So a target that just begins later than its source
// is only reported at the first start. Afterwards, it must show that it has lost or never got records.
type copiedPartition struct {
	sink   *sink
	claim  connectors.Claim
	source topicPartition
	target string
	// next is the offset before which the target should have copies. It is 0 if it needs none.
	next atomic.Int64
	// isAtGroup means that the route begins after records that its group has read.
	isAtGroup bool
	// hasStarted means that a check of this run has succeeded.
	hasStarted atomic.Bool
	// isOverdue means that the run has written without a check, so the target may have been empty.
	isOverdue atomic.Bool
	resuming  sync.Once
}

// targetState is what a check has seen of a partition of the target. Its id is zero if the topic doesn't exist.
type targetState struct {
	id        kadm.TopicID
	start     int64
	hasWarned bool
}

// newCopiedPartition returns nil unless the claim is of a Kafka partition whose records all go to one topic.
func newCopiedPartition(s *sink, claim connectors.Claim) *copiedPartition {
	number, err := strconv.ParseInt(claim.Partition.Attributes[attrPartition], 10, 32)
	if _, isDirect := s.spec.Input.Config.(*Config); err != nil || !isDirect || s.mirror.input == nil {
		return nil
	}

	c := &copiedPartition{sink: s, claim: claim, source: topicPartition{s.mirror.input.topicOf(claim.Partition), int32(number)}}
	if c.target, _ = s.targetOf(c.source.topic); c.target == "" {
		return nil
	}

	// A position without an epoch is a start that nothing was read from yet.
	if at, err := decodePosition(claim.Record.Position); err == nil && at.epoch >= 0 {
		c.next.Store(at.offset)
	} else {
		s.watcher.targets.Delete(c.source)
	}

	return c
}

// advance notes that the messages before end are in the target.
func (c *copiedPartition) advance(b *message.Batch, end int) {
	if c != nil && end > 0 {
		c.next.Store(b.Msg(end - 1).Next)
	}
}

// checkBeginning must come before the first write into a topic, which would hide that it was empty. A new topic may not
// answer at once. A lasting failure doesn't stop the run: the watcher tries again.
func (c *copiedPartition) checkBeginning(ctx context.Context, isNewTopic bool) {
	if c == nil {
		return
	}

	for began := time.Now(); time.Since(began) < unreachableAfter; {
		if logs, err := c.sink.watcher.findTargets(ctx, []*copiedPartition{c}); err == nil && logs[c] != nil {
			c.resuming.Do(func() { c.checkTombstones(ctx, logs[c]) })
			if err := c.check(ctx, logs[c], isNewTopic); err == nil || connectors.Classify(err) == connectors.ClassPermanent {
				return
			}
		}

		if wait.Sleep(ctx, fetchWait/2) != nil {
			break
		}
	}

	c.isOverdue.Store(true)
}

func (w *watcher) checkBeginnings(ctx context.Context, partitions []*copiedPartition) {
	logs, _ := w.findTargets(ctx, partitions)
	for c, log := range logs {
		_ = c.check(ctx, log, false) // the next round tries again
	}
}

// findTargets returns the logs that partitions are copied to, as far as the brokers answer. A missing topic has empty ones.
func (w *watcher) findTargets(ctx context.Context, partitions []*copiedPartition) (map[*copiedPartition]*committedLog, error) {
	client, err := w.sink.sharedClient()
	if err != nil {
		return nil, err
	}

	topics, err := w.sink.describeTopics(ctx, lists.Map(partitions, func(c *copiedPartition) string { return c.target }))
	if err != nil {
		return nil, err
	}

	logs, led := map[*copiedPartition]*committedLog{}, []ledPartition{}
	for _, c := range partitions {
		switch topic := topics[c.target]; {
		case errors.Is(topic.err, kerr.UnknownTopicOrPartition) && !topic.isUnconfirmed:
			logs[c] = &committedLog{}
		case topic.err == nil && len(topic.leaders) > 0:
			logs[c] = &committedLog{client: client, topic: c.target, info: topic.topicInfo, partition: c.source.number % int32(len(topic.leaders))}
			led = append(led, logs[c].ledPartition())
		}
	}

	starts, err := w.listOffsets(ctx, client, logStart, led...)
	ends, endErr := w.listOffsets(ctx, client, logEnd, led...)
	maps.DeleteFunc(logs, func(_ *copiedPartition, log *committedLog) bool {
		start, end := starts.of(log.ledPartition().topicPartition), ends.of(log.ledPartition().topicPartition)
		log.start, log.end = start.offset, end.offset
		return log.topic != "" && cmp.Or(start.err, end.err) != nil
	})
	return logs, cmp.Or(err, endErr)
}

func (w *watcher) listOffsets(ctx context.Context, client *kgo.Client, millis int64, partitions ...ledPartition) (offsetResults, error) {
	return w.listings.Do(ctx, millis, partitions, func(ctx context.Context, asked [][]ledPartition) (offsetResults, error) {
		ctx, cancel := w.sink.withQueryTimeout(ctx)
		defer cancel()

		results := offsetResults{}
		offsetListing{millis: millis}.send(ctx, client, slices.Concat(asked...), results)
		return results, nil
	})
}

// check reads records only at the start of a run, and after the target has lost some. It warns once for each target.
func (c *copiedPartition) check(ctx context.Context, target *committedLog, isNewTopic bool) error {
	stored, wasSeen := c.sink.watcher.targets.Load(c.source)
	before, _ := stored.(targetState)
	now := targetState{id: target.info.id, start: target.start, hasWarned: before.hasWarned}
	isReplaced := wasSeen && before.id != now.id && before.id != kadm.TopicID{}
	if now.hasWarned = now.hasWarned && !isReplaced; wasSeen && now == before {
		return nil
	}

	if !now.hasWarned {
		ctx, cancel := context.WithTimeout(ctx, c.sink.settings.delivery)
		defer cancel()

		reason, err := c.findLack(ctx, target, isReplaced || isNewTopic)
		if err != nil {
			return err
		}

		if now.hasWarned = reason != ""; now.hasWarned {
			// The log leaves out a repeated text, but the loss of another topic with this name is news.
			name := c.target
			if now.id != (kadm.TopicID{}) {
				name += " (id " + now.id.String() + ")"
			}

			c.claim.Log.Warn(fmt.Sprintf("kafka: topic %s lacks records that its source %s still has: %s %s", name, c.source.topic, reason, c.copyAgainAdvice()),
				"topic", c.target, logging.Surprise)
		}
	}

	c.hasStarted.Store(true)
	c.isOverdue.Store(false)
	c.sink.watcher.targets.Store(c.source, now)
	return nil
}

func (c *copiedPartition) copyAgainAdvice() string {
	return "(" + remedy.CopyIncomplete(remedy.Topic{Route: c.claim.Route, Source: c.source.topic, Target: c.target}) + ")"
}

func groupReason(group string) string {
	return "the route starts at the offsets of group " + group + ", which an earlier reader has left, such as a rehearsal"
}

// findLack returns why the target lacks records, or "" if nothing shows that it does.
func (c *copiedPartition) findLack(ctx context.Context, target *committedLog, isNewTopic bool) (reason string, err error) {
	input := c.sink.mirror.input
	isStart, next := !c.hasStarted.Load(), c.next.Load()
	reason = "it was deleted or emptied, or the output has changed"

	isFirstStart := isStart && c.isAtGroup
	if isFirstStart {
		reason = groupReason(input.config.GroupID)
	}

	// If the target is shorter than its source, a new output may never have got the last records.
	mayLackFirst := isFirstStart || isNewTopic || target.size() == 0 || (target.start > 0 || c.isOverdue.Load()) && !c.startsLate()
	if next == 0 || !mayLackFirst && (!isStart || target.end >= next) {
		return "", nil
	}

	config, _ := c.sink.readConfig(ctx, c.target) // the topic may be missing, or the right to ask
	retention := config.Retains(kafkatopic.RetentionTime)
	if target.start == 0 {
		retention = math.MaxInt64 // it has deleted nothing, so it never got what it lacks
	}

	source, err := c.findExpected(ctx, next, retention)
	if err != nil {
		return "", err
	}

	var first *kgo.Record
	if _, err := source.scan(ctx, source.start, func(record *kgo.Record) bool { first = record; return true }); err != nil || first == nil {
		return "", err
	}

	// Retention by size deletes whole segments, which end at other records on each side.
	if isLimited := config.Retains(kafkatopic.RetentionBytes) < math.MaxInt64; isLimited && target.start > 0 && target.size() > 0 && !isFirstStart {
		mayLackFirst = source.start == 0 || 2*target.size() < source.size()
		reason = "its retention.bytes may be too low for them, so raise that first"
	}

	isLacking := isFirstStart || isNewTopic
	if c.isComparable(source, target, config) {
		search := copySearch{&c.sink.watcher, source, target, config.Compacts()}
		switch lacks, err := search.lacksEnds(ctx, first, mayLackFirst, isStart); {
		case err == nil:
			isLacking = lacks
		case !isDenied(err): // an output needs no right to read
			return "", err
		}
	} else if !isLacking && c.keepsAllRecords() && target.size() == 0 {
		all, err := c.sink.findRange(ctx, c.target)
		isLacking = err == nil && maps.Equal(all.start, all.end)
	}

	if !isLacking {
		return "", nil
	}

	return reason, nil
}

// startsLate reports whether the route is meant to leave out the records that its source had at first.
func (c *copiedPartition) startsLate() bool {
	return c.sink.mirror.input.settings.first == "latest" || c.claim.Start == resume.AfterCopies
}

// findGroupStart notes the offset at which a group makes a new route start. A start that the user has chosen doesn't
// count, and the reader warns of a start without a group.
func (c *copiedPartition) findGroupStart(ctx context.Context) error {
	if c == nil || !c.claim.Record.Position.IsZero() || c.claim.Rewound || !c.claim.Times.Since.IsZero() {
		return nil
	}

	input := c.sink.mirror.input
	if input.config.GroupID == "" || c.startsLate() {
		return nil
	}

	all, err := input.committedOffsets(ctx, c.source)
	if committed := all.of(c.source); err == nil && committed.err == nil && committed.offset > 0 {
		c.next.Store(committed.offset)
		c.isAtGroup = true
	}

	if connectors.Classify(err) == connectors.ClassPermanent {
		return nil // the reader reports it
	}

	return err
}

func (c *copiedPartition) findSource(ctx context.Context) (log *committedLog, err error) {
	input := c.sink.mirror.input
	log = &committedLog{topic: c.source.topic, partition: c.source.number}
	if log.client, err = input.sharedClient(); err != nil {
		return nil, err
	}

	if log.info, err = input.describeNamed(ctx, log.topic); err != nil {
		return nil, err
	}

	log.offsetRange, err = input.logBounds(ctx, log.ledPartition())
	return log, err
}

// findExpected returns the part of the source before next whose copies the target should have.
func (c *copiedPartition) findExpected(ctx context.Context, next, retention int64) (*committedLog, error) {
	log, err := c.findSource(ctx)
	if err != nil {
		return nil, err
	}

	// The target may have deleted records that have expired, or will within the difference of two clocks.
	since := c.claim.Times.Since
	if retention < c.sink.now().UnixMilli() {
		if expiry := time.UnixMilli(c.sink.now().UnixMilli() - retention).Add(time.Minute).Truncate(time.Second); expiry.After(since) {
			since = expiry
		}
	}

	if !since.IsZero() {
		log.start, err = c.sink.mirror.input.offsetAt(ctx, log.ledPartition(), log.offsetRange, since)
	}

	log.end = min(log.end, next)
	return log, err
}

// keepsAllRecords reports whether each record of the input is sure to reach this output as it is.
func (c *copiedPartition) keepsAllRecords() bool {
	spec := c.sink.spec
	return spec.Output.Config == any(c.sink.config) && mirrorloop.ChangingStep(spec) == ""
}

// isComparable reports whether the target's log should have equal copies of the source's records.
func (c *copiedPartition) isComparable(source, target *committedLog, config kafkatopic.Settings) bool {
	s, from, to := c.sink, len(source.info.leaders), len(target.info.leaders)
	keepsPartition := (from == to || from < to && s.followsPartitions()) && s.config.PartitionKey == ""
	return keepsPartition && c.keepsAllRecords() && config[kafkatopic.TimestampType] != "LogAppendTime"
}

// warnOfGroupStart is for the faithful copies whose output doesn't look for the skipped records itself.
func (r *reader) warnOfGroupStart(ctx context.Context, offset int64, log offsetRange) {
	spec := r.claim.Spec
	mayLackThem := func(leg route.OutputLeg) bool {
		switch output := leg.Endpoint.Config.(type) {
		case *Config:
			return !output.dependsOnlyOnTopic() && !spec.ExitOnEmpty
		case historyConfig:
			history := openHistory(output, spec)
			defer history.Close()

			return history.IsEmpty(ctx)
		}

		return !spec.ExitOnEmpty // a job that is repeated continues at its group on purpose
	}

	if spec.FaithfulCopy && offset > log.start && r.source.settings.first != "latest" && slices.ContainsFunc(spec.Outputs(), mayLackThem) {
		r.claim.Log.Warn(fmt.Sprintf("kafka: the copy skips the first records of topic %s: %s (unless the output has them, start again with an empty output and a new group_id)",
			r.name, groupReason(r.source.config.GroupID)), "topic", r.name, logging.Surprise)
	}
}
