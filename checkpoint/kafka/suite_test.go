//go:build servers

package kafka_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/checkpoint/kafka"
	"github.com/mqbridge/mqb/checkpoint/storetest"
	dial "github.com/mqbridge/mqb/internal/dial/kafka"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// hasStoredRecords says that the shared broker has the records of an earlier run of TestStore.
var hasStoredRecords bool

func TestStore(t *testing.T) {
	broker := harness.Kafka(t)
	if hasStoredRecords { // with -count
		broker = harness.StartKafka(t, harness.KafkaOptions{})
	}

	hasStoredRecords = true
	storetest.Run(t, storetest.Harness{
		Histories: 20, Steps: 10, Workers: 4, Timeout: 2 * time.Minute,
		New: func(t *testing.T) *storetest.Subject {
			tampering := open(t, broker)
			t.Cleanup(func() { _ = tampering.Close() })
			return &storetest.Subject{
				Open:       func(t *testing.T) checkpoint.Store { return open(t, broker) },
				Tamper:     func(t *testing.T, key string, change func([]byte) []byte) { tamper(t, broker, tampering, key, change) },
				LockRecord: func(t *testing.T) (string, func(string)) { return lockRecord(t, broker) },
			}
		},
	})
}

func open(t *testing.T, broker *harness.KafkaBroker) *kafka.Store {
	t.Helper()
	store, err := kafka.Open(t.Context(), dial.Config{URL: broker.Addr})
	if err != nil {
		t.Fatal(err)
	}

	return store
}

func tamper(t *testing.T, broker *harness.KafkaBroker, store *kafka.Store, key string, change func([]byte) []byte) {
	t.Helper()
	body, err := store.Body(t.Context(), key)
	if err != nil {
		t.Fatal(err)
	}

	client := broker.Client(t, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	message := &kgo.Record{Topic: kafka.Topic, Partition: kafka.PartitionOf(key), Key: []byte(key), Value: change(body)}
	if err := client.ProduceSync(t.Context(), message).FirstErr(); err != nil {
		t.Fatal(err)
	}
}

// lockRecord opens a session that can leave a transaction open, like a frozen writer.
func lockRecord(t *testing.T, broker *harness.KafkaBroker) (session string, lock func(key string)) {
	t.Helper()
	session = kafka.NewSession()
	client := broker.Client(t, kgo.TransactionalID(session), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if _, _, err := client.ProducerID(t.Context()); err != nil {
		t.Fatal(err)
	}

	return session, func(key string) {
		t.Helper()
		message, err := kafka.Message(key, 999, checkpoint.Record{V: 1, Version: 1000})
		if err != nil {
			t.Fatal(err)
		}

		if err := client.BeginTransaction(); err != nil {
			t.Fatal(err)
		}

		if err := client.ProduceSync(t.Context(), message).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
}

// A transaction whose end the brokers lost stays open forever. The message names the remedy.
func TestALostEndOfATransactionIsNamed(t *testing.T) {
	t.Parallel()
	broker := harness.Kafka(t)
	store, key := open(t, broker), "lost/end"
	defer store.Close()
	_, lock := lockRecord(t, broker)
	lock(key)
	if _, err := store.Load(t.Context(), key); !errors.Is(err, checkpoint.ErrLocked) {
		t.Fatalf("before its end: %v, want a locked record", err)
	}

	store.PretendEnded(key)
	if _, err := store.Load(t.Context(), key); err == nil || !strings.Contains(err.Error(), "find-hanging") {
		t.Errorf("after its end: %v, want the remedy", err)
	}
}

// Brokers confirm a commit before they write its marker. Without one, List must wait as long as Load.
func TestListWaitsForTheMarkerOfATransaction(t *testing.T) {
	t.Parallel()
	broker := harness.Kafka(t)
	store, key := open(t, broker), "late/marker"
	defer store.Close()
	_, lock := lockRecord(t, broker)
	lock(key)

	began := time.Now()
	entries, err := store.List(t.Context(), key)
	if waited := time.Since(began); err != nil || len(entries) > 0 || waited < kafka.MarkerWait {
		t.Errorf("%v, %v after %v; want no record after at least %v", entries, err, waited, kafka.MarkerWait)
	}
}
