package actors

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/lease"
)

// heldCoordinator counts the reads of keys with a prefix, and holds them until release is closed.
type heldCoordinator struct {
	lease.Coordinator
	prefix  string
	reads   atomic.Int64
	release chan struct{}
}

func (c *heldCoordinator) Get(ctx context.Context, key string) (*lease.KV, int64, error) {
	if strings.HasPrefix(key, c.prefix) {
		c.reads.Add(1)
		<-c.release
	}

	return c.Coordinator.Get(ctx, key)
}

func TestManyPartitionsAreAcquiredInTurns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const partitions = 2 * maxAcquiring
		b := setup(t, Timing{})
		held := &heldCoordinator{Coordinator: b.c, prefix: b.keys.Owners(), release: make(chan struct{})}
		b.node.cfg.Owners = lease.NewOwners(held, b.keys, "n1", "i1", b.session)
		b.route("r", 1, "")

		want := slices.Clone(b.want)
		for i := range partitions - 1 {
			want = append(want, Desired{Route: "r", Partition: lease.Partition{ID: fmt.Sprint(i)}})
		}

		b.node.SetDesired(b.routes, want)
		synctest.Wait()
		if got := held.reads.Load(); got != maxAcquiring {
			t.Errorf("%d acquires at once, want %d", got, maxAcquiring)
		}

		if got := b.node.Waiting(); got != partitions-maxAcquiring {
			t.Errorf("%d partitions wait, want %d", got, partitions-maxAcquiring)
		}

		close(held.release)
		synctest.Wait()
		if got := held.reads.Load(); got < partitions {
			t.Errorf("only %d of %d partitions had their turn", got, partitions)
		}
	})
}

// counting is an actor that counts its messages.
type counting struct{ messages *atomic.Int64 }

func (c counting) receive(*process, any) { c.messages.Add(1) }

// Hazard: each new partition wakes all others, so the cost grows with the square of their number.
func TestOnlyPartitionsWithAChangeAreWoken(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		engine, err := newEngine(&Config{})
		if err != nil {
			t.Fatal(err)
		}

		var woken atomic.Int64
		child := engine.spawn(t.Context(), place{kind: inPartition}, counting{&woken}, nil)
		actor := &routeActor{node: &Node{engine: engine}, children: map[string]*partitionChild{"a": {process: child}, "b": {process: child}}}

		for _, step := range []struct {
			what                    string
			routeRev, assignmentOfA int64
			woken                   int64
		}{{"the start", 1, 1, 2}, {"no change", 1, 1, 0}, {"a new assignment", 1, 2, 1}, {"a new route", 2, 2, 2}} {
			want := map[string]Desired{"a": {AssignmentRev: step.assignmentOfA}, "b": {AssignmentRev: 1}}
			actor.receive(nil, routeWanted{route: Route{Rev: step.routeRev}, want: want})
			synctest.Wait()
			if got := woken.Swap(0); got != step.woken {
				t.Errorf("%s woke %d partitions, want %d", step.what, got, step.woken)
			}
		}
	})
}

func TestStartsWaitInAQueueOfTheirRouteAndNotForOneThatHangs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		node, began := setup(t, Timing{}).node, time.Now()
		var ends []func()
		start := func(route string, after time.Duration) {
			end, err := node.startTurn(t.Context(), route)
			if waited := time.Since(began); err != nil || waited != after {
				t.Fatalf("route %s waited %v, want %v: %v", route, waited, after, err)
			}

			ends = append(ends, end)
		}

		for range maxStarting {
			start("hanging", 0)
		}

		start("other", 0)
		start("hanging", slowStart)
		for _, end := range ends {
			end()
		}

		if len(node.starts) > 0 {
			t.Errorf("%d queues are left", len(node.starts))
		}
	})
}
