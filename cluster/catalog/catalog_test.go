package catalog

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/checkpoint/coordinator"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/memory"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// endpoint is the config of all test endpoints.
type endpoint struct {
	Where string `yaml:"where"`
	Tune  int    `yaml:"tune" default:"1"`
}

// testRegistry has a numbered source, a sink that writes parts, a plain sink and a
// middleware that splits records.
func testRegistry() *connectors.Registry {
	source := route.SourceCapabilities{
		StableIdentity: true, Resume: route.ResumeAtPosition, NumberedPosition: true, Locality: route.Shared,
	}
	typ := func(name string, caps route.SinkCapabilities) connectors.Type {
		return connectors.Type{EndpointType: route.EndpointType{
			Name: name, NewConfig: func() any { return new(endpoint) },
			Source: func(any) route.SourceCapabilities { return source },
			Sink:   func(any) route.SinkCapabilities { return caps },
		}}
	}
	return connectors.NewRegistry([]connectors.Type{
		typ("parts", route.SinkCapabilities{Repeat: route.RepeatByName, Durable: true, Locality: route.Shared}),
		typ("plain", route.SinkCapabilities{Locality: route.Shared, Why: "plain repeats"}),
	}, []connectors.MiddlewareType{{MiddlewareType: route.MiddlewareType{
		Name: "explode", NewConfig: func() any { return new(endpoint) }, Input: true, Output: true,
		Capabilities: func(any) route.MiddlewareCapabilities {
			return route.MiddlewareCapabilities{Shape: route.ShapeSplit, ReplaySame: true}
		},
	}}}).WithStores(checkpoint.Type{StoreType: route.StoreType{Schemes: []string{"file", "postgres"}}})
}

type fixture struct {
	*Catalog
	c    lease.Coordinator
	keys lease.Keys
	// store is returned by OpenStore for all specs.
	store checkpoint.Store
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	client := memory.New()
	t.Cleanup(func() { _ = client.Close() })
	fixture := &fixture{c: client, keys: lease.NewKeys("test")}
	putKey(t, client, fixture.keys.ClusterUID(), "cluster-1")
	fixture.store = coordinator.New(client, fixture.keys)
	t.Cleanup(func() { _ = fixture.store.Close() })
	var int64 atomic.Int64
	fixture.Catalog = New(Config{
		Coordinator: client, Keys: fixture.keys, Cluster: "test", Registry: testRegistry(),
		OpenStore: func(_ context.Context, spec *route.Spec) (checkpoint.Store, func() error, error) {
			if spec.CheckpointStore != "" {
				return renamedStore{fixture.store}, func() error { return nil }, nil
			}

			return fixture.store, func() error { return nil }, nil
		},
		NewID: func() string { return fmt.Sprintf("id%d", int64.Add(1)) },
	})
	return fixture
}

// renamedStore is the same store with another name.
type renamedStore struct{ checkpoint.Store }

func (renamedStore) Identity() string { return "elsewhere" }

func putKey(t *testing.T, coordinator lease.Coordinator, key, value string) {
	t.Helper()
	if _, err := coordinator.Txn(t.Context(), nil, []lease.Op{lease.Put(key, []byte(value))}); err != nil {
		t.Fatal(err)
	}
}

func (f *fixture) applyFile(t *testing.T, text string, opts ApplyOptions) Result {
	t.Helper()
	res, err := f.Apply(t.Context(), []byte(text), opts)
	if err != nil {
		t.Fatal(err)
	}

	if len(res) != 1 {
		t.Fatalf("%d results", len(res))
	}

	return res[0]
}

func (f *fixture) readRoute(t *testing.T, name string) lease.Route {
	t.Helper()
	entry, err := f.Get(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}

	return entry.Route
}

// routeSpec returns a route between two test endpoints. more has further lines at route
// level.
func routeSpec(in, out string, more ...string) string {
	text := fmt.Sprintf("routes:\n  r:\n    input: {%s}\n    output: {%s}\n", in, out)
	for _, line := range more {
		text += "    " + line + "\n"
	}

	return text
}

const (
	plainA = "plain: {where: a}"
	plainB = "plain: {where: b}"
	partsA = "parts: {where: a}"
)

func TestApplyCreatesChangesAndLeavesAlone(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t)
	if res := fixture.applyFile(t, routeSpec(plainA, plainB), ApplyOptions{DryRun: true}); res.Outcome != Created {
		t.Fatalf("dry run: %+v", res)
	}

	if _, err := fixture.Get(t.Context(), "r"); !errors.Is(err, ErrNotFound) {
		t.Fatalf("a dry run wrote: %v", err)
	}

	res := fixture.applyFile(t, routeSpec(plainA, plainB), ApplyOptions{})
	first := fixture.readRoute(t, "r")
	if res.Outcome != Created || first.Generation != 1 || first.UID == "" || first.Series == "" || first.UID == first.Series {
		t.Fatalf("created: %+v, %+v", res, first)
	}

	if res := fixture.applyFile(t, routeSpec(plainA, plainB)+"# a comment\n", ApplyOptions{}); res.Outcome != Unchanged || res.Generation != 1 {
		t.Fatalf("unchanged: %+v", res)
	}

	res = fixture.applyFile(t, routeSpec(plainA, plainB, "batch_size: 7"), ApplyOptions{})
	second := fixture.readRoute(t, "r")
	if res.Outcome != Changed || second.Generation != 2 || second.UID != first.UID || second.Series != first.Series {
		t.Fatalf("changed: %+v, %+v", res, second)
	}

	if len(second.Older) != 0 {
		t.Errorf("a sink without parts keeps older specs: %v", second.Older)
	}
}

func TestInvalidFileChangesNothingAndNamesEveryError(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t)
	_, err := fixture.Apply(t.Context(), []byte("routes:\n  r:\n    input: {plain: {wher: a}}\n    output: {nope: {}}\n  ok:\n    input: {"+plainA+"}\n"), ApplyOptions{})
	var invalid *Invalid
	if !errors.As(err, &invalid) {
		t.Fatalf("got %v", err)
	}

	all := errors.Join(invalid.Problems...).Error()
	for _, want := range []string{"routes.yaml:3:", "wher", "nope"} {
		if !strings.Contains(all, want) {
			t.Errorf("no %q in:\n%s", want, all)
		}
	}

	if list, err := fixture.List(t.Context()); err != nil || len(list) != 0 {
		t.Errorf("routes were written: %v %v", list, err)
	}
}

func TestRequiredDeliveryRefusesAtApply(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t)
	_, err := fixture.Apply(t.Context(), []byte(routeSpec(plainA, plainB, "required_delivery: exactly-once")), ApplyOptions{})
	var invalid *Invalid
	if !errors.As(err, &invalid) {
		t.Fatalf("got %v", err)
	}
}

func TestPositionCarriesOverOnlyWhereItMeansTheSame(t *testing.T) {
	t.Parallel()
	base := routeSpec(plainA, plainB)
	for name, test := range map[string]struct {
		next    string
		refused bool
	}{
		"batch size":          {routeSpec(plainA, plainB, "batch_size: 9"), false},
		"explicit default":    {routeSpec("plain: {where: a, tune: 1}", plainB), false},
		"another input":       {routeSpec(plainB, plainB), true},
		"another output":      {routeSpec(plainA, plainA), true},
		"another output type": {routeSpec(plainA, partsA), true},
		"a split":             {routeSpec(plainA+", middlewares: [explode: {}]", plainB), true},
		"another store":       {routeSpec(plainA, plainB, "checkpoint_store: postgres://h/db"), true},
		"shared storage":      {routeSpec(plainA, plainB, "shared_storage: true"), true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			fixture := newFixture(t)
			fixture.applyFile(t, base, ApplyOptions{})
			before := fixture.readRoute(t, "r")
			res := fixture.applyFile(t, test.next, ApplyOptions{})
			if !test.refused {
				if res.Outcome != Changed || res.Err != nil {
					t.Fatalf("got %+v", res)
				}

				return
			}

			var refusal *Refusal
			if res.Outcome != Refused || !errors.As(res.Err, &refusal) || !strings.Contains(refusal.Hint, "--position") {
				t.Fatalf("got %+v", res)
			}

			if now := fixture.readRoute(t, "r"); now.Generation != before.Generation || now.Spec != before.Spec {
				t.Error("a refused change was written")
			}
		})
	}
}

// A partition that keeps its position must run without a listing, since its log may have just been renamed.
func TestOnlyANewSeriesWaitsForTheListingOfItsSpec(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t)
	wantListedSince := func(want uint64, when string) {
		t.Helper()
		if got := fixture.readRoute(t, "r").ListedSince; got != want {
			t.Errorf("%s, partitions run from generation %d, want %d", when, got, want)
		}
	}

	fixture.applyFile(t, routeSpec(plainA, plainB), ApplyOptions{})
	fixture.applyFile(t, routeSpec(plainB, plainA), ApplyOptions{Position: PositionKeep})
	wantListedSince(0, "with kept positions")

	if _, err := fixture.Reset(t.Context(), "r", ""); err != nil {
		t.Fatal(err)
	}

	wantListedSince(2, "after a reset")
	fixture.applyFile(t, routeSpec(plainA, plainA), ApplyOptions{Position: PositionEarliest})
	wantListedSince(4, "with another input")
	fixture.applyFile(t, routeSpec(plainA, plainA, "batch_size: 8"), ApplyOptions{})
	wantListedSince(4, "after a later change")
}

func TestPositionKeepGoesOnAndKeepsTheSeries(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t)
	fixture.applyFile(t, routeSpec(plainA, plainB), ApplyOptions{})
	before := fixture.readRoute(t, "r")
	res := fixture.applyFile(t, routeSpec(plainA, plainA), ApplyOptions{Position: PositionKeep})
	now := fixture.readRoute(t, "r")
	if res.Outcome != Changed || now.Generation != 2 || now.Series != before.Series {
		t.Fatalf("got %+v %+v", res, now)
	}

	res = fixture.applyFile(t, routeSpec(plainA, plainA, "checkpoint_store: postgres://h/db"), ApplyOptions{Position: PositionKeep})
	if res.Outcome != Refused {
		t.Errorf("a record was left behind in another store: %+v", res)
	}
}

func TestPositionEarliestStartsANewSeriesAndRewindsRecords(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t)
	fixture.applyFile(t, routeSpec(plainA, plainB), ApplyOptions{})
	stored := fixture.readRoute(t, "r")
	fixture.createClaim(t, stored, "p0", 3)
	res := fixture.applyFile(t, routeSpec(plainB, plainB), ApplyOptions{Position: PositionEarliest})
	now := fixture.readRoute(t, "r")
	if res.Outcome != Changed || now.Series == stored.Series || now.Generation != 2 {
		t.Fatalf("got %+v %+v", res, now)
	}

	rec := fixture.readRecord(t, stored.UID, "p0")
	if !rec.Position.IsZero() || rec.Series != now.Series || rec.Generation != 2 || rec.Epoch <= 3 {
		t.Errorf("record %+v", rec)
	}
}

func TestUnknownPositionsAreRefused(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t)
	for _, position := range []Position{PositionLatest, "yesterday"} {
		_, err := fixture.Apply(t.Context(), []byte(routeSpec(plainA, plainB)), ApplyOptions{Position: position})
		var refusal *Refusal
		if !errors.As(err, &refusal) {
			t.Errorf("%s: %v", position, err)
		}
	}
}

func TestDeleteKeepsEpochsAndARecreatedRouteIsAnother(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t)
	fixture.applyFile(t, routeSpec(plainA, plainB), ApplyOptions{})
	stored := fixture.readRoute(t, "r")
	fixture.createClaim(t, stored, "p0", 3)
	putKey(t, fixture.c, fixture.keys.Assignment("r", "p0"), "{}")
	putKey(t, fixture.c, fixture.keys.Partition("r", "p0"), "{}")
	putKey(t, fixture.c, fixture.keys.Partition("r2", "p0"), "{}")
	if err := fixture.Delete(t.Context(), "r"); err != nil {
		t.Fatal(err)
	}

	for key, want := range map[string]bool{
		fixture.keys.Assignment("r", "p0"):            false,
		fixture.keys.Partition("r", "p0"):             false,
		fixture.keys.Partition("r2", "p0"):            true,
		fixture.keys.Epoch(stored.UID, "p0"):          true,
		fixture.keys.Claimed(stored.UID, "p0", "out"): true,
	} {
		kv, _, err := fixture.c.Get(t.Context(), key)
		if err != nil || (kv != nil) != want {
			t.Errorf("%s: there=%v, want %v (%v)", key, kv != nil, want, err)
		}
	}

	if err := fixture.Delete(t.Context(), "r"); !errors.Is(err, ErrNotFound) {
		t.Errorf("second delete: %v", err)
	}

	fixture.applyFile(t, routeSpec(plainA, plainB), ApplyOptions{})
	if again := fixture.readRoute(t, "r"); again.UID == stored.UID || again.Series == stored.Series || again.Generation != 1 {
		t.Errorf("re-created: %+v, was %+v", again, stored)
	}
}

func TestPauseAndResume(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t)
	fixture.applyFile(t, routeSpec(plainA, plainB), ApplyOptions{})
	if err := fixture.Pause(t.Context(), "r"); err != nil || !fixture.readRoute(t, "r").Paused {
		t.Fatalf("pause: %v", err)
	}

	fixture.applyFile(t, routeSpec(plainA, plainB, "batch_size: 3"), ApplyOptions{})
	if !fixture.readRoute(t, "r").Paused {
		t.Error("a change resumed a paused route")
	}

	if err := fixture.Resume(t.Context(), "r"); err != nil || fixture.readRoute(t, "r").Paused {
		t.Fatalf("resume: %v", err)
	}
}

// interruptedClient runs another write before its first transaction.
type interruptedClient struct {
	lease.Coordinator
	by func()
}

func (o *interruptedClient) Txn(ctx context.Context, compares []lease.Compare, ops []lease.Op) (lease.Result, error) {
	if by := o.by; by != nil {
		o.by = nil
		by()
	}

	return o.Coordinator.Txn(ctx, compares, ops)
}

// TestApplyOvertakenByAnotherLosesNoGeneration: a write without a comparison could give
// the same generation to two specs.
func TestApplyOvertakenByAnotherLosesNoGeneration(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t)
	fixture.applyFile(t, routeSpec(plainA, plainB), ApplyOptions{})
	interruptedClient := &interruptedClient{Coordinator: fixture.c, by: func() { fixture.applyFile(t, routeSpec(plainA, plainB, "batch_size: 10"), ApplyOptions{}) }}
	cfg := fixture.cfg
	cfg.Coordinator = interruptedClient
	res, err := New(cfg).Apply(t.Context(), []byte(routeSpec(plainA, plainB, "batch_size: 11")), ApplyOptions{})
	if err != nil || res[0].Err != nil || res[0].Generation != 3 {
		t.Fatalf("%+v %v", res, err)
	}

	if stored := fixture.readRoute(t, "r"); stored.Generation != 3 || !strings.Contains(stored.Spec, "11") {
		t.Errorf("route %+v", stored)
	}
}

func TestCreationOvertakenByAnotherMakesOneRoute(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t)
	interruptedClient := &interruptedClient{Coordinator: fixture.c, by: func() { fixture.applyFile(t, routeSpec(plainA, plainB), ApplyOptions{}) }}
	cfg := fixture.cfg
	cfg.Coordinator = interruptedClient
	res, err := New(cfg).Apply(t.Context(), []byte(routeSpec(plainA, plainB)), ApplyOptions{})
	if err != nil || res[0].Outcome != Unchanged {
		t.Errorf("%+v %v", res, err)
	}
}

func TestDeleteOvertakenByAnApplyDeletesWhatIsThere(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t)
	fixture.applyFile(t, routeSpec(plainA, plainB), ApplyOptions{})
	interruptedClient := &interruptedClient{Coordinator: fixture.c, by: func() { fixture.applyFile(t, routeSpec(plainA, plainB, "batch_size: 10"), ApplyOptions{}) }}
	cfg := fixture.cfg
	cfg.Coordinator = interruptedClient
	if err := New(cfg).Delete(t.Context(), "r"); err != nil {
		t.Fatal(err)
	}

	if _, err := fixture.Get(t.Context(), "r"); !errors.Is(err, ErrNotFound) {
		t.Errorf("got %v", err)
	}
}

// createClaim creates a record and its mark like a run with this epoch.
func (f *fixture) createClaim(t *testing.T, stored lease.Route, partition string, epoch uint64) checkpoint.Record {
	t.Helper()
	if err := f.epochs.RaiseEpoch(t.Context(), stored.UID, partition, epoch); err != nil {
		t.Fatal(err)
	}

	key := f.recordKey(stored.UID, partition)
	got, err := checkpoint.Claim(t.Context(), f.store, checkpoint.ClaimRequest{
		Key: key, ClusterUID: "cluster-1", RouteUID: stored.UID, Series: stored.Series, Generation: stored.Generation,
		Epoch: epoch, Run: "run",
	})
	if err != nil {
		t.Fatal(err)
	}

	next := got.Record
	next.Position = message.Position{Sort: message.SortKey(1000)}
	rec, err := checkpoint.Commit(t.Context(), f.store, key, got.Record, next)
	if err != nil {
		t.Fatal(err)
	}

	err = f.epochs.SetClaimed(t.Context(), stored.UID, partition, "out", lease.Claimed{
		Store: f.store.Identity(), Epoch: epoch, Version: rec.Version,
	})
	if err != nil {
		t.Fatal(err)
	}

	return rec
}

func (f *fixture) recordKey(uid, partition string) string {
	return checkpoint.Key{Cluster: "test", RouteUID: uid, Partitioning: "1", Partition: partition, Leg: "out"}.String()
}

func (f *fixture) readRecord(t *testing.T, uid, partition string) checkpoint.Record {
	t.Helper()
	rec, err := f.store.Load(t.Context(), f.recordKey(uid, partition))
	if err != nil {
		t.Fatal(err)
	}

	return rec
}
