package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
)

// busyCoordinator needs 100 ms for each transaction.
type busyCoordinator struct{ lease.Coordinator }

func (c busyCoordinator) Txn(ctx context.Context, compares []lease.Compare, ops []lease.Op) (lease.Result, error) {
	_ = wait.Sleep(ctx, 100*time.Millisecond)
	return c.Coordinator.Txn(ctx, compares, ops)
}

// countingRunner runs nothing. It counts the partitions of the last call of SetDesired, and of all calls.
type countingRunner struct{ last, total atomic.Int64 }

func (r *countingRunner) SetDesired(_ map[string]actors.Route, want []actors.Desired) {
	r.last.Store(int64(len(want)))
	r.total.Add(int64(len(want)))
}

func (*countingRunner) Status() []lease.PartitionStatus { return nil }
func (*countingRunner) Changed() <-chan struct{}        { return nil }
func (*countingRunner) Stop(context.Context) error      { return nil }

// Hazard: the partitions arrive a hundred at a time, and the node looks at all of them each time.
func TestNodeLooksAtManyNewPartitionsOnlyAFewTimes(t *testing.T) {
	inBubble(t, func(cluster *testCluster) {
		const partitions = 5000
		runner := &countingRunner{}
		cluster.inventory.setPartitions("big", partitionIDs(partitions)...)
		cluster.putRoute("big")
		cluster.startNode("a", func(config *Config) {
			config.Coordinator = busyCoordinator{config.Coordinator}
			config.NewRunner = func(actors.Config) (Runner, error) { return runner, nil }
		})

		cluster.pollUntil(time.Minute, func() bool { return runner.last.Load() == partitions })
		if looks := runner.total.Load() / partitions; looks > 5 {
			t.Errorf("the runner got each partition %d times", looks)
		}
	})
}

// startingRunner has partitions that start one after another, 100 in a second. It counts the calls of Status.
type startingRunner struct {
	countingRunner
	allStarted time.Time
}

func (r *startingRunner) Waiting() int {
	return max(int(time.Until(r.allStarted)/(10*time.Millisecond)), 0)
}

func (r *startingRunner) Status() []lease.PartitionStatus {
	r.total.Add(1)
	return nil
}

// Hazard: the status of all partitions is collected every two seconds, for as long as they take to start.
func TestNodeKeepsItsPulseButRarelyCollectsItsStatusWhilePartitionsStart(t *testing.T) {
	inBubble(t, func(cluster *testCluster) {
		runner := &startingRunner{allStarted: time.Now().Add(100 * time.Second)}
		cluster.startNode("a", func(config *Config) {
			config.NewRunner = func(actors.Config) (Runner, error) { return runner, nil }
		})

		var revision int64
		pulsedAt := time.Now()
		cluster.pollUntil(time.Hour, func() bool {
			if pulse, _ := cluster.mirror.Snapshot().Get(cluster.keys.Pulse("a")); pulse.ModRevision != revision {
				revision, pulsedAt = pulse.ModRevision, time.Now()
			}

			return runner.Waiting() == 0 || time.Since(pulsedAt) > lease.StaleAfter/2
		})

		if waiting, looks := runner.Waiting(), runner.total.Load(); waiting > 0 || looks > 15 {
			t.Errorf("the pulse lasted until %d partitions were left, with %d looks at all; want 0 and at most 15", waiting, looks)
		}
	})
}

// Hazard: each partition that starts makes the scheduler plan all of them again.
func TestPartitionsThatStartAreAnnouncedOnlyAFewTimes(t *testing.T) {
	inBubble(t, func(cluster *testCluster) {
		const partitions = 1000
		for i := range partitions {
			cluster.putKey(cluster.keys.Assignment("r", fmt.Sprint(i)), nil)
		}

		mirrors := newMirrors(cluster.admin, cluster.keys, slog.New(slog.DiscardHandler))
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		go mirrors.run(ctx)
		synctest.Wait() // until the assignments are listed, no partition counts as waiting

		announced := 0
		for i := range partitions {
			changed := mirrors.Changed()
			cluster.putKey(cluster.keys.Owner("r", fmt.Sprint(i)), nil)
			select {
			case <-changed:
				announced++
			case <-time.After(20 * time.Millisecond):
			}
		}

		if announced < 2 || announced > 50 {
			t.Errorf("%d announcements for %d partitions, want 2 to 50", announced, partitions)
		}
	})
}
