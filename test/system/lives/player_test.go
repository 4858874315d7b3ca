//go:build servers

package lives

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
)

// life plays a history.
type life struct {
	dice
	t              *testing.T
	history        history
	source, target broker
	route          *mirrorRoute
	topics         []*topic
	counts         *tally
	journal        strings.Builder
	written, clock int64
	// losses are those of which the route has yet to warn.
	losses []loss
}

type topic struct {
	name       string
	partitions int
	// ledger has the committed records of each partition, and unread those that the route may not have copied yet.
	ledger, unread map[int][]*kgo.Record
	// isKnown means that the route has seen the topic.
	isKnown bool
	// mayDiffer means that the operator has accepted a copy that isn't whole, such as one with repeated records. It must still lose none.
	// TestAFaithfulCopyCountsWhatTheTargetCannotKeep pins a copy with fewer partitions, and TestTheFirstDifferenceIsNamed how verify names repeats.
	mayDiffer bool
}

func (t *topic) partitionID(n int) string { return fmt.Sprint(t.name, "-", n) }

type loss struct {
	topic *topic
	cause string
	// since is the length of the route's log before the loss.
	since int
}

func newLife(t *testing.T, h history, source, target broker, counts *tally) *life {
	route := &mirrorRoute{routeOptions: h.routeOptions, t: t, nodes: fleettest.New(t, fleettest.Hooks)}
	return &life{dice: dice{rand.New(rand.NewPCG(h.Seed, 1))}, t: t, history: h, source: source, target: target, route: route, counts: counts}
}

func (l *life) note(format string, args ...any) {
	fmt.Fprintf(&l.journal, "%s %s\n", time.Now().Format("15:04:05.000"), fmt.Sprintf(format, args...))
}

func (l *life) name() string { return fmt.Sprint("life", l.history.Seed) }

func (l *life) copyOf(topic *topic) string { return l.route.Prefix + topic.name }

func (l *life) view(topic *topic) topicPair {
	return topicPair{l.source.view(topic.name), l.target.view(l.copyOf(topic)), topic.ledger}
}

func (l *life) await(what string, isDone func() bool) {
	l.t.Helper()
	fleettest.Must(l.t, fleet.Eventually(l.t.Context(), patience, func() error {
		if !isDone() {
			return fmt.Errorf("waited in vain for %s", what)
		}

		return nil
	}))
}

func (l *life) play() {
	if l.route.InCluster {
		fleettest.Start(l.t, l.route.nodes, nodeName)
	}

	l.createTopic(drawSettings(l.dice))
	l.createTopic(drawSettings(l.dice))
	l.playEvents(l.history.Before)
	if l.history.Rehearsal {
		l.rehearse()
	}

	l.define(l.name(), l.name())
	l.startRoute()
	l.playEvents(l.history.Events)

	// The second look finds what retention has deleted in the meantime.
	l.checkWarnings()
	isWhole := l.checkVerify(nil)
	l.checkWarnings()

	if isWhole && l.verifyWhileRecordsFlow() && l.history.FailBack {
		l.failBack()
	}

	l.plantDifferences()
}

func (l *life) define(name, group string) {
	topics := `^` + l.name() + `\..*`
	if l.route.OneTopic {
		topics = l.topics[0].name
	}

	l.route.define(name, group, topics, l.source, l.target)
}

// startRoute returns when each partition has copied a new record, or has stopped.
func (l *life) startRoute(flags ...string) {
	l.note("start the route %v", flags)
	l.route.start(flags...)
	for _, topic := range l.topics {
		l.write(topic, 1)
	}

	l.settle()
}

// settle waits until the target has the last record of each partition that hasn't stopped.
func (l *life) settle() {
	if !l.route.isUp {
		return
	}

	for _, topic := range l.topics {
		l.await("a copy of "+topic.name+", or its stop", func() bool {
			if len(topic.unread) == 0 {
				return true
			}

			var copies []*kgo.Record
			target := l.target.view(l.copyOf(topic))
			for _, log := range target.partitions {
				copies = append(copies, log.records...)
			}

			for n, unread := range topic.unread {
				// A shorter retention may delete the copy before this looks. checkWarnings then demands a warning.
				last := unread[len(unread)-1]
				hasExpired := n < len(target.partitions) && target.partitions[n].start > 0 && time.Since(last.Timestamp).Milliseconds() > target.settings.limit("retention.ms")
				if hasExpired || countSame(copies, last) >= countSame(unread, last) {
					delete(topic.unread, n)
				} else if !l.route.hasStopped(topic.partitionID(n)) {
					return false
				}
			}

			return true
		})
		topic.isKnown = true
	}

	l.checkLosses()
}

func countSame(records []*kgo.Record, wanted *kgo.Record) (count int) {
	for _, r := range records {
		if isSame(r, wanted) {
			count++
		}
	}

	return count
}

func (l *life) playEvents(events []event) {
	for _, e := range events {
		l.playEvent(e)
		l.settle()
		if l.route.isUp {
			l.attendToStops()
		}
	}
}

func (l *life) playEvent(e event) {
	topic := l.chooseTopic(e.Kind)
	if topic == nil {
		return
	}

	l.note("%s (%s)", e.Kind, topic.name)
	l.counts.add("event: " + e.Kind)
	switch e.Kind {
	case "write":
		l.write(topic, 2)
	case "write megabytes":
		l.writeMegabytes(topic)
	case "create topic":
		l.createTopic(drawSettings(l.dice))
	case "add partitions":
		topic.partitions++
		l.source.AddPartitions(l.t, topic.name, topic.partitions)
		topic.mayDiffer = topic.mayDiffer || l.route.OneTopic && !l.route.Groups && !l.route.FollowsSettings
		l.write(topic, 1)
	case "change setting":
		l.alter(l.source, topic.name, drawChange(l.dice))
	case "delete records":
		l.deleteRecords(topic)
	case "purge":
		l.purge(topic)
	case "expire":
		l.expire(topic)
	case "expire in a new topic":
		// The source keeps old records as long as they share a segment with new ones. A copy has the default segment.ms.
		l.createTopic(settings{"retention.ms": month, "segment.ms": month})
		l.settle()
		l.expire(l.topics[len(l.topics)-1])
	case "outgrow a new topic":
		l.createTopic(settings{"retention.bytes": "1000000", "compression.type": pick(l.dice, "producer", "uncompressed", "zstd")})
		l.settle()
		l.writeMegabytes(l.topics[len(l.topics)-1])
	case "compact both":
		l.compact(topic, l.target, l.copyOf(topic))
		l.compact(topic, l.source, topic.name)
	case "compact source":
		l.compact(topic, l.source, topic.name)
	case "compact target":
		l.compact(topic, l.target, l.copyOf(topic))
	case "recreate source":
		l.noteDeletion(topic, func(*kgo.Record) bool { return true })
		l.source.DeleteTopic(l.t, topic.name)
		l.fill(topic, drawSettings(l.dice))
	case "recreate target":
		l.recreateTarget(topic)
	case "crash":
		l.crash(topic)
	case "outage":
		l.route.stop()
		l.playEvents(e.During)
		l.startRoute()
	case "reset":
		l.route.stop()
		l.route.checkpoint("reset", "--partition", topic.partitionID(0))
		topic.mayDiffer = true
		l.startRoute()
	}
}

// chooseTopic returns nil if an event can happen to no topic.
func (l *life) chooseTopic(kind string) *topic {
	first := l.IntN(len(l.topics))
	for _, topic := range slices.Concat(l.topics[first:], l.topics[:first]) {
		source, target := l.source.settingsOf(topic.name), l.target.settingsOf(l.copyOf(topic))
		isPossible, hasCondition := map[string]bool{
			"delete records":        source.has("delete"),
			"purge":                 source.has("delete"),
			"expire":                source.has("delete") && source["retention.ms"] == month && target != nil,
			"compact source":        source.has("compact"),
			"compact target":        target.has("compact") && len(topic.unread) == 0,
			"compact both":          source.has("compact") && target.has("compact") && len(topic.unread) == 0,
			"expire in a new topic": !l.route.OneTopic,
			"outgrow a new topic":   !l.route.OneTopic,
			"recreate target":       target != nil,
		}[kind]
		if isPossible || !hasCondition {
			return topic
		}
	}

	return nil
}

func (l *life) alter(side broker, name string, changes settings) {
	l.note("  set %v in the %s", changes, map[bool]string{true: "source", false: "target"}[side == l.source])
	side.alter(name, changes)
}

func (l *life) createTopic(chosen settings) {
	if l.route.OneTopic && len(l.topics) > 0 {
		return
	}

	created := &topic{name: fmt.Sprintf("%s.%c", l.name(), 'a'+len(l.topics))}
	l.topics = append(l.topics, created)
	l.fill(created, chosen)
}

// fill creates a topic in the source, and writes its first records.
func (l *life) fill(topic *topic, chosen settings) {
	topic.partitions = 1 + l.IntN(3)
	l.note("  create %s with %d partitions and %v", topic.name, topic.partitions, chosen)
	l.source.create(topic.name, topic.partitions, chosen)
	topic.ledger, topic.unread = map[int][]*kgo.Record{}, map[int][]*kgo.Record{}

	if chosen["retention.ms"] == month {
		l.writeOld(topic)
		l.settle()
	}

	// Until the route next starts, partitions may be empty.
	l.write(topic, 1+l.IntN(2))
	l.produce(topic, []*kgo.Record{l.newRecord(0, "first")})
}

// noteDeletion notes a loss if records go that the route hasn't read. It can't know of a topic that it has never seen.
// TestAFirstRunIsSilentAboutRecordsThatWereDeletedBefore pins that.
func (l *life) noteDeletion(topic *topic, isDeleted func(*kgo.Record) bool) {
	for n, unread := range topic.unread {
		if topic.isKnown && slices.ContainsFunc(unread, isDeleted) && !l.route.hasStopped(topic.partitionID(n)) {
			l.expectWarning(topic, "unread records were deleted")
		}

		if topic.unread[n] = slices.DeleteFunc(unread, isDeleted); len(topic.unread[n]) == 0 {
			delete(topic.unread, n)
		}
	}
}

func (l *life) expectWarning(topic *topic, cause string) {
	l.note("  loss in %s: %s", topic.name, cause)
	l.losses = append(l.losses, loss{topic, cause, l.route.logLength()})
}

func (l *life) deleteRecords(topic *topic) {
	l.write(topic, 1)
	l.settle()

	for n, log := range l.source.view(topic.name).partitions {
		offset := log.start + (log.end-log.start)*int64(l.IntN(5))/4
		l.note("  delete partition %d before %d", n, offset)
		l.noteDeletion(topic, func(r *kgo.Record) bool { return int(r.Partition) == n && r.Offset < offset })
		l.source.DeleteRecords(l.t, topic.name, n, offset)
	}
}

// purge lets retention empty a topic.
func (l *life) purge(topic *topic) {
	l.write(topic, 1)
	l.noteDeletion(topic, func(*kgo.Record) bool { return true })

	before := l.source.settingsOf(topic.name)["retention.bytes"]
	l.alter(l.source, topic.name, settings{"retention.bytes": "0"})
	l.await("retention", func() bool {
		return !slices.ContainsFunc(l.source.view(topic.name).partitions, func(log logView) bool { return log.start < log.end })
	})
	l.alter(l.source, topic.name, settings{"retention.bytes": before})
}

// expire shortens a retention in the source, and usually in the target too. Each side then deletes the segments that have only old records.
func (l *life) expire(topic *topic) {
	l.alter(l.source, topic.name, settings{"retention.ms": week})
	if !l.oneIn(4) {
		l.alter(l.target, l.copyOf(topic), settings{"retention.ms": week})
	}

	l.write(topic, 1)
}

// compact returns when one side has compacted a topic twice. Only the second pass removes tombstones.
func (l *life) compact(topic *topic, side broker, name string) {
	l.write(topic, 1)
	l.settle()

	before := side.settingsOf(name)["segment.ms"]
	l.alter(side, name, settings{"segment.ms": "1"})
	for range 2 {
		markers := l.rollSegments(topic)
		l.await("compaction", func() bool {
			if side == l.target && len(topic.unread) > 0 { // a partition has stopped
				return true
			}

			l.rollSegments(topic)
			return !slices.ContainsFunc(side.view(name).partitions, func(log logView) bool {
				return slices.ContainsFunc(markers, func(marker *kgo.Record) bool { return countSame(log.records, marker) > 0 })
			})
		})
	}

	l.alter(side, name, settings{"segment.ms": before})
}

// rollSegments writes records that replace those of its last call. They are later than all others, since Kafka rolls by the times of records.
func (l *life) rollSegments(topic *topic) (records []*kgo.Record) {
	for n := range topic.partitions {
		r := l.newRecord(n, fmt.Sprint("roll", n))
		r.Timestamp = r.Timestamp.Add(30 * time.Minute)
		records = append(records, r)
	}

	l.produce(topic, records)
	l.settle()
	return records
}

// recreateTarget deletes a copy. Either the route or an administrator creates the topic again.
func (l *life) recreateTarget(topic *topic) {
	before := l.view(topic)
	if slices.ContainsFunc(before.target.partitions, func(log logView) bool { return len(log.records) > 0 }) {
		l.expectWarning(topic, "the target was deleted")
	}

	l.target.DeleteTopic(l.t, l.copyOf(topic))
	if l.oneIn(2) {
		l.note("  an administrator creates it, unless the route is faster")
		_, _ = l.target.Admin(l.t).CreateTopic(l.t.Context(), int32(len(before.source.partitions)), 1, nil, l.copyOf(topic))
	}

	l.write(topic, 1)
}

func (l *life) crash(written *topic) {
	l.write(written, 1)
	l.route.crash()

	for _, topic := range l.topics {
		topic.mayDiffer = topic.mayDiffer || !l.route.Transactions
		l.write(topic, 1)
	}
}

// rehearse copies the topics to other names, with the group that the real route will use.
func (l *life) rehearse() {
	l.note("rehearse")
	l.route.Prefix = "trial."
	l.define(l.name()+"-trial", l.name())
	l.route.Prefix = l.history.Prefix

	_, err := fleet.Run(l.t.Context(), l.route.program(), "run", l.route.file, "--data-dir", l.route.dataDir())
	fleettest.Must(l.t, err)

	for _, topic := range l.topics {
		if l.view(topic).lost() != "" {
			l.expectWarning(topic, "a rehearsal came first")
		}
	}
}

// attendToStops is the operator who finds stopped partitions, and resets them, or copies their topic again, or does nothing.
func (l *life) attendToStops() {
	for _, topic := range l.topics {
		var all, stopped []string
		for n := range topic.partitions {
			if all = append(all, topic.partitionID(n)); l.route.hasStopped(all[n]) {
				stopped = append(stopped, all[n])
			}
		}

		if len(stopped) == 0 || l.oneIn(4) {
			continue
		}

		l.route.stop()
		remedy := pick(l.dice, "resume after a gap", "copy again")
		l.note("%s: %v have stopped", remedy, stopped)
		l.counts.add("event: " + remedy)
		if remedy == "copy again" {
			l.target.deleteIfExists(l.copyOf(topic))
			stopped = all
		}

		for _, partition := range stopped {
			l.route.checkpoint("reset", "--partition", partition)
		}

		l.startRoute()
	}
}
