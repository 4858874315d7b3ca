//go:build servers

package kafka_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/checkpoint/kafka"
	"github.com/mqbridge/mqb/test/harness"
)

// A store sees an open transaction, and doesn't look again until compaction has removed its marker.
//
//tier:soak
func TestATransactionWhoseMarkerWasCompactedAwayIsNotOpen(t *testing.T) {
	t.Parallel()
	broker := harness.StartKafka(t, harness.KafkaOptions{Properties: map[string]string{"log.cleaner.backoff.ms": "100"}})
	broker.CreateTopic(t, kafka.Topic, 16, "cleanup.policy", "compact", "segment.ms", "100", "delete.retention.ms", "100", "min.cleanable.dirty.ratio", "0.01")

	for key, outcome := range map[string]kgo.TransactionEndTry{"committed": kgo.TryCommit, "aborted": kgo.TryAbort} {
		t.Run(key, func(t *testing.T) {
			store := open(t, broker)
			defer store.Close()

			writer, version := newRun(t, broker), uint64(0)
			write := func() (offset int64) {
				version++
				message, err := kafka.Message(key, version-1, checkpoint.Record{V: 1, Version: version})
				if err := errors.Join(err, writer.BeginTransaction()); err != nil {
					t.Fatal(err)
				}

				if err := writer.ProduceSync(t.Context(), message).FirstErr(); err != nil {
					t.Fatal(err)
				}

				return message.Offset
			}

			first := write()
			if _, err := store.Load(t.Context(), key); !errors.Is(err, checkpoint.ErrLocked) {
				t.Fatalf("during the transaction: %v, want a locked record", err)
			}

			// The next run is another producer, so none of its markers ends the first transaction.
			endTransaction(t, writer, outcome)
			writer = newRun(t, broker)
			harness.Eventually(t, 2*time.Minute, func() error {
				write()
				endTransaction(t, writer, kgo.TryCommit)
				if offset := offsetFrom(t, broker, kafka.PartitionOf(key), first); offset <= first+1 {
					return fmt.Errorf("offset %d of the first transaction is still there", offset)
				}

				return nil
			})

			if record, err := store.Load(t.Context(), key); err != nil || record.Version != version {
				t.Errorf("version %d, %v; want version %d", record.Version, err, version)
			}
		})
	}
}

func endTransaction(t *testing.T, writer *kgo.Client, outcome kgo.TransactionEndTry) {
	t.Helper()
	if err := writer.EndTransaction(t.Context(), outcome); err != nil {
		t.Fatal(err)
	}
}

func newRun(t *testing.T, broker *harness.KafkaBroker) *kgo.Client {
	t.Helper()
	return broker.Client(t, kgo.TransactionalID(kafka.NewSession()), kgo.RecordPartitioner(kgo.ManualPartitioner()))
}

// offsetFrom returns the offset of the first message or marker at or after from.
func offsetFrom(t *testing.T, broker *harness.KafkaBroker, partition int32, from int64) int64 {
	t.Helper()
	reader := broker.Client(t, kgo.KeepControlRecords(), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{kafka.Topic: {partition: kgo.NewOffset().At(from)}}))
	defer reader.Close()

	fetches := reader.PollRecords(t.Context(), 1)
	if err := fetches.Err(); err != nil {
		t.Fatal(err)
	}

	return fetches.Records()[0].Offset
}

// A replica that was down while compaction removed a marker has a transaction that never ends. Or a later transaction of
// the same producer ends it.
func TestALaterRecordReplacesOneWithoutAMarker(t *testing.T) {
	t.Parallel()
	broker := harness.Kafka(t)
	store, key := open(t, broker), t.Name()
	defer store.Close()

	write := func(version uint64) *kgo.Client {
		writer := newRun(t, broker)
		message, err := kafka.Message(key, version-1, checkpoint.Record{V: 1, Version: version})
		if err := errors.Join(err, writer.BeginTransaction(), writer.ProduceSync(t.Context(), message).FirstErr()); err != nil {
			t.Fatal(err)
		}

		return writer
	}
	wantSecond := func(when string) {
		if record, err := store.Load(t.Context(), key); err != nil || record.Version != 2 {
			t.Errorf("%s: version %d, %v; want version 2", when, record.Version, err)
		}
	}

	hanging := write(1)
	endTransaction(t, write(2), kgo.TryCommit)
	wantSecond("without a marker")
	endTransaction(t, hanging, kgo.TryCommit)
	wantSecond("after a late marker")
}
