package catalog

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/checkpoint/file"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// claimNext claims a partition like its next run.
func (f *fixture) claimNext(t *testing.T, store checkpoint.Store, partition string) (checkpoint.Claimed, error) {
	t.Helper()
	stored := f.readRoute(t, "r")
	epoch, err := f.epochs.NextEpoch(t.Context(), stored.UID, partition)
	if err != nil {
		t.Fatal(err)
	}

	req := checkpoint.ClaimRequest{Key: f.recordKey(stored.UID, partition), ClusterUID: "cluster-1", RouteUID: stored.UID,
		Series: stored.Series, Generation: stored.Generation, Epoch: epoch, Run: "next"}
	if mark, err := f.epochs.Claimed(t.Context(), stored.UID, partition, "out"); err != nil {
		t.Fatal(err)
	} else if mark != nil {
		req.Floor = &checkpoint.Floor{Store: mark.Store, Epoch: mark.Epoch, Version: mark.Version}
	}

	return checkpoint.Claim(t.Context(), store, req)
}

// withFiles opens real stores for file:// URLs.
func (f *fixture) withFiles(t *testing.T, wrap func(checkpoint.Store) checkpoint.Store) {
	t.Helper()
	plain := f.cfg.OpenStore
	f.cfg.OpenStore = func(ctx context.Context, spec *route.Spec) (checkpoint.Store, func() error, error) {
		if !strings.HasPrefix(spec.CheckpointStore, "file://") {
			return plain(ctx, spec)
		}

		store, err := file.Open(ctx, spec.CheckpointStore)
		if err != nil {
			return nil, nil, err
		}

		return wrap(store), store.Close, nil
	}
}

func keepStore(store checkpoint.Store) checkpoint.Store { return store }

func TestAMovedRecordGoesOnInTheNewStoreAndNeverInTheOldOne(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t)
	fixture.withFiles(t, keepStore)
	fixture.applyFile(t, routeSpec(plainA, plainB), ApplyOptions{})
	stored := fixture.readRoute(t, "r")
	held := fixture.createClaim(t, stored, "p0", 3)
	fixture.createClaim(t, stored, "p1", 1)
	url := "file://" + filepath.Join(t.TempDir(), "positions")

	dry, err := fixture.Adopt(t.Context(), "r", AdoptOptions{Store: url, DryRun: true})
	if err != nil || len(dry) != 2 || fixture.readRecord(t, stored.UID, "p0").MovedTo != "" || fixture.readRoute(t, "r").Spec != stored.Spec {
		t.Fatalf("dry run: %+v %v", dry, err)
	}

	done, err := fixture.Adopt(t.Context(), "r", AdoptOptions{Store: url})
	if err != nil || len(done) != 2 {
		t.Fatalf("%+v %v", done, err)
	}

	now := fixture.readRoute(t, "r")
	if now.Paused || now.Generation != stored.Generation+1 || now.Series != stored.Series || !strings.Contains(now.Spec, url) {
		t.Errorf("route %+v", now)
	}

	// The old run is fenced, and new runs in the old store are refused.
	next := held
	next.Position = message.Position{Sort: message.SortKey(2000)}
	if _, err := checkpoint.Commit(t.Context(), fixture.store, fixture.recordKey(stored.UID, "p0"), held, next); !errors.Is(err, checkpoint.ErrFenced) {
		t.Errorf("the old run can still commit: %v", err)
	}

	store, err := file.Open(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	for _, partition := range []string{"p0", "p1"} {
		got, err := fixture.claimNext(t, store, partition)
		if err != nil || got.Record.Position.Sort != message.SortKey(1000) {
			t.Errorf("%s in the new store: %+v %v", partition, got, err)
		}
	}

	// The mark names the new store, so the old one is refused. Without the mark, the
	// old record itself names the new store.
	if _, err := fixture.claimNext(t, fixture.store, "p0"); !errors.Is(err, checkpoint.ErrForeign) {
		t.Errorf("in the old store: %v", err)
	}

	if _, err := fixture.c.Txn(t.Context(), nil, []lease.Op{lease.DeletePrefix(fixture.keys.ClaimedBy(stored.UID))}); err != nil {
		t.Fatal(err)
	}

	if _, err := fixture.claimNext(t, fixture.store, "p0"); !errors.Is(err, checkpoint.ErrMoved) {
		t.Errorf("in the old store, without a mark: %v", err)
	}

	// Applying the old file must not move it back.
	var refusal *Refusal
	if res := fixture.applyFile(t, routeSpec(plainA, plainB), ApplyOptions{Position: PositionKeep}); !errors.As(res.Err, &refusal) {
		t.Errorf("apply of the old file: %+v", res)
	}
}

// failingStore refuses to create records while down is true.
type failingStore struct {
	checkpoint.Store
	down *bool
}

func (s failingStore) Swap(ctx context.Context, key string, expected uint64, rec checkpoint.Record) error {
	if *s.down && strings.Contains(key, "p1") {
		return errors.New("no route to host")
	}

	return s.Store.Swap(ctx, key, expected, rec)
}

func TestAMoveThatWasCutShortIsFinishedByAskingAgain(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t)
	down := true
	fixture.withFiles(t, func(store checkpoint.Store) checkpoint.Store { return failingStore{store, &down} })
	fixture.applyFile(t, routeSpec(plainA, plainB), ApplyOptions{})
	stored := fixture.readRoute(t, "r")
	fixture.createClaim(t, stored, "p0", 1)
	fixture.createClaim(t, stored, "p1", 1)
	url := "file://" + filepath.Join(t.TempDir(), "positions")
	if _, err := fixture.Adopt(t.Context(), "r", AdoptOptions{Store: url}); err == nil {
		t.Fatal("moved into a store that does not answer")
	}

	if now := fixture.readRoute(t, "r"); !now.Paused || now.Spec != stored.Spec {
		t.Errorf("between the stores: %+v", now)
	}

	down = false
	if _, err := fixture.Adopt(t.Context(), "r", AdoptOptions{Store: url}); err != nil {
		t.Fatal(err)
	}

	moved, err := file.Open(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	defer moved.Close()
	for _, partition := range []string{"p0", "p1"} {
		if got, err := fixture.claimNext(t, moved, partition); err != nil || got.Record.Position.Sort != message.SortKey(1000) {
			t.Errorf("%s: %+v %v", partition, got, err)
		}
	}
}

func TestAdoptMakesRunsGoOnWhereAPersonDecidedSo(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		// spoil changes the stored record.
		spoil func(rec *checkpoint.Record)
		mark  *lease.Claimed
		want  error
		says  string
	}{
		"another cluster": {func(rec *checkpoint.Record) { rec.ClusterUID = "cluster-0" }, nil, checkpoint.ErrForeign, "moves it to this cluster"},
		"below the floor": {nil, &lease.Claimed{Store: "coordinator", Epoch: 9, Version: 99}, checkpoint.ErrRegressed, "gets them twice"},
		"another store":   {nil, &lease.Claimed{Store: "postgres://h/db", Epoch: 9, Version: 99}, checkpoint.ErrForeign, "forgets"},
		"newer generation": {func(rec *checkpoint.Record) { rec.Generation = 7 }, nil, checkpoint.ErrStaleGeneration,
			"generation that the coordinator knows"},
		"series of a reset that a restored coordinator forgot": {func(rec *checkpoint.Record) { rec.Series = "later" }, nil,
			checkpoint.ErrForeign, "to the series"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			fixture := newFixture(t)
			fixture.applyFile(t, routeSpec(plainA, plainB), ApplyOptions{})
			stored := fixture.readRoute(t, "r")
			rec := fixture.createClaim(t, stored, "p0", 5)
			fixture.createClaim(t, stored, "fine", 1)
			if test.spoil != nil {
				next := rec
				test.spoil(&next)
				next.Version++
				if err := fixture.store.Swap(t.Context(), fixture.recordKey(stored.UID, "p0"), rec.Version, next); err != nil {
					t.Fatal(err)
				}
			}

			if test.mark != nil {
				putKey(t, fixture.c, fixture.keys.Claimed(stored.UID, "p0", "out"), string(lease.Encode(*test.mark)))
			}

			if _, err := fixture.claimNext(t, fixture.store, "p0"); !errors.Is(err, test.want) {
				t.Fatalf("before: %v", err)
			}

			plan, err := fixture.Adopt(t.Context(), "r", AdoptOptions{DryRun: true})
			if err != nil || len(plan) != 1 || plan[0].Partition != "p0" || !strings.Contains(plan[0].Action, test.says) {
				t.Fatalf("plan %+v %v", plan, err)
			}

			if _, err := fixture.claimNext(t, fixture.store, "p0"); !errors.Is(err, test.want) {
				t.Fatalf("a dry run changed it: %v", err)
			}

			if _, err := fixture.Adopt(t.Context(), "r", AdoptOptions{}); err != nil {
				t.Fatal(err)
			}

			got, err := fixture.claimNext(t, fixture.store, "p0")
			if err != nil || got.Record.Position.Sort != message.SortKey(1000) {
				t.Errorf("after: %+v %v", got, err)
			}

			if again, err := fixture.Adopt(t.Context(), "r", AdoptOptions{}); err != nil || len(again) != 0 {
				t.Errorf("a second time: %+v %v", again, err)
			}
		})
	}
}

func TestAdoptSaysWhereAPartitionWithoutAPositionStarts(t *testing.T) {
	t.Parallel()
	mark := &lease.Claimed{Store: "database", Epoch: 2, Version: 9}
	for name, test := range map[string]struct {
		stored lease.Route
		source route.SourceCapabilities
		want   string
	}{
		"at the end":        {source: route.SourceCapabilities{StartsAtEnd: true}, want: "starts at the beginning"},
		"group":             {source: route.SourceCapabilities{StartsAtGroup: true}, want: "starts at its group's offset"},
		"group after reset": {lease.Route{Rewound: true}, route.SourceCapabilities{StartsAtGroup: true}, "starts at the beginning"},
		"start time":        {lease.Route{Since: time.Unix(1e9, 0)}, route.SourceCapabilities{StartsAtGroup: true}, "starts at 2001-09-0"},
		"own start":         {source: route.SourceCapabilities{Start: "with changes only"}, want: "starts like a new route, and may skip records: with changes only"},
	} {
		// The record is missing, or as the first claim has left it.
		for _, exists := range []bool{false, true} {
			lost := claim{exists: exists, mark: mark, Checkpoint: Checkpoint{Partition: "p", Leg: route.LegOut}}
			got, err := lost.planAdoption(Entry{Route: test.stored}, &route.Spec{Name: "r"}, test.source, "", mark.Store)
			if err != nil || !strings.HasPrefix(got.Action, test.want) {
				t.Errorf("%s, exists is %v: %+v, %v", name, exists, got, err)
			}
		}
	}
}

func TestProbeTellsAStoreThatDoesNotCompare(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t)
	fixture.applyFile(t, routeSpec(plainA, plainB), ApplyOptions{})
	entry, err := fixture.Get(t.Context(), "r")
	if err != nil {
		t.Fatal(err)
	}

	for range 2 { // the second finds the first one's record
		if store, err := fixture.Probe(t.Context(), entry); err != nil || store != "coordinator" {
			t.Fatalf("%s: %v", store, err)
		}
	}

	fixture.cfg.OpenStore = func(context.Context, *route.Spec) (checkpoint.Store, func() error, error) {
		return uncheckedStore{fixture.store}, func() error { return nil }, nil
	}
	var unsafe *UnsafeStoreError
	if _, err := fixture.Probe(t.Context(), entry); !errors.As(err, &unsafe) {
		t.Errorf("a store that writes whatever it is told: %v", err)
	}
}

// Hazard: doctor probes several routes at once, and reports their conflicts as a broken store.
func TestProbesOfRoutesWithOneStoreDoNotConflict(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t)
	fixture.applyFile(t, routeSpec(plainA, plainB), ApplyOptions{})
	entry, err := fixture.Get(t.Context(), "r")
	if err != nil {
		t.Fatal(err)
	}

	other, rival := entry, New(fixture.cfg)
	other.Name = "other"
	store := overtakenStore{fixture.store, func() {
		if _, err := rival.Probe(t.Context(), other); err != nil {
			t.Error(err)
		}
	}}
	fixture.cfg.OpenStore = func(context.Context, *route.Spec) (checkpoint.Store, func() error, error) {
		return store, func() error { return nil }, nil
	}

	if _, err := fixture.Probe(t.Context(), entry); err != nil {
		t.Error(err)
	}
}

// overtakenStore calls overtake before each write.
type overtakenStore struct {
	checkpoint.Store
	overtake func()
}

func (s overtakenStore) Swap(ctx context.Context, key string, expected uint64, rec checkpoint.Record) error {
	s.overtake()
	return s.Store.Swap(ctx, key, expected, rec)
}

// uncheckedStore accepts every write.
type uncheckedStore struct{ checkpoint.Store }

func (s uncheckedStore) Swap(ctx context.Context, key string, expected uint64, rec checkpoint.Record) error {
	if err := s.Store.Swap(ctx, key, expected, rec); err != nil && !errors.Is(err, checkpoint.ErrConflict) {
		return err
	}

	return nil
}

func TestAdoptLeavesAnOutputWithItsOwnStoreAlone(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t)
	fixture.applyFile(t, routeSpec(plainA, "fanout: ["+plainB+"]"), ApplyOptions{})
	stored := fixture.readRoute(t, "r")
	fixture.createClaim(t, stored, "p", 1)
	if err := fixture.epochs.SetClaimed(t.Context(), stored.UID, "p", "table", lease.Claimed{Store: "database", Epoch: 1, Version: 1}); err != nil {
		t.Fatal(err)
	}

	if adopted, err := fixture.Adopt(t.Context(), "r", AdoptOptions{}); err != nil || len(adopted) > 0 {
		t.Errorf("%+v, %v", adopted, err)
	}
}
