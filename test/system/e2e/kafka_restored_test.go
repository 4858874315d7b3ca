//go:build servers

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// Hazard: the positions topic gets an older record back while its run is alive. The run fails, and the next one
// takes the record as current, and writes the output again.
func TestAFailedRunKeepsItsSuccessorsFromAnOlderKafkaPosition(t *testing.T) {
	t.Parallel()
	broker, nodes := harness.Kafka(t), fleettest.New(t, fleettest.Hooks)
	from := broker.Topic(t, 1)
	positions := from + "-positions"
	nodes.TTL = time.Minute
	fleettest.Start(t, nodes, "a")
	fleettest.Apply(t, nodes, fmt.Sprintf(`routes:
  mirror:
    input: {kafka: {url: %[1]q, topic: %[2]s, group_id: %[2]s}}
    output: {kafka: {url: %[1]q, topic: %[3]s, transactions: true, positions_topic: %[4]s}}
`, broker.Addr, from, broker.Topic(t, 1), positions))

	await := func(what string, holds func(fleet.Lease) bool) (found fleet.Lease) {
		t.Helper()
		fleettest.Must(t, nodes.Until(t.Context(), time.Minute, what, func(leases fleet.Leases) bool {
			if len(leases) == 1 {
				found = leases[0]
			}

			return holds(found)
		}))
		return found
	}
	for count := range int64(2) {
		broker.ProduceN(t, from, 0, int(count), 1)
		await("a record is written", func(lease fleet.Lease) bool { return lease.Counters["written"] > count })
	}

	older, record := firstPosition(t, broker, positions)
	broker.Produce(t, &kgo.Record{Topic: positions, Partition: older.Partition, Key: older.Key, Value: older.Value})
	_, _, err := broker.Client(t, kgo.TransactionalID(record.Session)).ProducerID(t.Context())
	fleettest.Must(t, err)
	broker.ProduceN(t, from, 0, 2, 1)

	next := await("the next run decides", func(lease fleet.Lease) bool {
		return strings.Contains(lease.Reason, checkpoint.ErrRegressed.Error()) || lease.Counters["written"] > 2
	})
	if next.Counters["written"] > 2 || !strings.Contains(next.Reason, "checkpoint adopt") {
		t.Errorf("the next run: %+v", next)
	}
}

// firstPosition returns the first message of a positions topic that has a position.
func firstPosition(t *testing.T, broker *harness.KafkaBroker, topic string) (*kgo.Record, checkpoint.Record) {
	t.Helper()
	client := broker.Client(t, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	for {
		fetches := client.PollFetches(t.Context())
		fleettest.Must(t, fetches.Err())

		for message := range fetches.RecordsAll() {
			if record, err := checkpoint.Decode(message.Value); err == nil && !record.Position.IsZero() {
				return message, record
			}
		}
	}
}
