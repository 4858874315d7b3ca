package once

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/memory"
	"github.com/mqbridge/mqb/message"
)

// cluster has the runs of one route, and counts their effects.
type cluster struct {
	t       *testing.T
	store   *memory.Store
	effects atomic.Int64
}

func inCluster(t *testing.T, test func(t *testing.T, c *cluster)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, store: memory.NewStore(memory.Options{})}
		defer c.store.Close()
		test(t, c)
	})
}

// acquire makes a run the owner of a partition.
func (c *cluster) acquire(partition string, epoch uint64) *Journal {
	keys := lease.NewKeys("test")
	j := &Journal{
		Store: Store{Coordinator: c.store.Client(), Keys: keys, Route: "orders", Lineage: "uid/s1"},
		Node:  "a", Partition: partition, Epoch: epoch, Gate: func() error { return nil }, Log: slog.New(slog.DiscardHandler),
		Fence: lease.ValueIs(keys.Owner("orders", partition), lease.Encode(lease.Owner{Epoch: epoch})),
	}
	if _, err := j.Coordinator.Txn(c.t.Context(), nil, []lease.Op{lease.Put(j.Fence.Key, j.Fence.Value)}); err != nil {
		c.t.Fatal(err)
	}

	return j
}

func (c *cluster) charge(key string) Call {
	return Call{Key: key, Effect: func(context.Context) ([]byte, error) { return fmt.Append(nil, "receipt ", c.effects.Add(1)), nil }}
}

func (c *cluster) expect(j *Journal, call Call, want string) {
	c.t.Helper()
	if got, err := j.Do(c.t.Context(), call); string(got) != want || err != nil {
		c.t.Errorf("%s: %q, %v; want %q", call.Key, got, err, want)
	}
}

// freezeIn starts an effect that ends when thaw is called.
func (c *cluster) freezeIn(j *Journal, key string) (thaw func() error) {
	release, ended := make(chan struct{}), make(chan error)
	go func() {
		_, err := j.Do(c.t.Context(), Call{Key: key, Effect: func(ctx context.Context) ([]byte, error) {
			<-release
			return c.charge(key).Effect(ctx)
		}})
		ended <- err
	}()
	synctest.Wait()

	return func() error {
		close(release)
		return <-ended
	}
}

func isDoubt(err error) bool { return errors.As(err, new(*DoubtError)) }

func TestAnOldOwnerStartsNoEffect(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		old := c.acquire("0", 1)
		c.expect(old, c.charge("A"), "receipt 1")
		next := c.acquire("0", 2)

		if _, err := old.Do(t.Context(), c.charge("B")); !errors.Is(err, checkpoint.ErrFenced) {
			t.Errorf("the old owner: %v", err)
		}

		c.expect(next, c.charge("A"), "receipt 1")
		c.expect(next, c.charge("B"), "receipt 2")
	})
}

func TestAGateThatClosesAfterTheStartLeavesNoDoubt(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		j, checks := c.acquire("0", 1), 0
		j.Gate = func() error {
			if checks++; checks > 1 {
				return lease.ErrGateClosed
			}

			return nil
		}
		if _, err := j.Do(t.Context(), c.charge("A")); !errors.Is(err, lease.ErrGateClosed) {
			t.Errorf("behind a closed gate: %v", err)
		}

		c.expect(c.acquire("0", 2), c.charge("A"), "receipt 1")
	})
}

func TestAnOldOwnerThatWakesUpEndsTheDoubt(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		thaw := c.freezeIn(c.acquire("0", 1), "A/ü 1")
		next := c.acquire("0", 2)
		if _, err := next.Do(t.Context(), c.charge("A/ü 1")); !isDoubt(err) {
			t.Errorf("while it is frozen: %v", err)
		}

		if doubts, err := next.Doubts(t.Context()); err != nil || len(doubts) != 1 || doubts[0].Key != "A/ü 1" {
			t.Errorf("doubts: %v, %v", doubts, err)
		}

		if err := thaw(); err != nil {
			t.Error(err)
		}

		if err := next.Resolve(t.Context(), "A/ü 1", Started, nil); !errors.Is(err, ErrNotInDoubt) {
			t.Errorf("a late decision to repeat: %v", err)
		}

		c.expect(next, c.charge("A/ü 1"), "receipt 1")
	})
}

func TestAnOperatorDecidesADoubt(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		j := c.acquire("0", 1)
		for key, state := range map[string]State{"done": Done, "repeat": Started, "skip": Skipped} {
			_, err := j.Do(t.Context(), Call{Key: key, Effect: func(context.Context) ([]byte, error) { return nil, errors.New("timeout") }})
			if !isDoubt(err) || !strings.Contains(err.Error(), "timeout") {
				t.Errorf("%s: %v", key, err)
			}

			if err := j.Resolve(t.Context(), key, state, []byte("found")); err != nil {
				t.Error(err)
			}
		}

		c.expect(j, c.charge("done"), "found")
		c.expect(j, c.charge("repeat"), "receipt 1")
		if _, err := j.Do(t.Context(), c.charge("skip")); !errors.Is(err, ErrSkipped) {
			t.Errorf("skip: %v", err)
		}
	})
}

func TestAKeyThatIsRunningIsAwaited(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		first, other := c.acquire("0", 1), c.acquire("1", 7)
		thaw := c.freezeIn(first, "A")

		var waiting sync.WaitGroup
		for _, j := range []*Journal{first, other} {
			waiting.Go(func() { c.expect(j, c.charge("A"), "receipt 1") })
		}

		synctest.Wait()
		if err := other.Resolve(t.Context(), "A", Started, nil); !errors.Is(err, ErrNotInDoubt) {
			t.Errorf("a decision about a running effect: %v", err)
		}

		if err := thaw(); err != nil {
			t.Error(err)
		}

		waiting.Wait()
	})
}

func TestLostRepliesOfTheCoordinatorCauseNoDoubt(t *testing.T) {
	inCluster(t, func(_ *testing.T, c *cluster) {
		j := c.acquire("0", 1)
		for n, fault := range []memory.Fault{memory.FaultLoseReply, memory.FaultRefuse} {
			calls := 0
			j.Coordinator.(*memory.Client).SetFault(func(call string) memory.Fault {
				if call == "txn" {
					if calls++; calls%2 == 1 {
						return fault
					}
				}

				return memory.FaultNone
			})
			for range 2 {
				c.expect(j, c.charge(fmt.Sprint(n)), fmt.Sprint("receipt ", n+1))
			}
		}
	})
}

func TestAHandOffWaitsForTheEffect(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		j := c.acquire("0", 1)
		for _, test := range []struct {
			takes   time.Duration
			inDoubt bool
		}{{effectGrace - time.Second, false}, {time.Hour, true}} {
			ctx, drain := context.WithCancel(t.Context())
			_, err := j.Do(ctx, Call{Key: test.takes.String(), Effect: func(ctx context.Context) ([]byte, error) {
				drain()
				select {
				case <-time.After(test.takes):
					return nil, nil
				case <-ctx.Done():
					return nil, ctx.Err()
				}
			}})
			if isDoubt(err) != test.inDoubt || !test.inDoubt && err != nil {
				t.Errorf("an effect of %v: %v", test.takes, err)
			}
		}
	})
}

func TestAnEffectThatOthersMayRepeatEndsWithTheLease(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		j, began := c.acquire("0", 1), time.Now()
		ctx, loseLease := context.WithCancelCause(t.Context())
		j.Gate = func() error { return context.Cause(ctx) }

		_, err := j.Do(ctx, Call{
			Key: "A", Resolve: func(context.Context) (State, []byte, error) { return Started, nil, nil },
			Effect: func(ctx context.Context) ([]byte, error) {
				loseLease(lease.ErrGateClosed)
				<-ctx.Done()
				return nil, ctx.Err()
			},
		})
		if took := time.Since(began); !isDoubt(err) || took > pollInterval {
			t.Errorf("%v after %v", err, took)
		}
	})
}

func TestAResultThatIsTooLargeIsNeverMadeAgain(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		j := c.acquire("0", 1)
		for range 2 {
			_, err := j.Do(t.Context(), Call{Key: "A", Effect: func(context.Context) ([]byte, error) {
				c.effects.Add(1)
				return make([]byte, MaxResultBytes+1), nil
			}})
			if !errors.Is(err, ErrNoResult) || c.effects.Load() != 1 {
				t.Errorf("%v after %d effects", err, c.effects.Load())
			}
		}

		if err := j.Resolve(t.Context(), "A", Done, []byte("short")); err != nil {
			t.Error(err)
		}

		c.expect(j, c.charge("A"), "short")
	})
}

func TestOnlyOldKeysOfDurableRecordsAreForgotten(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		var keys []string // of one shard
		for n := 0; len(keys) < 6; n++ {
			if key := fmt.Sprint(n); hashKey(key)%shards == 0 {
				keys = append(keys, key)
			}
		}

		j, stalled := c.acquire("0", 1), c.acquire("1", 1)
		for n, key := range keys {
			call, run := c.charge(key), j
			call.Position = message.SortKey(int64(n + 1))
			switch n {
			case 0:
				run = stalled
			case 1:
				call.Effect = func(context.Context) ([]byte, error) { return nil, errors.New("timeout") }
			}

			_, _ = run.Do(t.Context(), call)
		}

		j.Settle(t.Context(), message.SortKey(3))
		for _, test := range []struct {
			kept int
			want string
		}{{4, "012345"}, {1, "01345"}} {
			if err := j.trim(t.Context(), 0, test.kept); err != nil {
				t.Fatal(err)
			}

			left := ""
			for n, key := range keys {
				if _, revision, _ := j.load(t.Context(), key); revision > 0 {
					left += fmt.Sprint(n)
				}
			}

			if left != test.want {
				t.Errorf("with room for %d: keys %s are left, want %s", test.kept, left, test.want)
			}
		}
	})
}

// The latest 100,000 keys must fit into their shards, and each shard must be trimmed, whatever keys look like.
func TestKeysSpreadOverTheShards(t *testing.T) {
	t.Parallel()
	for _, format := range []string{"%d", "charge/%d", "order-%09d/pay", "%x00"} {
		var sizes, trims [shards]int
		for n := range 400_000 {
			hash := hashKey(fmt.Sprintf(format, n))
			if n < 100_000 {
				sizes[hash%shards]++
			}

			if hash/shards%trimOneIn == 0 {
				trims[hash%shards]++
			}
		}

		for shard := range shards {
			if sizes[shard] > keptInShard || trims[shard] == 0 {
				t.Fatalf("%s: shard %d has %d keys, and is trimmed %d times", format, shard, sizes[shard], trims[shard])
			}
		}
	}
}

func TestAnEntryOfTheFirstFormatIsRead(t *testing.T) {
	t.Parallel()
	entry, err := decodeEntry([]byte(`{"v":1,"state":"done","result":"b2s=","lineage":"u/s","partition":"0","epoch":3,"call":9,"node":"a","time":"2026-01-02T03:04:05Z"}`))
	if result, _ := entry.outcome(); err != nil || string(result) != "ok" || entry.isOpen() {
		t.Errorf("%+v, %v", entry, err)
	}

	if key := (Store{Keys: lease.NewKeys("mqb"), Route: "r"}).entryKey("a/b"); key != "/mqb/mqb/once/r/keys/9d/a%2Fb" {
		t.Errorf("its key is %s", key)
	}

	if _, err := decodeEntry([]byte(`{"v":2}`)); err == nil {
		t.Error("an entry of a newer release was read")
	}
}
