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
	"github.com/mqbridge/mqb/internal/resume/staleread"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

// numbered returns a record whose position is its version.
func numbered(version uint64) checkpoint.Record {
	return checkpoint.Record{V: 1, Epoch: 1, Run: "first", Version: version, Position: message.Position{Sort: fmt.Sprint(version)}}
}

func writeVersions(t *testing.T, store *kafka.Store, key string, from, to uint64) {
	t.Helper()
	for version := from; version <= to; version++ {
		if err := store.Swap(t.Context(), key, version-1, numbered(version)); err != nil {
			t.Fatal(err)
		}
	}
}

func claimAbove(t *testing.T, store *kafka.Store, key string, floor uint64) (checkpoint.Claimed, error) {
	return checkpoint.Claim(t.Context(), store, checkpoint.ClaimRequest{
		Key: key, Epoch: 2, Run: "second", Floor: &checkpoint.Floor{Store: store.Identity(), Epoch: 1, Version: floor},
	})
}

// Each record has version 3, and each store reads from a deposed leader that has an earlier version.
func TestAnOldAnswerOfADeposedLeaderCostsNoPosition(t *testing.T) {
	t.Parallel()
	resumes := func(floor uint64) func(*testing.T, *kafka.Store, string) {
		return func(t *testing.T, store *kafka.Store, key string) {
			if claimed, err := claimAbove(t, store, key, floor); err != nil || claimed.Record.Position.Sort != "3" {
				t.Errorf("position %q, %v; want 3", claimed.Record.Position.Sort, err)
			}
		}
	}

	cases := []struct {
		name string
		// old is the version at the deposed leader. With isOpen, the transaction of the next one has no marker there.
		old    uint64
		isOpen bool
		check  func(t *testing.T, store *kafka.Store, key string)
	}{
		{name: "load", old: 1, check: func(t *testing.T, store *kafka.Store, key string) {
			if record, err := store.Load(t.Context(), key); err != nil || record.Version != 3 {
				t.Errorf("version %d, %v", record.Version, err)
			}
		}},
		{name: "list", check: func(t *testing.T, store *kafka.Store, key string) {
			if entries, err := store.List(t.Context(), key); err != nil || len(entries) != 1 || entries[0].Record.Version != 3 {
				t.Errorf("%+v, %v", entries, err)
			}
		}},
		{name: "swap of the old version", old: 1, check: func(t *testing.T, store *kafka.Store, key string) {
			if err := store.Swap(t.Context(), key, 1, numbered(2)); !errors.Is(err, checkpoint.ErrConflict) {
				t.Errorf("%v, want a conflict", err)
			}

			if record, err := store.Load(t.Context(), key); err != nil || record.Version != 3 {
				t.Errorf("afterwards: version %d, %v", record.Version, err)
			}
		}},
		{name: "swap of the current version", check: func(t *testing.T, store *kafka.Store, key string) { writeVersions(t, store, key, 4, 4) }},
		{name: "claim of a record above the floor", old: 1, check: resumes(1)},
		{name: "claim of a record that seems below the floor", old: 1, check: resumes(3)},
		{name: "claim of a record that seems gone", check: resumes(3)},
		{name: "claim of a record that seems locked", old: 1, isOpen: true, check: resumes(3)},
		{name: "an end that seems lost", old: 1, isOpen: true, check: func(t *testing.T, store *kafka.Store, key string) {
			store.PretendEnded(key)
			if record, err := store.Load(staleread.Allow(t.Context()), key); err != nil || record.Version != 3 {
				t.Errorf("version %d, %v", record.Version, err)
			}
		}},
		{name: "claim of a record that is below the floor", old: 1, check: func(t *testing.T, store *kafka.Store, key string) {
			if _, err := claimAbove(t, store, key, 4); !errors.Is(err, checkpoint.ErrRegressed) {
				t.Errorf("%v, want a record that went back", err)
			}
		}},
	}

	pair := harness.StartKafkaPair(t)
	pair.CreateOnSecond(t, kafka.Topic, 16, "cleanup.policy", "compact")
	writer := open(t, pair.First)
	defer writer.Close()

	stores, sessions := make([]*kafka.Store, len(cases)), make([]string, len(cases))
	for i, c := range cases {
		stores[i] = open(t, pair.First)
		defer stores[i].Close()

		writeVersions(t, writer, c.name, 1, c.old)
		_, markerErr := writer.Load(t.Context(), c.name)
		keepErr := stores[i].KeepMetadata(kafka.Config{URL: pair.First.Addr})
		_, loadErr := stores[i].List(staleread.Allow(t.Context()), c.name)
		if err := errors.Join(keepErr, loadErr); err != nil || c.old > 0 && markerErr != nil {
			t.Fatal(err, markerErr)
		}

		if c.isOpen {
			var lock func(string)
			sessions[i], lock = lockRecord(t, pair.First)
			lock(c.name)
		}
	}

	pair.Isolate(t)
	for i, c := range cases {
		if c.isOpen {
			if err := writer.EndSession(t.Context(), sessions[i]); err != nil {
				t.Fatal(err)
			}
		}

		writeVersions(t, writer, c.name, c.old+1, 3)
		if _, err := writer.Load(t.Context(), c.name); err != nil { // which waits for the marker
			t.Fatal(err)
		}
	}

	pair.AdmitClients(t)
	for i, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			if old, err := stores[i].Load(staleread.Allow(t.Context()), c.name); old.Version != c.old && !errors.Is(err, checkpoint.ErrLocked) {
				t.Fatalf("the deposed leader answers with version %d, %v; want %d", old.Version, err, c.old)
			}

			c.check(t, stores[i], c.name)
		})
	}
}

// A store keeps what it has read. A topic that was created again must not look like more of the same log.
func TestARecordThatIsLostWithItsTopicStopsAClaim(t *testing.T) {
	t.Parallel()
	const key = "lost"
	broker := harness.Kafka(t)
	for _, others := range []int{0, 1, 2, 20} {
		t.Run(fmt.Sprint(others, " new messages"), func(t *testing.T) {
			t.Parallel()
			topic := broker.Topic(t, 16, "cleanup.policy", "compact")
			store, err := kafka.Names{Topic: topic}.Open(t.Context(), kafka.Config{URL: broker.Addr}, "")
			if err != nil {
				t.Fatal(err)
			}
			defer store.Close()

			writeVersions(t, store, key, 1, 1)
			if _, err := store.Load(staleread.Allow(t.Context()), key); err != nil {
				t.Fatal(err)
			}

			broker.DeleteTopic(t, topic)
			broker.CreateTopic(t, topic, 16, "cleanup.policy", "compact")
			for range others {
				broker.Produce(t, &kgo.Record{Topic: topic, Partition: kafka.PartitionOf(key), Key: []byte("other")})
			}

			if _, err := claimAbove(t, store, key, 1); !errors.Is(err, checkpoint.ErrRegressed) {
				t.Errorf("%v, want a record that went back", err)
			}
		})
	}
}

// Under a quota each write costs a pause, so a claim that succeeds writes only its record.
func TestOnlyAReadThatMustBeCurrentWritesATombstone(t *testing.T) {
	t.Parallel()
	const key = "counted"
	broker := harness.Kafka(t)
	topic := broker.Topic(t, 16, "cleanup.policy", "compact")
	store, err := kafka.Names{Topic: topic}.Open(t.Context(), kafka.Config{URL: broker.Addr}, "")
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()

	wantEnd := func(after string, want int64, err error) {
		t.Helper()
		ends, listErr := broker.Admin(t).ListEndOffsets(t.Context(), topic)
		if end := ends[topic][kafka.PartitionOf(key)].Offset; end != want || errors.Join(err, listErr) != nil {
			t.Fatalf("after %s the log ends at %d, want %d: %v", after, end, want, errors.Join(err, listErr))
		}
	}

	_, claimErr := checkpoint.Claim(t.Context(), store, checkpoint.ClaimRequest{Key: key, Epoch: 1, Run: "first"})
	harness.Eventually(t, time.Minute, func() error {
		_, err := store.Load(staleread.Allow(t.Context()), key)
		return err
	})
	wantEnd("a claim with its marker", 2, claimErr)

	_, err = store.Load(t.Context(), key)
	wantEnd("a Load", 3, err)

	requests := store.CountWrites(t, kafka.Config{URL: broker.Addr})
	_, err = store.List(t.Context(), "")
	if wantEnd("a List", 4, err); requests.Load() != 1 {
		t.Errorf("a List has sent %d writes, want one for all partitions", requests.Load())
	}
}
