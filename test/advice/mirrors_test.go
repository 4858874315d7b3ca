//go:build servers

package advice

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/test/harness"
)

// topicCopy is a topic that a route writes.
type topicCopy struct {
	t      *testing.T
	broker *harness.KafkaBroker
	name   string
}

func (c topicCopy) await(ids ...int) []int {
	c.t.Helper()
	client := c.broker.Client(c.t, kgo.ConsumeTopics(c.name), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.MetadataMinAge(100*time.Millisecond))
	var got []int
	return awaitRecords(c.t, func() []int {
		ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
		defer cancel()

		for record := range client.PollFetches(ctx).RecordsAll() {
			var value struct{ ID int }
			if err := json.Unmarshal(record.Value, &value); err != nil {
				c.t.Error(err)
			}

			got = append(got, value.ID)
		}

		return got
	}, ids...)
}

func TestMirrorLacksRecords(t *testing.T) {
	t.Parallel()
	l, in, other := newCluster(t), newTopic(t), newTopic(t)
	l.apply("faithful_copy: true",
		fmt.Sprintf("input: {kafka: {url: %q, topic: '^(%s|%s)$', group_id: %[2]q}}", in.broker.Addr, in.name, other.name),
		fmt.Sprintf(`output: {kafka: {url: %q, topic: "copy.${metadata:mqb.src.topic}", transactions: true}}`, in.broker.Addr))
	damaged, healthy := topicCopy{t, in.broker, "copy." + in.name}, topicCopy{t, in.broker, "copy." + other.name}
	damaged.await(in.send(0, 100), in.send(1, 100))
	healthy.await(other.send(0, 100), other.send(1, 100))

	l.pauseFully()
	in.broker.DeleteRecords(t, damaged.name, 0, 40)
	l.must("mqbctl resume r")
	in.send(0, 1)

	advised := take(t, remedy.CopyIncomplete, l.awaitWarning("lacks records that its source"))
	l.pauseFully() // its first command, and the wait of a person
	in.broker.DeleteTopic(t, damaged.name)
	l.follow(newAdvice(strings.Replace(advised.text, "deletes", "removes", 1))) // the reader deletes, not a command

	advised.check(t, in.costIn(damaged), tally{})
	advised.check(t, other.costIn(healthy), tally{})
	l.must("mqbctl verify r")
}

func TestFailbackFindsNoCopies(t *testing.T) {
	t.Parallel()
	l, old := newCluster(t), newTopic(t)
	current := &topic{t: t, broker: old.broker, name: old.broker.Topic(t, 2), sent: numbers(0, 999)}
	old.send(0, 10)
	current.send(0, 10) // stand for copies that a step has changed
	current.send(0, 5)

	l.writeRoute("faithful_copy: true", current.input(), fmt.Sprintf("output: {kafka: {url: %q, topic: %q, transactions: true}}", old.broker.Addr, old.name))
	l.must("mqbctl apply routes.yaml --position after-copies")
	advised := take(t, remedy.FailbackUnsure, l.awaitAdvice("OFFSET"))
	l.words["OFFSET"] = "10"
	l.follow(advised)

	got := topicCopy{t, old.broker, old.name}.await(current.send(0, 1))
	advised.check(t, compare(append(old.sent, current.sent[1000:]...), got), tally{lost: 10})
}
