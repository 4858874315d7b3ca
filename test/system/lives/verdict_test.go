//go:build servers

package lives

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
)

// checkLosses demands a warning for each loss that an event has caused.
func (l *life) checkLosses() {
	for _, lost := range l.losses {
		l.counts.add("loss: " + lost.cause)
		l.demandWarning(lost.topic, lost.cause, func() bool {
			return l.recordWarnings(lost.since, lost.topic) != "" || l.route.warnings(l.route.startedAt, "partition stopped", lost.topic.name) != ""
		})
	}

	l.losses = nil
}

func (l *life) demandWarning(topic *topic, cause string, isGiven func() bool) {
	l.t.Helper()
	if err := fleet.Eventually(l.t.Context(), patience, func() error {
		if !isGiven() && !l.t.Failed() {
			return fmt.Errorf("the route is silent about %s: %s", topic.name, cause)
		}

		return nil
	}); err != nil {
		l.t.Error(err)
	}
}

// recordWarnings leaves out the warnings about settings, which explain only what the target deletes later.
func (l *life) recordWarnings(since int, topic *topic) (found string) {
	for line := range strings.Lines(l.route.warnings(since, topic.name)) {
		if strings.Contains(line, "partition stopped") || !strings.Contains(line, "settings=") && !strings.Contains(line, "compression.type") {
			found += line
		}
	}

	return found
}

// checkWarnings demands a warning for all that the judge finds, whatever has caused it.
func (l *life) checkWarnings() {
	for _, topic := range l.topics {
		for _, name := range l.view(topic).weakerSettings() {
			l.counts.add("loss: a setting keeps less")
			l.demandWarning(topic, name+" keeps less in the target", func() bool {
				return !slices.Contains(l.view(topic).weakerSettings(), name) || l.route.warnings(0, topic.name, name) != "" ||
					l.route.warnings(l.route.startedAt, "partition stopped", topic.name) != ""
			})
		}

		pair := l.view(topic)
		flaws := pair.lost()
		if flaws == "" && !topic.mayDiffer {
			flaws = strings.Join(pair.flaws(), "; ")
		}

		hasDeleted := slices.ContainsFunc(pair.target.partitions, func(log logView) bool { return log.start > 0 || log.isCompacted() })
		if hasDeleted && pair.lost() != "" {
			l.counts.add("loss: the target has deleted what the source keeps")
		}

		// If the target has deleted records, a warning about a setting is enough. TestEachChangeThatLosesRecordsIsNamedOnce pins those.
		if flaws != "" {
			l.demandWarning(topic, flaws, func() bool {
				return l.recordWarnings(0, topic) != "" || hasDeleted && l.route.warnings(0, topic.name) != ""
			})
		}
	}
}

// observe returns what the judge sees, and what verify says of the same. It tries again if a broker has deleted records meanwhile.
func (l *life) observe(flags ...string) (pairs map[string]topicPair, answer report) {
	look := func() map[string]topicPair {
		seen := map[string]topicPair{}
		for _, topic := range l.topics {
			seen[topic.name] = l.view(topic)
			fleettest.Must(l.t, seen[topic.name].checkLedger())
		}

		return seen
	}

	var err error
	l.await("brokers at rest", func() bool {
		pairs = look()
		answer, err = l.route.verify(append(flags, "--patience", "1s")...)
		return maps.EqualFunc(pairs, look(), func(a, b topicPair) bool { return a.state() == b.state() })
	})
	fleettest.Must(l.t, err)

	l.note("verify %v: %s", flags, answer.text)
	for name, pair := range pairs {
		l.note("  %s has %d and %d partitions: %s", name, len(pair.source.partitions), len(pair.target.partitions), pair.state())
	}

	return pairs, answer
}

// checkVerify compares verify with the judge, and reports whether the copy is whole.
func (l *life) checkVerify(planted []plant) (isWhole bool) {
	pairs, answer := l.observe()
	isWhole = true
	for name, pair := range pairs {
		isWhole = isWhole && len(pair.flaws()) == 0 && len(pair.weakerSettings()) == 0
		l.checkTopic(name, pair, answer)
	}

	for _, d := range answer.Differences {
		if _, exists := pairs[d.Topic]; !exists || d.Text == "" || d.Advice == "" {
			l.t.Errorf("verify names a difference without topic, text or advice: %+v", d)
		}
	}

	for _, p := range planted {
		l.checkPlant(p, pairs[p.topic], answer)
	}

	l.counts.add(map[bool]string{true: "verdict: whole", false: "verdict: not whole"}[isWhole])
	l.counts.add(map[bool]string{true: "verdict: from a cluster", false: "verdict: from a file"}[l.route.InCluster])
	return isWhole
}

// find returns the differences of a topic of these kinds.
func (r report) find(topic string, kinds ...string) []difference {
	return slices.DeleteFunc(slices.Clone(r.Differences), func(d difference) bool { return d.Topic != topic || !slices.Contains(kinds, d.Kind) })
}

var recordKinds = []string{"missing", "behind", "extra", "repeated", "changed", "order"}

func (r report) inPartition(topic string, partition int) []difference {
	return slices.DeleteFunc(r.find(topic, recordKinds...), func(d difference) bool { return d.Partition == nil || *d.Partition != partition })
}

func (l *life) checkTopic(name string, pair topicPair, answer report) {
	if unreadable := answer.find(name, "unreadable"); len(unreadable) > 0 {
		l.t.Errorf("%s: the judge can read it, but verify says %q", name, unreadable[0].Text)
	}

	if isNamed := len(answer.find(name, "topic")) > 0; isNamed == pair.hasSamePartitions() {
		l.t.Errorf("%s has %d and %d partitions, but verify disagrees", name, len(pair.source.partitions), len(pair.target.partitions))
	}

	// TestTopicsAndSettingsAreCompared pins what verify says of the records of such a topic.
	if !pair.hasSamePartitions() {
		return
	}

	weaker, named := pair.weakerSettings(), answer.find(name, "setting")
	if len(weaker) == 0 && len(named) > 0 {
		l.t.Errorf("%s: no setting keeps less, but verify says %q", name, named[0].Text)
	}

	for _, setting := range weaker {
		if !slices.ContainsFunc(named, func(d difference) bool { return strings.Contains(d.Text, setting) }) {
			l.t.Errorf("%s: %s keeps less, but verify doesn't name it", name, setting)
		}
	}

	for n := range pair.source.partitions {
		ruling, found := pair.partition(n).judge(), answer.inPartition(name, n)
		switch {
		case ruling.isHidden:
			l.counts.add("hidden: only the ledger shows the flaw")
		case ruling.flaw == "" && len(found) > 0:
			l.t.Errorf("%s-%d is whole %v, but verify says %q", name, n, ruling.allowances, found[0].Text)
		case ruling.flaw != "" && len(found) == 0:
			l.t.Errorf("%s-%d: %s, but verify names no difference", name, n, ruling.flaw)
		}

		for _, allowance := range ruling.allowances {
			l.counts.add("whole: " + allowance)
		}
	}
}

// verifyWhileRecordsFlow expects that a whole copy stays so for verify, in both its forms. It reports whether the copy is still whole.
func (l *life) verifyWhileRecordsFlow() (isWhole bool) {
	l.note("write while verify runs")
	var full, quick report
	var fullErr, quickErr error
	done := make(chan struct{})
	go func() {
		defer close(done)
		full, fullErr = l.route.verify("--patience", patience.String())
		quick, quickErr = l.route.verify("--patience", patience.String(), "--quick")
	}()

	for isRunning := true; isRunning; {
		l.write(pick(l.dice, l.topics...), 1)
		l.settle()
		select {
		case <-done:
			isRunning = false
		default:
		}
	}

	if !l.checkVerify(nil) {
		return false
	}

	l.counts.add("verdict: whole while records flow")
	if !full.Clean || !quick.Clean || fullErr != nil || quickErr != nil {
		l.t.Errorf("the copy is whole while records flow, but verify says %s (%v), and with --quick %s (%v)", full.text, fullErr, quick.text, quickErr)
	}

	return true
}

// failBack moves the producers to the target, and then returns their records. From then on, the two clusters have changed roles.
func (l *life) failBack() {
	l.note("move the producers")
	l.route.stop()
	atMove := map[*topic]topicPair{}
	for _, topic := range l.topics {
		atMove[topic] = l.view(topic)
	}

	forward := l.topics
	l.source, l.target, l.topics = l.target, l.source, nil
	for _, old := range forward {
		moved := &topic{name: old.name, partitions: old.partitions, ledger: map[int][]*kgo.Record{}, unread: map[int][]*kgo.Record{}, isKnown: true, mayDiffer: true}
		for n, log := range atMove[old].target.partitions {
			// The new source may have deleted some of the copies.
			for _, r := range old.ledger[n] {
				moved.ledger[n] = append(moved.ledger[n], &kgo.Record{Key: r.Key, Value: r.Value, Headers: r.Headers, Timestamp: r.Timestamp, Offset: -1})
			}

			moved.ledger[n] = append(moved.ledger[n], log.records...)
		}

		l.topics, atMove[moved] = append(l.topics, moved), atMove[old]
		l.write(moved, 1)
	}

	l.checkMoved()

	if l.route.InCluster {
		l.route.mustCtl("delete", l.route.name)
	}

	l.removeMirrorMarks()
	l.define(l.name()+"-back", l.name()+"-back")
	l.startRoute("--position", "after-copies")
	l.setRefusedStarts(atMove)
	for _, topic := range l.topics {
		l.checkReturned(topic, atMove[topic])
	}

	if l.checkVerify(nil) {
		l.counts.add("verdict: whole after a fail-back")
	}
}

// setRefusedStarts follows the advice of the partitions that can't tell where their copies end.
// TestCopiesEndWhereTheRecordsProveIt pins which can tell, also after a mirror without transactions.
func (l *life) setRefusedStarts(atMove map[*topic]topicPair) {
	starts := map[string]int64{}
	for _, topic := range l.topics {
		for n, log := range atMove[topic].target.partitions {
			if l.route.hasStopped(topic.partitionID(n)) {
				starts[topic.partitionID(n)] = log.end
				l.counts.add("fail-back: a partition needs an offset")
			} else {
				l.counts.add("fail-back: a partition has found its start")
			}
		}
	}

	if len(starts) == 0 {
		return
	}

	l.note("set the positions %v", starts)
	l.route.stop()
	for partition, offset := range starts {
		l.route.checkpoint("set", partition, fmt.Sprint(offset))
	}

	l.startRoute()
}

// removeMirrorMarks stands in for deleting their topic, which other histories still need.
// TestAMirrorInTheOppositeDirectionIsRefused pins what the marks do.
func (l *life) removeMirrorMarks() {
	const marks = "__mqb_mirrors"
	for _, log := range l.source.view(marks).partitions {
		for _, mark := range log.records {
			if strings.Contains(string(mark.Key), "/"+l.name()+".") {
				l.source.Produce(l.t, &kgo.Record{Topic: marks, Key: mark.Key})
			}
		}
	}
}

// checkMoved runs verify for the first route, whose target has new records in each partition.
func (l *life) checkMoved() {
	answer, err := l.route.verify("--moved", "--patience", "1s")
	if err != nil || !answer.Clean {
		l.t.Errorf("the producers have moved after a whole copy, but verify --moved says %s (%v)", answer.text, err)
	}

	answer, err = l.route.verify("--patience", "1s")
	if err != nil || answer.Clean {
		l.t.Errorf("the target has records of its own, but verify says %s (%v)", answer.text, err)
	}

	l.counts.add("verdict: whole after the producers moved")
}

// checkReturned demands that the old cluster has gained exactly the records that were written after the move.
func (l *life) checkReturned(topic *topic, atMove topicPair) {
	after := func(records []*kgo.Record, offset int64) []*kgo.Record {
		return slices.DeleteFunc(slices.Clone(records), func(r *kgo.Record) bool { return r.Offset < offset })
	}

	for n, log := range l.target.view(topic.name).partitions {
		written, returned := after(topic.ledger[n], atMove.target.partitions[n].end), after(log.records, atMove.source.partitions[n].end)

		// A compacted topic refuses a record without a key. The route must then stop there, and say why.
		// TestTheDeadLetterOfAFaithfulCopyHasAnIDAndItsOwnTime pins the refusal.
		if at := slices.IndexFunc(written, func(r *kgo.Record) bool { return r.Key == nil }); at >= 0 &&
			l.route.warnings(l.route.startedAt, "partition stopped", "partition="+topic.partitionID(n)+" ", "needs a key") != "" {
			written = written[:at]
		}

		if log.isCompacted() {
			written, returned = lastOfEachKey(written), lastOfEachKey(returned)
		}

		if !slices.EqualFunc(written, returned, isSame) {
			l.t.Errorf("%s: %d records were written after the move, but %d others have returned", topic.partitionID(n), len(written), len(returned))
		}
	}
}
