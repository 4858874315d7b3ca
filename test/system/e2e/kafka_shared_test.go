//go:build servers

package e2e

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// numberedTopic gets the numbers from 0 in each of its partitions, and is copied in transactions.
type numberedTopic struct {
	t          *testing.T
	nodes      *fleet.Fleet
	broker     *harness.KafkaBroker
	from, to   string
	partitions int
	patience   time.Duration

	stopWriting func() (rounds int)
}

// start writes a number to all partitions after each pause.
func (n *numberedTopic) start(brokers string, pause time.Duration) {
	fleettest.Apply(n.t, n.nodes, fmt.Sprintf(`routes:
  mirror:
    input: {kafka: {url: %[1]q, topic: %[2]s, group_id: %[2]s}}
    output: {kafka: {url: %[1]q, topic: %[3]s, transactions: true}}
    faithful_copy: true
`, brokers, n.from, n.to))

	client, written := n.broker.Client(n.t), make(chan int)
	ctx, stop := context.WithCancel(n.t.Context())
	go func() {
		round := 0
		for ; wait.Sleep(ctx, pause) == nil; round++ {
			var records []*kgo.Record
			for partition := range int32(n.partitions) {
				records = append(records, &kgo.Record{Topic: n.from, Partition: partition, Value: fmt.Append(nil, round)})
			}

			if err := client.ProduceSync(n.t.Context(), records...).FirstErr(); err != nil && n.t.Context().Err() == nil {
				n.t.Errorf("write the input: %v", err)
			}
		}

		written <- round
	}()

	n.stopWriting = sync.OnceValue(func() int {
		stop()
		return <-written
	})
	n.t.Cleanup(func() { n.stopWriting() })
}

// awaitProgress waits until each partition has committed twice on a node other than notOn, and returns the leases by partition.
func (n *numberedTopic) awaitProgress(notOn string) map[string]fleet.Lease {
	n.t.Helper()
	first, last := map[string]string{}, map[string]fleet.Lease{}
	moved := 0
	err := fleet.Eventually(n.t.Context(), n.patience, func() error {
		leases, err := n.nodes.Leases(n.t.Context())
		var waiting fleet.Lease
		moved = 0
		for _, lease := range leases {
			isRunning := lease.State == "running" && lease.Owner != notOn
			if _, isKnown := first[lease.Partition]; isRunning && !isKnown {
				first[lease.Partition] = lease.Position
			}

			if last[lease.Partition] = lease; isRunning && lease.Position != first[lease.Partition] {
				moved++
			} else {
				waiting = lease
			}
		}

		if moved < n.partitions {
			return fmt.Errorf("%d of %d partitions make progress, but not %+v (%v)", moved, n.partitions, waiting, err)
		}

		return nil
	})
	fleettest.Must(n.t, err)
	return last
}

// check lets a consumer of committed records judge the copy. A last record ends each partition, so that it sees all repeats.
func (n *numberedTopic) check() {
	rounds := n.stopWriting()
	var ends []*kgo.Record
	for partition := range int32(n.partitions) {
		ends = append(ends, &kgo.Record{Topic: n.from, Partition: partition, Value: fmt.Append(nil, rounds)})
	}

	n.broker.Produce(n.t, ends...)
	ctx, cancel := context.WithTimeout(n.t.Context(), n.patience)
	defer cancel()

	judge, next := n.broker.Client(n.t, kgo.ConsumeTopics(n.to), kgo.FetchIsolationLevel(kgo.ReadCommitted())), make([]int, n.partitions)
	for seen := 0; seen < (rounds+1)*n.partitions; {
		for record := range judge.PollFetches(ctx).RecordsAll() {
			if want := strconv.Itoa(next[record.Partition]); string(record.Value) != want {
				n.t.Fatalf("partition %d has %s at offset %d, want %s", record.Partition, record.Value, record.Offset, want)
			}

			next[record.Partition]++
			seen++
		}

		if ctx.Err() != nil {
			n.t.Fatalf("%d of %d records have arrived: %v", seen, (rounds+1)*n.partitions, next)
		}
	}

	n.t.Logf("%d records in each of %d partitions", rounds+1, n.partitions)
}

// moveOne moves a partition to another node, and fails if any other one gets a new epoch.
func (n *numberedTopic) moveOne(nodes ...string) {
	n.t.Helper()
	partition, before := n.from+"-0", n.awaitProgress("")
	target := nodes[0]
	if before[partition].Owner == target {
		target = nodes[1]
	}

	_, err := n.nodes.Ctl(n.t.Context(), "move", "mirror/"+partition, "--to", target)
	fleettest.Must(n.t, err)
	fleettest.Must(n.t, fleet.Eventually(n.t.Context(), n.patience, func() error {
		if owner := n.awaitProgress("")[partition].Owner; owner != target {
			return fmt.Errorf("%s is on %s", partition, owner)
		}

		return nil
	}))

	// The scheduler may move others for balance.
	for id, after := range n.awaitProgress("") {
		if after.Owner == before[id].Owner && after.Epoch != before[id].Epoch {
			n.t.Errorf("%s went from epoch %d to %d", id, before[id].Epoch, after.Epoch)
		}
	}
}

// Hazard: the claim of a moved partition ends the producer that it shared, and with it the runs of its neighbors.
func TestMovingAKafkaPartitionCostsItsNeighborsNoEpoch(t *testing.T) {
	t.Parallel()
	const partitions = 32 // two for each producer of two nodes
	broker, nodes := harness.Kafka(t), fleettest.New(t, fleettest.Hooks)
	nodes.TTL = time.Minute
	fleettest.Start(t, nodes, "a")
	fleettest.Must(t, nodes.Start("b"))
	fleettest.Must(t, nodes.Active(t.Context(), 2)) // the second of two nodes doesn't vote

	topic := &numberedTopic{t: t, nodes: nodes, broker: broker, from: broker.Topic(t, partitions), to: broker.Topic(t, partitions), partitions: partitions, patience: 2 * time.Minute}
	topic.start(broker.Addr, 500*time.Millisecond)
	topic.moveOne("a", "b")
	topic.check()
}
