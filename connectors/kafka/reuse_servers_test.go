//go:build servers

package kafka

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// The session has passed its check of the request when the run stops waiting, so it still sends the records.
func TestAnAbandonedTransactionKeepsItsMessages(t *testing.T) {
	t.Parallel()
	b := harness.Kafka(t)
	topic, budget := b.Topic(t, 1), message.NewBudget(smallBudget)
	s := sharingSink(t, b, topic, route.Spec{})
	run, neighbor := startRun(t, s, "abandoned", 1), startRun(t, s, "neighbor", 1)
	run.writer.budget, neighbor.writer.budget = budget, budget

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	discarded := make(chan struct{})
	run.onGate.Store(new(func() error {
		cancel()
		<-discarded
		return nil
	}))

	if err := run.commit(ctx, payloads("abandoned")); !errors.Is(err, context.Canceled) {
		t.Errorf("the commit gave %v", err)
	}

	for range 2 {
		budget.NewBatch(len("abandoned"), message.Lease{}).Append([]byte("scribbled"), 0, 1)
	}

	close(discarded)
	if err := neighbor.commit(t.Context(), payloads("next")); err != nil {
		t.Fatal(err)
	}

	if first := consume(t, b, topic)[0]; string(first.Value) != "abandoned" {
		t.Errorf("the session has sent %q", first.Value)
	}

	wantCommitted(t, b, topic, "[next]")
}

// Readers and transactions take their buffers from one small budget, so each buffer soon has another owner.
func TestRunsThatShareTheirBuffersCopyEachByte(t *testing.T) {
	t.Parallel()
	const partitions = 10
	b, budget := harness.Kafka(t), message.NewBudget(smallBudget)
	from, to := b.Topic(t, partitions), b.Topic(t, partitions)
	fillWithAllCodecs(t, b, from, partitions)

	source := newTestSource(t, b, from, drain, func(_ *Config, spec *route.Spec) { spec.FaithfulCopy, spec.BatchSize = true, 50 })
	sink := sharingSink(t, b, to, route.Spec{FaithfulCopy: true})
	sink.maxSessions = 2

	var copies errgroup.Group
	for p := range partitions {
		claim := source.testClaim(t, p, message.Position{})
		claim.Budget = budget
		reader, run := openClaim(t, source, claim), startRun(t, sink, fmt.Sprint(p), 1)
		run.writer.budget = budget
		copies.Go(func() error { return run.copyAll(t.Context(), reader, 1+p%4) })
	}

	if err := copies.Wait(); err != nil {
		t.Fatal(err)
	}

	checksums := func(topic string) (sums [partitions][]uint32) {
		for _, r := range consume(t, b, topic) {
			if !r.Attrs.IsControl() {
				sums[r.Partition] = append(sums[r.Partition], crc32.ChecksumIEEE(slices.Concat(r.Key, r.Value, header(r, "trace"))))
			}
		}

		return sums
	}

	got := checksums(to)
	for p, want := range checksums(from) {
		if len(want) == 0 || !slices.Equal(got[p], want) {
			t.Errorf("partition %d has %d records that differ from the %d of its source", p, len(got[p]), len(want))
		}
	}
}

// fillWithAllCodecs writes record batches of many sizes. Some decompress to more than maxScratchBytes.
func fillWithAllCodecs(t *testing.T, b *harness.KafkaBroker, topic string, partitions int32) {
	t.Helper()
	random := rand.New(rand.NewPCG(1, 0))
	text := func(repeats int) []byte { return bytes.Repeat(fmt.Appendf(nil, "%016x", random.Uint64()), repeats) }
	for n, codec := range []kgo.CompressionCodec{kgo.ZstdCompression(), kgo.Lz4Compression(), kgo.SnappyCompression(), kgo.GzipCompression(), kgo.NoCompression()} {
		client := b.Client(t, kgo.ProducerBatchCompression(codec), kgo.ManualFlushing(), kgo.ProducerBatchMaxBytes(4<<20))
		promise := kgo.AbortingFirstErrPromise(client)
		for turn := range 8 {
			for partition := range partitions {
				count, repeats := 1+random.IntN(100), 1<<random.IntN(8)
				if n < 4 && turn == 0 && int(partition) == n {
					count, repeats = 100, maxScratchBytes/16/90
				}

				for range count {
					headers := []kgo.RecordHeader{{Key: "trace", Value: text(1)}}
					client.Produce(t.Context(), &kgo.Record{Topic: topic, Partition: partition, Key: text(1), Value: text(repeats), Headers: headers}, promise.Promise())
				}
			}

			if err := errors.Join(client.Flush(t.Context()), promise.Err()); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// copyAll commits the batches of a reader in groups.
func (r *testRun) copyAll(ctx context.Context, from *reader, batchesEach int) error {
	for isLast := false; !isLast; {
		txn, next := r.Begin(), r.record
		for range batchesEach {
			batch, err := from.Read(ctx)
			if isLast = errors.Is(err, connectors.ErrEndOfInput); isLast {
				break
			} else if err != nil {
				return err
			}

			_ = txn.Add(batch, 0, batch.Len())
			batch.Release()
		}

		next.Version++
		err := txn.Commit(ctx, connectors.Swap{Key: r.key, Expected: r.record.Version, Record: next})
		if txn.Discard(); err != nil {
			return err
		}

		r.record = next
	}

	return nil
}
