//go:build servers

package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// sharingSink returns an output whose runs all share one session.
func sharingSink(t *testing.T, b *harness.KafkaBroker, topic string, spec route.Spec) *txSink {
	t.Helper()
	plain, err := newSink(&Config{URL: b.Addr, Topic: topic, Transactions: true}, &spec)
	if err != nil {
		t.Fatal(err)
	}

	s := newTransactionSink(plain)
	s.maxSessions = 1
	t.Cleanup(func() { _ = s.Close() })
	return s
}

// testRun has claimed a partition.
type testRun struct {
	*txWriter
	record checkpoint.Record
	onGate atomic.Pointer[func() error]
}

func startRun(t *testing.T, s *txSink, partition string, epoch uint64) *testRun {
	t.Helper()
	claim := sinkClaim()
	claim.Key, claim.Spec, claim.Partition.ID = s.config.Topic+"/"+partition, s.spec, partition
	prepared, err := s.Prepare(t.Context(), claim.Partition)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = prepared.Close() })
	store, _ := s.Store(t.Context())
	claimed, err := checkpoint.Claim(t.Context(), store, checkpoint.ClaimRequest{Key: claim.Key, Epoch: epoch, Run: fmt.Sprint("run", epoch), Session: prepared.Session()})
	if err != nil {
		t.Fatal(err)
	}

	run := &testRun{record: claimed.Record}
	run.onGate.Store(new(func() error { return nil }))
	claim.Record, claim.Gate = claimed.Record, func() error { return (*run.onGate.Load())() }
	opened, err := prepared.Open(t.Context(), claim)
	if err != nil {
		t.Fatal(err)
	}

	run.txWriter = opened.(*txWriter)
	return run
}

func (r *testRun) commit(ctx context.Context, batch *message.Batch) error {
	txn, next := r.Begin(), r.record
	defer txn.Discard()

	next.Version++
	_ = txn.Add(batch, 0, batch.Len())
	err := txn.Commit(ctx, connectors.Swap{Key: r.key, Expected: r.record.Version, Record: next})
	if err == nil {
		r.record = next
	}

	return err
}

func (r *testRun) leave(t *testing.T) {
	_ = r.Close()
	r.member.Leave(t.Context(), r.key, r.record.Run)
}

// commitInOneRound keeps the session busy with a commit of blocker until the other commits are queued.
func commitInOneRound(t *testing.T, blocker *testRun, commits ...func() error) []error {
	t.Helper()
	entered, queued := make(chan struct{}), make(chan struct{})
	blocker.onGate.Store(new(func() error {
		close(entered)
		<-queued
		return connectors.ErrGateClosed
	}))
	go func() { _ = blocker.commit(t.Context(), payloads("blocker")) }()
	<-entered

	session, results := blocker.member.session, make([]chan error, len(commits))
	for i, commit := range commits {
		results[i] = make(chan error, 1)
		go func() { results[i] <- commit() }()
		harness.Eventually(t, time.Minute, func() error {
			session.owner.sessions.mu.Lock()
			defer session.owner.sessions.mu.Unlock()
			if len(session.queue) <= i {
				return errors.New("the commit is not queued")
			}

			return nil
		})
	}

	close(queued)
	var errs []error
	for _, result := range results {
		errs = append(errs, <-result)
	}

	return errs
}

func wantCommitted(t *testing.T, b *harness.KafkaBroker, topic, want string) {
	t.Helper()
	if got := fmt.Sprintf("%s", committedPayloads(t, b, topic)); got != want {
		t.Errorf("committed %s, want %s", got, want)
	}
}

func TestABadRecordAClosedGateAndACancelFailOnlyTheirOwnRun(t *testing.T) {
	t.Parallel()
	b := harness.Kafka(t)
	topic := b.Topic(t, 1, "cleanup.policy", "compact") // it refuses a batch if one record has no key
	s := sharingSink(t, b, topic, route.Spec{FaithfulCopy: true})
	keyed := func(values ...string) *message.Batch {
		batch := payloads(values...)
		for i, value := range values {
			if value != "no key" {
				batch.PutKey(i, []byte(value))
			}
		}

		return batch
	}

	blocker, healthy, bad := startRun(t, s, "blocker", 1), startRun(t, s, "healthy", 1), startRun(t, s, "bad", 1)
	errs := commitInOneRound(t, blocker,
		func() error { return bad.commit(t.Context(), keyed("beside the bad one", "no key")) },
		func() error { return healthy.commit(t.Context(), keyed("a")) })
	if !slices.Equal(refusedRows(errs[0]), []int{1}) || errs[1] != nil {
		t.Fatalf("with a bad record: %v", errs)
	}

	// The gate closes, and the other run stops waiting, after their records were sent.
	gated, cancelled := bad, startRun(t, s, "cancelled", 1)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	checks := 0
	gated.onGate.Store(new(func() error {
		if checks++; checks == 1 {
			return nil
		}

		cancel()
		harness.Eventually(t, time.Minute, func() error {
			if !cancelled.member.last.Load().isAbandoned.Load() {
				return errors.New("the run still waits")
			}

			return nil
		})
		return connectors.ErrGateClosed
	}))
	errs = commitInOneRound(t, startRun(t, s, "second blocker", 1),
		func() error { return gated.commit(t.Context(), keyed("gated")) },
		func() error { return cancelled.commit(ctx, keyed("cancelled")) },
		func() error { return healthy.commit(t.Context(), keyed("b")) })
	if !errors.Is(errs[0], connectors.ErrGateClosed) || !errors.Is(errs[1], context.Canceled) || errs[2] != nil {
		t.Fatalf("with a closed gate and a cancel: %v", errs)
	}

	wantCommitted(t, b, topic, "[a b]")
}

func TestAClaimEndsTheSessionOfNeighborsUnlessTheRunHasLeft(t *testing.T) {
	t.Parallel()
	b := harness.Kafka(t)
	topic := b.Topic(t, 1)
	here, there := sharingSink(t, b, topic, route.Spec{}), sharingSink(t, b, topic, route.Spec{})
	neighbor, moved, overtaken := startRun(t, here, "neighbor", 1), startRun(t, here, "moved", 1), startRun(t, here, "overtaken", 1)
	if err := moved.commit(t.Context(), payloads("a")); err != nil {
		t.Fatal(err)
	}

	moved.leave(t)
	successor := startRun(t, there, "moved", 2)
	if err := errors.Join(neighbor.commit(t.Context(), payloads("b")), successor.commit(t.Context(), payloads("c"))); err != nil {
		t.Fatalf("after a move: %v", err)
	}

	// A run whose record was claimed must not write it when it leaves.
	successor = startRun(t, there, "overtaken", 2)
	overtaken.leave(t)
	err := neighbor.commit(t.Context(), payloads("refused"))
	if class := connectors.Classify(err); class != connectors.ClassConnection {
		t.Errorf("after a takeover: %s: %v", class, err)
	}

	neighbor.leave(t)
	if stored, err := successor.store.Load(t.Context(), successor.key); err != nil || stored.Session != successor.record.Session {
		t.Errorf("the record of the successor: %+v, %v", stored, err)
	}

	if err := startRun(t, here, "neighbor", 2).commit(t.Context(), payloads("d")); err != nil {
		t.Errorf("the next run: %v", err)
	}

	wantCommitted(t, b, topic, "[a b c d]")
}

func TestARunWritesOnlyThroughTheSessionInItsRecord(t *testing.T) {
	t.Parallel()
	b := harness.Kafka(t)
	prepared, err := sharingSink(t, b, b.Topic(t, 1), route.Spec{}).Prepare(t.Context(), connectors.Partition{})
	if err != nil {
		t.Fatal(err)
	}
	defer prepared.Close()

	claim := sinkClaim()
	claim.Record.Session = "mqb-run-other"
	if _, err := prepared.Open(t.Context(), claim); err == nil || !strings.Contains(err.Error(), "mqb-run-other") {
		t.Errorf("got %v", err)
	}
}

// copied returns a message of a faithful copy from a partition.
func copied(value string, partition, partitions int) *message.Batch {
	batch := payloads(value)
	batch.AddText(propertyPartition, fmt.Sprintf("%d/%d", partition, partitions))
	return batch
}

func TestASharedProducerLearnsOfNewPartitionsBeforeItCopiesIntoThem(t *testing.T) {
	t.Parallel()
	b := harness.Kafka(t)
	topic := b.Topic(t, 1)
	s := sharingSink(t, b, topic, route.Spec{FaithfulCopy: true})
	if err := startRun(t, s, "0", 1).commit(t.Context(), copied("a", 0, 1)); err != nil {
		t.Fatal(err)
	}

	b.AddPartitions(t, topic, 2)
	if err := startRun(t, s, "1", 1).commit(t.Context(), copied("b", 1, 2)); err != nil {
		t.Fatal(err)
	}

	wantCommitted(t, b, topic, "[a]")
}

//tier:soak
func TestARunWhoseTargetIsUnavailableIsSeparatedFromTheOthers(t *testing.T) {
	t.Parallel()
	const topic = "half-dead"
	b := harness.StartKafka(t, harness.KafkaOptions{})
	s := sharingSink(t, b, topic, route.Spec{FaithfulCopy: true})
	s.stuckAfter = 2 * time.Second
	if _, err := s.Store(t.Context()); err != nil { // so that the positions are on the first broker
		t.Fatal(err)
	}

	if _, _, err := b.Client(t, kgo.TransactionalID("first")).ProducerID(t.Context()); err != nil { // and the transactions
		t.Fatal(err)
	}

	second := b.Join(t, 2, nil)
	harness.Eventually(t, time.Minute, func() error {
		response, err := (&kmsg.CreateTopicsRequest{TimeoutMillis: 10_000, Topics: []kmsg.CreateTopicsRequestTopic{{
			Topic: topic, NumPartitions: -1, ReplicationFactor: -1,
			ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Partition: 0, Replicas: []int32{1}}, {Partition: 1, Replicas: []int32{2}}},
		}}}).RequestWith(t.Context(), b.Client(t))
		if err != nil {
			return err
		}

		return kerr.ErrorForCode(response.Topics[0].ErrorCode)
	})

	blocker, healthy, stuck := startRun(t, s, "blocker", 1), startRun(t, s, "0", 1), startRun(t, s, "1", 1)
	if err := errors.Join(healthy.commit(t.Context(), copied("a", 0, 2)), stuck.commit(t.Context(), copied("x", 1, 2))); err != nil {
		t.Fatal(err)
	}

	// Kafka could never finish a transaction that has reached the partition.
	harness.Eventually(t, time.Minute, func() error {
		described, err := b.Admin(t).DescribeTransactions(t.Context(), stuck.record.Session)
		if state := described[stuck.record.Session].State; state != "CompleteCommit" {
			return errors.Join(err, errors.New(state))
		}

		return nil
	})

	second.Process().Kill()
	errs := commitInOneRound(t, blocker,
		func() error { return healthy.commit(t.Context(), copied("aborted", 0, 2)) },
		func() error { return stuck.commit(t.Context(), copied("y", 1, 2)) })
	if errs[0] == nil || errs[1] == nil || fmt.Sprint(s.sessions.stuck) != "map[1:true]" {
		t.Fatalf("%v; stuck are %v", errs, s.sessions.stuck)
	}

	var sessions [2]*session
	for i := range sessions {
		joined, err := s.joinSession(t.Context(), fmt.Sprint(i))
		if err != nil {
			t.Fatal(err)
		}

		sessions[i] = joined
	}

	if sessions[0] == sessions[1] {
		t.Fatal("the next runs share a session again")
	}

	if err := startRun(t, s, "0", 2).commit(t.Context(), copied("b", 0, 2)); err != nil {
		t.Fatal(err)
	}

	second.Restart(t)
	wantCommitted(t, b, topic, "[a b]")
}

func TestWritersWithoutTransactionsShareProducers(t *testing.T) {
	t.Parallel()
	b := harness.Kafka(t)
	topic := b.Topic(t, 1)
	s := newTestSink(t, b.Addr, topic)
	for n := range 2 * maxWrites {
		w := mustOpenSink(t, s)
		if err := w.Write(t.Context(), payloads(fmt.Sprint(n)), 0, 1); err != nil || w.producer != nil {
			t.Fatalf("%v, the writer keeps its producer: %v", err, w.producer != nil)
		}
	}

	if written := len(consume(t, b, topic)); written != 2*maxWrites || len(s.producers.idle) != 1 {
		t.Errorf("%d records through %d producers", written, len(s.producers.idle))
	}
}
