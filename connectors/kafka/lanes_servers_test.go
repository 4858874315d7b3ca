//go:build servers

package kafka

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

// writeRandomly commits and aborts transactions with each codec, and with record batches from a few bytes to more than a fetch.
func writeRandomly(t *testing.T, b *harness.KafkaBroker, topic string, partitions int, random *rand.Rand) {
	t.Helper()
	for n, codec := range []kgo.CompressionCodec{kgo.NoCompression(), kgo.ZstdCompression(), kgo.Lz4Compression(), kgo.SnappyCompression()} {
		client := b.Client(t, kgo.TransactionalID(fmt.Sprint(topic, n)), kgo.ProducerBatchCompression(codec), kgo.RetryBackoffFn(func(int) time.Duration { return time.Millisecond }))
		for range 4 {
			var records []*kgo.Record
			for range 6 {
				partition, size := random.Int32N(int32(partitions)), 1<<random.IntN(18)
				for range 1 + random.IntN(min(300, 1_500_000/size)) {
					records = append(records, &kgo.Record{Topic: topic, Partition: partition, Value: fmt.Append(make([]byte, size), random.Int())})
				}
			}

			err := client.BeginTransaction()
			if err == nil {
				err = client.ProduceSync(t.Context(), records...).FirstErr()
			}

			if err != nil || client.EndTransaction(t.Context(), random.IntN(3) > 0) != nil {
				t.Fatalf("transaction failed: %v", err)
			}
		}
	}

	for partition := range int32(partitions) {
		b.Produce(t, &kgo.Record{Topic: topic, Partition: partition, Value: []byte(lastValue)})
	}
}

const lastValue = "last"

func describeRecord(offset int64, value []byte) string {
	return fmt.Sprint(offset, " ", len(value), " ", strings.TrimLeft(string(value), "\x00"))
}

// readUntilLast describes the records of a reader up to lastValue.
func readUntilLast(ctx context.Context, r *reader) (records []string, err error) {
	for len(records) == 0 || !strings.HasSuffix(records[len(records)-1], lastValue) {
		batch, err := r.Read(ctx)
		if err != nil {
			return nil, err
		}

		for i := range batch.Len() {
			records = append(records, describeRecord(batch.Msg(i).Ordinal, batch.Payload(i)))
		}

		batch.Release()
	}

	return records, nil
}

// The library's consumer is the judge. Some readers wait at the end while the records are written, and the others find
// them all. Their budget has room for five fetches.
func TestManyPartitionsShareConnectionsAndLittleMemory(t *testing.T) {
	t.Parallel()
	const partitions = 2 * minSessionPartitions
	b, seed := harness.Kafka(t), rand.Uint64()
	topic, budget := b.Topic(t, partitions), message.NewBudget(smallBudget)
	s := newTestSource(t, b, topic)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()

	var reads errgroup.Group
	got, readers := make([][]string, partitions), make([]*reader, partitions)
	start := func(from, to int) {
		for p := from; p < to; p++ {
			claim := s.testClaim(t, p, message.Position{})
			claim.Budget = budget
			readers[p] = openClaim(t, s, claim)
			reads.Go(func() (err error) {
				got[p], err = readUntilLast(ctx, readers[p])
				return err
			})
		}
	}

	start(0, partitions-8)
	writeRandomly(t, b, topic, partitions, rand.New(rand.NewPCG(seed, 0)))
	start(partitions-8, partitions)
	if err := reads.Wait(); err != nil {
		t.Fatalf("seed %d: %v", seed, err)
	}

	want := make([][]string, partitions)
	judge := b.Client(t, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	for ended := 0; ended < partitions && ctx.Err() == nil; {
		for record := range judge.PollFetches(ctx).RecordsAll() {
			if want[record.Partition] = append(want[record.Partition], describeRecord(record.Offset, record.Value)); string(record.Value) == lastValue {
				ended++
			}
		}
	}

	for p := range partitions {
		if !slices.Equal(got[p], want[p]) {
			t.Errorf("seed %d: partition %d has %d records, the judge %d", seed, p, len(got[p]), len(want[p]))
		}
	}

	if len(s.lanes) != 1 {
		t.Errorf("%d pairs of connections", len(s.lanes))
	}

	for _, r := range readers {
		_ = r.Close()
	}

	// An answer that was on its way frees its memory a moment later.
	if _, err := budget.Acquire(ctx, budget.Size()); err != nil || len(s.lanes) > 0 {
		t.Errorf("after Close: %d pairs of connections, memory: %v", len(s.lanes), err)
	}
}

func TestAStuckOrBadOrMovedPartitionLeavesTheOthersAlone(t *testing.T) {
	t.Parallel()
	const stuck, bad, moved, healthy = 0, 1, 2, 3
	b := harness.Kafka(t)
	topic, budget := b.Topic(t, 4), message.NewBudget(message.DefaultBudget)
	for range 20 {
		b.Produce(t, &kgo.Record{Topic: topic, Partition: stuck, Value: make([]byte, 900_000)}, &kgo.Record{Topic: topic, Partition: bad})
	}

	b.ProduceN(t, topic, moved, 0, 10)
	s := newTestSource(t, b, topic)
	claim := s.testClaim(t, stuck, message.Position{})
	claim.Budget = budget
	read(t, openClaim(t, s, claim)).Release()

	badReader, predecessor, neighbor := openAt(t, s, bad, message.Position{}), openAt(t, s, moved, message.Position{}), openAt(t, s, healthy, message.Position{})
	b.DeleteRecords(t, topic, bad, 5)
	if err := readError(t, badReader); connectors.Classify(err) != connectors.ClassGap {
		t.Errorf("the bad partition: %v", err)
	}

	// The predecessor has asked for the records after these.
	readN(t, predecessor, 10)
	b.ProduceN(t, topic, moved, 10, 10)
	successor := openAt(t, s, moved, message.Position{})
	_ = predecessor.Close()
	wantOrder(t, readN(t, successor, 20), 0, 20)

	b.ProduceN(t, topic, healthy, 0, 10)
	wantOrder(t, readN(t, neighbor, 10), 0, 10)
	if _, ok := budget.TryAcquire(budget.Size() - 2*fetchCost); !ok {
		t.Error("the stuck partition holds more than two fetches")
	}

	if _, ok := budget.TryAcquire(2*fetchCost - 900_000); ok {
		t.Error("what the stuck partition has fetched doesn't count")
	}
}

// A restart begins a new leader epoch.
//
//tier:soak
func TestATruncatedLogIsAGapAndAMarkerOfANewLeaderIsNot(t *testing.T) {
	t.Parallel()
	b := harness.StartKafka(t, harness.KafkaOptions{})
	topic := b.Topic(t, 1)
	client := b.Client(t, kgo.TransactionalID(topic))
	if err := client.BeginTransaction(); err != nil || client.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: []byte("0")}).FirstErr() != nil {
		t.Fatalf("transaction failed: %v", err)
	}

	b.Process().Kill()
	b.Restart(t)
	harness.Eventually(t, time.Minute, func() error {
		_, _, err := b.Client(t, kgo.TransactionalID(topic)).ProducerID(t.Context()) // aborts it
		return err
	})

	s := newTestSource(t, b, topic)
	afterMarker := readToEnd(t, openAt(t, newTestSource(t, b, topic, drain), 0, message.Position{})).end
	b.ProduceN(t, topic, 0, 1, 3)
	wantOrder(t, readN(t, openAt(t, s, 0, afterMarker), 3), 1, 3)

	// This position says that the first leader had written these records.
	forged, _ := decodePosition(afterMarker)
	forged.offset, forged.epoch = 4, 0
	if err := readError(t, openAt(t, s, 0, forged.encode())); connectors.Classify(err) != connectors.ClassGap || !strings.Contains(err.Error(), "truncated to offset 1") {
		t.Errorf("got %v", err)
	}
}

func TestManyPartitionsThatAreBehindTakeTurnsToReadTheirTimes(t *testing.T) {
	t.Parallel()
	const partitions = maxTimestampReads + 4
	b := harness.Kafka(t)
	topic := b.Topic(t, partitions)
	s := newTestSource(t, b, topic, group(topic))

	var from []connectors.Committed
	for p := range partitions {
		b.ProduceN(t, topic, p, 0, p+1)
		from = append(from, connectors.Committed{Partition: s.testClaim(t, p, message.Position{}).Partition})
	}

	for _, want := range []int{maxTimestampReads, partitions} {
		backlogs, err := s.Backlogs(t.Context(), from)
		if err != nil || backlogs[partitions-1].Count != partitions {
			t.Fatalf("%v, %v", backlogs, err)
		}

		if known := len(slices.DeleteFunc(backlogs, func(b connectors.Backlog) bool { return b.Since.IsZero() })); known != want {
			t.Errorf("%d times are known, want %d", known, want)
		}
	}
}
