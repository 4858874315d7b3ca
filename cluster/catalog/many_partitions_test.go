package catalog

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/checkpoint/memory"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

// defaultEtcd refuses a transaction with more operations than etcd allows by default.
type defaultEtcd struct{ lease.Coordinator }

func (c defaultEtcd) Txn(ctx context.Context, compares []lease.Compare, ops []lease.Op) (lease.Result, error) {
	if max(len(compares), len(ops)) > 128 {
		return lease.Result{}, errors.New("too many operations in txn request")
	}

	return c.Coordinator.Txn(ctx, compares, ops)
}

// hookedStore calls a function before each Load.
type hookedStore struct {
	checkpoint.Store
	beforeLoad func(ctx context.Context) error
}

func (s hookedStore) Load(ctx context.Context, key string) (checkpoint.Record, error) {
	if err := s.beforeLoad(ctx); err != nil {
		return checkpoint.Record{}, err
	}

	return s.Store.Load(ctx, key)
}

// hookLoads makes the catalog use hookedStores.
func (f *fixture) hookLoads(beforeLoad func(ctx context.Context) error) {
	open := f.cfg.OpenStore
	f.cfg.OpenStore = func(ctx context.Context, spec *route.Spec) (checkpoint.Store, func() error, error) {
		store, closeStore, err := open(ctx, spec)
		return hookedStore{store, beforeLoad}, closeStore, err
	}
}

const manyPartitions = 300

func TestCommandsChangeManyPartitionsWithinTheLimitsOfEtcdAndOfARequest(t *testing.T) {
	const otherStore = "postgres://db/positions"
	apply := func(ctx context.Context, f *fixture, more string) error {
		results, err := f.Apply(ctx, []byte(routeSpec(plainA, plainB, more)), ApplyOptions{Position: PositionEarliest})
		if err != nil {
			return err
		}

		return results[0].Err
	}

	for name, test := range map[string]struct {
		command                    func(context.Context, *fixture) error
		keepsPositions, movesStore bool
	}{
		"reset": {command: func(ctx context.Context, f *fixture) error {
			_, err := f.Reset(ctx, "r", "")
			return err
		}},
		"apply from the beginning": {command: func(ctx context.Context, f *fixture) error { return apply(ctx, f, "batch_size: 2") }},
		"apply with another store": {movesStore: true, command: func(ctx context.Context, f *fixture) error {
			return apply(ctx, f, "checkpoint_store: "+otherStore)
		}},
		"adopt": {keepsPositions: true, command: func(ctx context.Context, f *fixture) error {
			_, _ = f.c.Txn(ctx, nil, []lease.Op{lease.Put(f.keys.ClusterUID(), []byte("cluster-2"))})
			if _, err := f.Adopt(ctx, "r", AdoptOptions{}); err != nil {
				return err
			}

			_, _ = f.c.Txn(ctx, nil, []lease.Op{lease.Put(f.keys.ClusterUID(), []byte("cluster-1"))})
			_, err := f.Adopt(ctx, "r", AdoptOptions{})
			return err
		}},
		"adopt into another store": {keepsPositions: true, movesStore: true, command: func(ctx context.Context, f *fixture) error {
			_, err := f.Adopt(ctx, "r", AdoptOptions{Store: otherStore})
			return err
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				fixture, other := newFixture(t), renamedStore{memory.New()}
				fixture.cfg.Coordinator = defaultEtcd{fixture.c}
				fixture.cfg.OpenStore = func(_ context.Context, spec *route.Spec) (checkpoint.Store, func() error, error) {
					if spec.CheckpointStore != "" {
						return other, func() error { return nil }, nil
					}

					return fixture.store, func() error { return nil }, nil
				}
				fixture.hookLoads(func(ctx context.Context) error { return wait.Sleep(ctx, 200*time.Millisecond) })

				fixture.applyFile(t, routeSpec(plainA, plainB), ApplyOptions{})
				stored := fixture.readRoute(t, "r")
				for i := range manyPartitions {
					fixture.createClaim(t, stored, fmt.Sprint(i), 1)
				}

				ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second) // on the bubble's clock
				defer cancel()
				if err := test.command(ctx, fixture); err != nil {
					t.Fatal(err)
				}

				store := fixture.store
				if test.movesStore {
					store = other
				}

				for i := range manyPartitions {
					mark, err := fixture.epochs.Claimed(t.Context(), stored.UID, fmt.Sprint(i), route.LegOut)
					if err != nil || mark == nil || mark.Store != store.Identity() || mark.Epoch < 2 {
						t.Fatalf("mark of partition %d: %+v, %v", i, mark, err)
					}

					if claimed, err := fixture.claimNext(t, store, fmt.Sprint(i)); err != nil || claimed.Resumed != test.keepsPositions {
						t.Fatalf("claim of partition %d: %+v, %v", i, claimed, err)
					}
				}
			})
		})
	}
}

func TestResetThatWasCutShortStartsAtTheBeginningAndIsFinishedByAskingAgain(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t)
	fixture.applyFile(t, routeSpec(plainA, plainB), ApplyOptions{})
	stored := fixture.readRoute(t, "r")
	fixture.createClaim(t, stored, "p0", 1)
	held := fixture.createClaim(t, stored, "p1", 1)

	failure := errors.New("no route to host")
	fixture.hookLoads(func(context.Context) error { return failure })
	if _, err := fixture.Reset(t.Context(), "r", ""); err == nil || !strings.Contains(err.Error(), "run the command again") {
		t.Fatalf("got %v", err)
	}

	if claimed, err := fixture.claimNext(t, fixture.store, "p0"); err != nil || claimed.Resumed {
		t.Errorf("claim after half a reset: %+v, %v", claimed, err)
	}

	failure = nil
	if _, err := fixture.Reset(t.Context(), "r", ""); err != nil {
		t.Fatal(err)
	}

	if _, err := checkpoint.Commit(t.Context(), fixture.store, fixture.recordKey(stored.UID, "p1"), held, held); !errors.Is(err, checkpoint.ErrFenced) {
		t.Errorf("the old run can still commit: %v", err)
	}

	if mark, err := fixture.epochs.Claimed(t.Context(), stored.UID, "p1", route.LegOut); mark == nil {
		t.Errorf("no mark: %v", err)
	}
}

// Hazard: a slow reset takes the record back to its own series, and the run of the later one writes its records twice.
func TestResetLeavesTheRunOfALaterResetAlone(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t)
	fixture.applyFile(t, routeSpec(plainA, plainB), ApplyOptions{})
	fixture.createClaim(t, fixture.readRoute(t, "r"), "p0", 1)

	var isOvertaken atomic.Bool
	fixture.hookLoads(func(ctx context.Context) error {
		if isOvertaken.Swap(true) {
			return nil
		}

		_, err := fixture.Reset(ctx, "r", "")
		return err
	})
	if _, err := fixture.Reset(t.Context(), "r", ""); err != nil {
		t.Fatal(err)
	}

	stored := fixture.readRoute(t, "r")
	if record := fixture.readRecord(t, stored.UID, "p0"); record.Series != stored.Series {
		t.Errorf("the record is of series %s, the route of %s", record.Series, stored.Series)
	}
}

// Hazard: records are changed in other goroutines, where a panic of a store would end the node.
func TestPanicOfAStoreReachesTheCaller(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t)
	fixture.applyFile(t, routeSpec(plainA, plainB), ApplyOptions{})
	fixture.createClaim(t, fixture.readRoute(t, "r"), "p0", 1)
	fixture.hookLoads(func(context.Context) error { panic("a bug") })

	defer func() {
		if value := fmt.Sprint(recover()); !strings.Contains(value, "a bug") {
			t.Errorf("recovered %s", value)
		}
	}()
	_, _ = fixture.Reset(t.Context(), "r", "")
}

func TestPurgeWaitsWhilePartitionsAreStopping(t *testing.T) {
	for name, test := range map[string]struct {
		hanging int
		want    string
	}{
		"all stop": {want: "<nil>"},
		"two hang": {hanging: 2, want: "paused, but not deleted: 2 partitions did not stop"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				fixture := newFixture(t)
				fixture.applyFile(t, routeSpec(plainA, plainB), ApplyOptions{})
				for i := range 10 {
					owner := fixture.keys.Owner("r", fmt.Sprint(i))
					putKey(t, fixture.c, owner, "{}")
					if i >= test.hanging {
						defer time.AfterFunc(time.Duration(i)*intakeStopTimeout/4, func() {
							_, _ = fixture.c.Txn(t.Context(), nil, []lease.Op{lease.Delete(owner)})
						}).Stop()
					}
				}

				if _, err := fixture.Purge(t.Context(), "r", false); !strings.Contains(fmt.Sprint(err), test.want) {
					t.Errorf("got %v, want %s", err, test.want)
				}
			})
		})
	}
}
