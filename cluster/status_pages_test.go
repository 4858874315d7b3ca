package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/internal/statuses"
	"github.com/mqbridge/mqb/cluster/plan"
	"github.com/mqbridge/mqb/lease"
)

// reportingRunner runs nothing, and reports the partitions that a test sets.
type reportingRunner struct {
	countingRunner

	mu               sync.Mutex
	partitions, idle []lease.PartitionStatus
}

func runningPartitions(route string, count int) (partitions []lease.PartitionStatus) {
	for i := range count {
		partitions = append(partitions, lease.PartitionStatus{Route: route, Partition: fmt.Sprintf("file-%05d.jsonl", i), State: lease.StateRunning, Epoch: 1})
	}

	return partitions
}

func (r *reportingRunner) Status() []lease.PartitionStatus {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.partitions)
}

func (r *reportingRunner) Idle() []lease.PartitionStatus { return slices.Clone(r.idle) }
func (*reportingRunner) SetIdle([]actors.Idle)           {}

func (r *reportingRunner) change(apply func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	apply()
}

// statusWrites counts the bytes that a node writes for its status. It has etcd's limit of operations.
type statusWrites struct {
	lease.Coordinator
	bytes      atomic.Int64
	losesReply atomic.Bool // of the next write
	// If delaysWrite is set, the next write fails. late then delivers it.
	delaysWrite atomic.Bool
	late        atomic.Pointer[func() (lease.Result, error)]
}

func (c *statusWrites) Txn(ctx context.Context, compares []lease.Compare, ops []lease.Op) (lease.Result, error) {
	if len(ops) > 128 {
		return lease.Result{}, errors.New("too many operations in txn request")
	}

	size := 0
	for _, op := range ops {
		if strings.Contains(op.Key, "/status") {
			size += len(op.Value)
		}
	}

	if size > 0 && c.delaysWrite.Swap(false) {
		c.late.Store(new(func() (lease.Result, error) { return c.Coordinator.Txn(context.WithoutCancel(ctx), compares, ops) }))
		return lease.Result{}, lease.ErrUnavailable
	}

	result, err := c.Coordinator.Txn(ctx, compares, ops)
	if c.bytes.Add(int64(size)); size > 0 && c.losesReply.Swap(false) {
		return lease.Result{}, lease.ErrUnavailable
	}

	return result, err
}

func (w *testCluster) startReporting(runner *reportingRunner) *statusWrites {
	writes := &statusWrites{}
	w.startNode("a", func(config *Config) {
		writes.Coordinator, config.Coordinator = config.Coordinator, writes
		config.NewRunner = func(actors.Config) (Runner, error) { return runner, nil }
	})

	return writes
}

// awaitStatus waits until the stored status of node a is as wanted.
func (w *testCluster) awaitStatus(what string, isWanted func(lease.NodeStatus) bool) {
	w.t.Helper()
	var status lease.NodeStatus
	for range 60 {
		reports, err := statuses.List(w.t.Context(), w.admin, w.keys)
		if err != nil {
			w.t.Fatal(err)
		}

		if status = reports["a"]; isWanted(status) {
			return
		}

		time.Sleep(time.Second) // on the bubble's clock
	}

	w.t.Fatalf("want %s, got %d partitions, %d idle, %d omitted, %d pages", what, len(status.Partitions), len(status.Idle), status.Omitted, status.Pages)
}

func (w *testCluster) awaitPartitions(count int) {
	w.t.Helper()
	w.awaitStatus(fmt.Sprint(count, " partitions"), func(status lease.NodeStatus) bool { return len(status.Partitions) == count })
}

func (w *testCluster) awaitState(state lease.State, count int) {
	w.t.Helper()
	w.awaitStatus(fmt.Sprint(count, " ", state), func(status lease.NodeStatus) bool {
		return len(slices.DeleteFunc(status.Partitions, func(p lease.PartitionStatus) bool { return p.State != state })) == count
	})
}

func TestLateWriteLeavesTheNewerStatus(t *testing.T) {
	for _, count := range []int{1, 2000} {
		t.Run(fmt.Sprint(count), func(t *testing.T) {
			inBubble(t, func(cluster *testCluster) {
				runner := &reportingRunner{partitions: runningPartitions("r", count)}
				writes := cluster.startReporting(runner)
				cluster.awaitPartitions(count)

				writes.delaysWrite.Store(true)
				for _, state := range []lease.State{lease.StateDraining, lease.StateDone} {
					runner.change(func() { runner.partitions[0].State = state })
					cluster.awaitState(state, 1)
				}

				if _, err := (*writes.late.Load())(); err != nil {
					cluster.t.Fatal(err)
				}

				cluster.awaitState(lease.StateDone, 1)
			})
		})
	}
}

func TestLargeStatusOmitsNoPartition(t *testing.T) {
	inBubble(t, func(cluster *testCluster) {
		runner := &reportingRunner{partitions: runningPartitions("r", 5000), idle: runningPartitions("paused", 1000)}
		for i := range runner.partitions { // even compressed, this needs several transactions
			for range 25 {
				runner.partitions[i].Position += rand.Text()
			}
		}

		cluster.startReporting(runner)
		cluster.awaitStatus("all partitions", func(status lease.NodeStatus) bool {
			return len(status.Partitions) == 5000 && len(status.Idle) == 1000 && status.Omitted == 0
		})
	})
}

func TestOneChangeRewritesLittleOfALargeStatus(t *testing.T) {
	inBubble(t, func(cluster *testCluster) {
		runner := &reportingRunner{partitions: runningPartitions("r", 2000)}
		writes := cluster.startReporting(runner)
		cluster.awaitPartitions(2000)
		whole := writes.bytes.Swap(0)

		runner.change(func() { runner.partitions[7].State = lease.StateDone })
		cluster.awaitState(lease.StateDone, 1)
		if written := writes.bytes.Load(); written > whole/20 {
			t.Errorf("one change wrote %d bytes, and the whole status %d", written, whole)
		}
	})
}

func TestStatusHasNoPagesWhileAnOlderNodeIsRegistered(t *testing.T) {
	inBubble(t, func(cluster *testCluster) {
		cluster.startReporting(&reportingRunner{partitions: runningPartitions("r", 1000)})
		isPaged := func(status lease.NodeStatus) bool { return status.Pages > 0 && len(status.Partitions) == 1000 }
		cluster.awaitStatus("pages", isPaged)

		cluster.putKey(cluster.keys.Node("old"), lease.Encode(lease.Node{Name: "old", Instance: "old"}))
		cluster.pollUntil(3*lookInterval, func() bool { return len(cluster.view().statuses["a"].Partitions) == 1000 })
		cluster.awaitStatus("no pages", func(status lease.NodeStatus) bool { return status.Pages == 0 && len(status.Partitions) == 1000 })
		if pages, _, _ := cluster.admin.List(t.Context(), statuses.Pages(cluster.keys, "a")); len(pages) > 0 {
			t.Errorf("%d pages are left", len(pages))
		}

		cluster.putKey(cluster.keys.Node("old"), lease.Encode(lease.Node{Name: "old", Instance: "new", ReadsPages: true}))
		cluster.awaitStatus("pages again", isPaged)
	})
}

func TestPagesEndWithTheLeaseAndReturnWithTheNext(t *testing.T) {
	inBubble(t, func(cluster *testCluster) {
		cluster.startReporting(&reportingRunner{partitions: runningPartitions("r", 1000)})
		cluster.awaitPartitions(1000)

		node := cluster.members["a"]
		node.client.SetAvailable(false)
		if err := cluster.admin.Revoke(t.Context(), node.session.Lease()); err != nil {
			t.Fatal(err)
		}

		if pages, _, _ := cluster.admin.List(t.Context(), statuses.Pages(cluster.keys, "a")); len(pages) > 0 {
			t.Errorf("%d pages are left", len(pages))
		}

		node.client.SetAvailable(true)
		cluster.awaitPartitions(1000)
	})
}

// Hazard: the node takes the page for unchanged, since it is the same as after the last write that succeeded.
func TestPageIsWrittenAgainAfterALostReply(t *testing.T) {
	inBubble(t, func(cluster *testCluster) {
		runner := &reportingRunner{partitions: runningPartitions("r", 1000)}
		writes := cluster.startReporting(runner)
		cluster.awaitPartitions(1000)

		writes.losesReply.Store(true)
		runner.change(func() { runner.partitions[7].State = lease.StateSuspended })
		cluster.pollUntil(time.Minute, func() bool { return !writes.losesReply.Load() })
		runner.change(func() { runner.partitions[7].State = lease.StateRunning })
		cluster.awaitState(lease.StateRunning, 1000)
	})
}

func TestSchedulerSeesAWedgedRunInALargeStatus(t *testing.T) {
	inBubble(t, func(cluster *testCluster) {
		runner := &reportingRunner{partitions: runningPartitions("r", 1000)}
		runner.partitions[7].State = lease.StateWedged
		cluster.startReporting(runner)
		cluster.awaitPartitions(1000)

		cluster.pollUntil(time.Minute, func() bool {
			wedged := newWedgedRuns(cluster.admin, cluster.keys, nil).findWedged(cluster.mirror.Snapshot())
			return wedged[plan.Key{Route: "r", Partition: runner.partitions[7].Partition}] == "a"
		})
	})
}
