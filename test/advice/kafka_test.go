//go:build servers

package advice

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// topic is an input with two partitions. The first gets the trouble, and the second must not notice the remedy.
type topic struct {
	t      *testing.T
	broker *harness.KafkaBroker
	name   string
	sent   []int
}

func newTopic(t *testing.T) *topic {
	broker := harness.Kafka(t)
	return &topic{t: t, broker: broker, name: broker.Topic(t, 2)}
}

func (in *topic) input() string {
	return fmt.Sprintf("input: {kafka: {url: %q, topic: %q, group_id: %[2]q}}", in.broker.Addr, in.name)
}

// send produces records with the next ids, and returns the last one.
func (in *topic) send(partition int32, count int) int {
	in.t.Helper()
	var records []*kgo.Record
	for _, id := range numbers(len(in.sent), len(in.sent)+count-1) {
		in.sent, records = append(in.sent, id), append(records, &kgo.Record{Topic: in.name, Partition: partition, Value: fmt.Appendf(nil, `{"id":%d}`, id)})
	}

	in.broker.Produce(in.t, records...)
	return slices.Max(in.sent)
}

// costIn sends a last record to each partition, and compares the output with all that was sent.
func (in *topic) costIn(out output) tally {
	in.t.Helper()
	got := out.await(in.send(0, 1), in.send(1, 1))
	return compare(in.sent, got)
}

func TestKafkaRecordsExpired(t *testing.T) {
	t.Parallel()
	l, in := newCluster(t), newTopic(t)
	out := l.newTable()
	l.apply(in.input(), out.output())
	out.await(in.send(0, 100), in.send(1, 100))

	l.must("mqbctl pause r")
	in.send(0, 20)
	in.broker.DeleteRecords(t, in.name, 0, 110)
	l.must("mqbctl resume r")

	advised := take(t, remedy.RecordsExpired, l.awaitAdvice("mqbctl checkpoint"))
	l.follow(advised)
	advised.check(t, in.costIn(out), tally{lost: 10})
}

// start applies a route from the topic, and waits until the output has 100 records of each partition.
func (in *topic) start(l *lab, out output, keys ...string) {
	in.t.Helper()
	l.apply(append(keys, in.input())...)
	out.await(in.send(0, 100), in.send(1, 100))
}

func TestKafkaRecordsExpiredInEachPartition(t *testing.T) {
	t.Parallel()
	l, in := newCluster(t), newTopic(t)
	out := l.newTable()
	in.start(l, out, out.output())

	l.pauseFully()
	in.send(0, 20)
	in.send(1, 20)
	in.broker.DeleteRecords(t, in.name, 0, 110)
	in.broker.DeleteRecords(t, in.name, 1, 103)
	l.must("mqbctl resume r")

	l.awaitAdvice("`mqbctl leases r` has the commands for 1 more partition.")
	lines := l.awaitEachAdvice(2)
	for _, line := range lines {
		l.follow(take(t, remedy.RecordsExpired, line))
	}

	newAdvice(strings.Join(lines, "\n")).check(t, in.costIn(out), tally{lost: 13})
}

func TestKafkaRecordsExpiredBeforeTheGroupsOffset(t *testing.T) {
	t.Parallel()
	l, in := newCluster(t), newTopic(t)
	in.send(0, 30)
	offsets := kadm.Offsets{}
	offsets.AddOffset(in.name, 0, 0, -1)
	fleettest.Must(t, in.broker.Admin(t).CommitAllOffsets(t.Context(), in.name, offsets))
	in.broker.DeleteRecords(t, in.name, 0, 7)

	out := l.newTable()
	l.apply(in.input(), out.output())
	advised := take(t, remedy.RecordsExpired, l.awaitAdvice("mqbctl checkpoint"))
	l.follow(advised)
	advised.check(t, in.costIn(out), tally{lost: 7})
}

func TestKafkaRecordsExpiredBetweenTwoRuns(t *testing.T) {
	t.Parallel()
	l, in := newLab(t), newTopic(t)
	out := l.newTable()
	l.writeRoute(in.input(), out.output(), "exit_on_empty: true")
	const run = "mqbctl run routes.yaml --data-dir 'my state'"
	in.send(0, 100)
	in.send(1, 100)
	l.must(run)

	in.send(0, 20)
	in.broker.DeleteRecords(t, in.name, 0, 110)
	if summary := l.fails(run + " -o json 2>/dev/null"); !strings.Contains(summary, "earliest --data-dir 'my state'`") {
		t.Errorf("the command in the summary would go to a cluster: %s", summary)
	}

	advised := take(t, remedy.RecordsExpired, lastAdvice(l.fails(run)))
	l.follow(advised)
	l.must(run)
	advised.check(t, compare(in.sent, out.ids()), tally{lost: 10})
}

// lastAdvice returns the last line with a command. A run may show its error more than once.
func lastAdvice(said string) string {
	lines := slices.DeleteFunc(strings.Split(said, "\n"), func(line string) bool { return !strings.Contains(line, "`mqbctl ") })
	if len(lines) == 0 {
		return said
	}

	return lines[len(lines)-1]
}

func TestKafkaTopicCreatedAgain(t *testing.T) {
	t.Parallel()
	l, in, other := newCluster(t), newTopic(t), newTopic(t)
	out := l.newTable()
	l.apply(fmt.Sprintf("input: {kafka: {url: %q, topic: '^(%s|%s)$', group_id: %[2]q}}", in.broker.Addr, in.name, other.name), out.output())
	other.sent = numbers(0, 999) // so that its ids differ
	out.await(in.send(0, 100), in.send(1, 100), other.send(0, 100))

	l.pauseFully()
	in.send(0, 5)
	in.broker.DeleteTopic(t, in.name)
	in.broker.CreateTopic(t, in.name, 2)
	in.send(0, 20)
	l.must("mqbctl resume r")

	var advised advice
	for _, line := range l.awaitEachAdvice(2) {
		advised = take(t, remedy.InputReplaced, line)
		l.follow(advised)
	}

	got := out.await(in.send(0, 1), in.send(1, 1), other.send(0, 1))
	advised.check(t, compare(slices.Concat(in.sent, other.sent[1000:]), got), tally{lost: 5})
}

// The broker returns from a copy of its disk, and gets more records than it has lost.
//
//tier:soak
func TestKafkaLogCut(t *testing.T) {
	t.Parallel()
	broker := harness.StartKafka(t, harness.KafkaOptions{})
	l, in := newCluster(t), &topic{t: t, broker: broker, name: broker.Topic(t, 2)}
	out := l.newTable()
	in.start(l, out, out.output())

	log := filepath.Join(broker.DataDir, in.name+"-0")
	l.must(fmt.Sprintf("cp -a %q saved", log))
	out.await(in.send(0, 10))
	l.pauseFully()
	broker.Process().Kill()
	l.must(fmt.Sprintf("rm -r %q && cp -a saved %[1]q", log))
	broker.Restart(t)
	in.send(0, 30)
	l.must("mqbctl resume r")

	advised := take(t, remedy.LogCut, l.awaitAdvice("mqbctl checkpoint"))
	l.must(advised.commands[0] + " --yes") // the question can't know that these offsets have other records now
	advised.check(t, in.costIn(out), tally{})
}

func TestKafkaInputWithoutAGroupStartsAtTheEnd(t *testing.T) {
	t.Parallel()
	l, in := newCluster(t), newTopic(t)
	out := l.newTable()
	in.send(0, 100)
	l.apply(fmt.Sprintf("input: {kafka: {url: %q, topic: %q}}", in.broker.Addr, in.name), out.output())
	advised := take(t, remedy.StartOver, l.awaitWarning("has no group_id")).between(t, "to get all", ")")

	harness.Eventually(t, patience, func() error { // the start is stored
		if shown := l.must("mqbctl checkpoint show r"); !strings.Contains(shown, " 100 ") {
			return errors.New(shown)
		}

		return nil
	})
	out.await(in.send(0, 4))
	l.follow(advised)
	advised.check(t, in.costIn(out), tally{twice: 4})
}

func TestCommandsCountWhatAMoveCosts(t *testing.T) {
	t.Parallel()
	l, in := newCluster(t), newTopic(t)
	out := l.newTable()
	in.start(l, out, out.output())
	l.pauseFully()
	in.send(0, 20)

	first := in.name + "-0"
	for command, want := range map[string]string{
		"reset r":                      "This reads up to 200 records of route r again, and the output gets them twice.",
		"reset r --partition " + first: "This reads up to 100 records of " + first + " again",
		"reset r --topic " + in.name:   "This reads up to 200 records of these 2 partitions again",
		"set r " + first + " 99":       "This reads up to 1 record of " + first + " again",
		"set r " + first + " 100":      "This keeps the position, so all records before it count as written.",
		"set r " + first + " latest":   "This skips up to 20 records of " + first + ", and the output never gets them.",
		"set r 1h":                     "This reads up to 200 records of route r again",
	} {
		if question, _, _ := strings.Cut(l.fails("mqbctl checkpoint "+command), "[y/N]"); !strings.Contains(question, want) {
			t.Errorf("checkpoint %s asks %q, want %q", command, question, want)
		}
	}

	l.must("mqbctl resume r")
	if cost := in.costIn(out); cost != (tally{}) {
		t.Errorf("the questions have cost %+v", cost)
	}
}

func TestKafkaTopicCreatedAgainWithFewerPartitions(t *testing.T) {
	t.Parallel()
	l, in := newCluster(t), newTopic(t)
	out := l.newTable()
	in.start(l, out, out.output())

	l.pauseFully()
	in.broker.DeleteTopic(t, in.name)
	in.broker.CreateTopic(t, in.name, 1)
	l.must("mqbctl resume r")
	for _, line := range l.awaitEachAdvice(2) {
		l.follow(take(t, remedy.InputReplaced, line))
	}

	advised := take(t, remedy.PartitionGone, l.awaitAdvice("give it 2 partitions")).between(t, "", "; otherwise")
	in.broker.AddPartitions(t, in.name, 2)
	advised.check(t, in.costIn(out), tally{})
}
