//go:build servers

package advice

import (
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/internal/remedy"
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
func (in *topic) costIn(out table) tally {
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
