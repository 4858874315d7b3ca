package catalog

import (
	"context"
	"errors"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/message"
)

func TestResetFencesTheRunningOwner(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t)
	fixture.applyFile(t, routeSpec(plainA, partsA), ApplyOptions{})
	stored := fixture.readRoute(t, "r")
	held := fixture.createClaim(t, stored, "a/b.csv", 1)
	before, err := fixture.Reset(t.Context(), "r", "")
	if err != nil {
		t.Fatal(err)
	}

	if len(before) != 1 || before[0].Partition != "a/b.csv" || before[0].Record.Position.Sort != message.SortKey(1000) {
		t.Errorf("before: %+v", before)
	}

	now := fixture.readRoute(t, "r")
	if now.Series == stored.Series || now.Generation != stored.Generation+1 || now.UID != stored.UID {
		t.Errorf("route %+v, was %+v", now, stored)
	}

	next := held
	next.Position = message.Position{Sort: message.SortKey(2000)}
	if _, err := checkpoint.Commit(t.Context(), fixture.store, fixture.recordKey(stored.UID, "a/b.csv"), held, next); !errors.Is(err, checkpoint.ErrFenced) {
		t.Errorf("the old run can still commit: %v", err)
	}

	rec := fixture.readRecord(t, stored.UID, "a/b.csv")
	if !rec.Position.IsZero() || rec.Series != now.Series || len(rec.Intents) != 0 {
		t.Errorf("record %+v", rec)
	}

	// The next owner starts at the beginning, above the floor.
	mark, err := fixture.epochs.Claimed(t.Context(), stored.UID, "a/b.csv", "out")
	if err != nil {
		t.Fatal(err)
	}

	epoch, err := fixture.epochs.NextEpoch(t.Context(), stored.UID, "a/b.csv")
	if err != nil {
		t.Fatal(err)
	}

	claimed, err := checkpoint.Claim(t.Context(), fixture.store, checkpoint.ClaimRequest{
		Key: fixture.recordKey(stored.UID, "a/b.csv"), ClusterUID: "cluster-1", RouteUID: stored.UID, Series: now.Series, Generation: now.Generation,
		Epoch: epoch, Run: "next", Floor: &checkpoint.Floor{Store: mark.Store, Epoch: mark.Epoch, Version: mark.Version},
	})
	if err != nil || claimed.Resumed {
		t.Errorf("claim after the reset: %+v %v", claimed, err)
	}
}

// TestResetLeavesARunOfTheNewSeriesAlone: between the two steps of a reset, a run may
// start with the new series and write records. Resetting its record would write them
// again.
func TestResetLeavesARunOfTheNewSeriesAlone(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t)
	fixture.applyFile(t, routeSpec(plainA, plainB), ApplyOptions{})
	stored := fixture.readRoute(t, "r")
	fixture.createClaim(t, stored, "p0", 1)
	next := stored
	next.Series, next.Generation = "new", 2
	fixture.createClaim(t, next, "p0", 2)
	entry, err := fixture.Get(t.Context(), "r")
	if err != nil {
		t.Fatal(err)
	}

	if err := fixture.startSeries(t.Context(), fixture.store, entry, next); err != nil {
		t.Fatal(err)
	}

	if rec := fixture.readRecord(t, stored.UID, "p0"); rec.Position.IsZero() || rec.Epoch != 2 {
		t.Errorf("record %+v", rec)
	}
}

// lockedStore has a record in an open transaction of a session, until that is ended.
type lockedStore struct {
	checkpoint.Store
	holder string
}

func (s *lockedStore) Load(ctx context.Context, key string) (checkpoint.Record, error) {
	record, err := s.Store.Load(ctx, key)
	if err != nil || s.holder == "" {
		return record, err
	}

	record.Session = s.holder
	return checkpoint.Record{}, &checkpoint.LockedError{Key: key, Committed: record}
}

func (s *lockedStore) Swap(ctx context.Context, key string, version uint64, record checkpoint.Record) error {
	if s.holder != "" {
		return checkpoint.ErrLocked
	}

	return s.Store.Swap(ctx, key, version, record)
}

func (s *lockedStore) EndSession(_ context.Context, session string) error {
	if session == s.holder {
		s.holder = ""
	}

	return nil
}

// Hazard: an owner has died or frozen in the middle of a commit, and its lock keeps the operator out.
func TestResetEndsTheSessionThatLocksTheRecord(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t)
	fixture.applyFile(t, routeSpec(plainA, plainB), ApplyOptions{})
	stored := fixture.readRoute(t, "r")
	fixture.createClaim(t, stored, "p0", 1)
	fixture.store = &lockedStore{Store: fixture.store, holder: "dead"}
	if _, err := fixture.Reset(t.Context(), "r", "p0"); err != nil {
		t.Fatal(err)
	}

	if rec := fixture.readRecord(t, stored.UID, "p0"); !rec.Position.IsZero() || rec.Epoch < 2 {
		t.Errorf("record %+v", rec)
	}
}

func TestResetCuresALostRecord(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t)
	fixture.applyFile(t, routeSpec(plainA, plainB), ApplyOptions{})
	stored := fixture.readRoute(t, "r")
	err := fixture.epochs.SetClaimed(t.Context(), stored.UID, "p0", "out", lease.Claimed{Store: fixture.store.Identity(), Epoch: 9, Version: 40})
	if err != nil {
		t.Fatal(err)
	}

	if _, err := fixture.Reset(t.Context(), "r", ""); err != nil {
		t.Fatal(err)
	}

	rec := fixture.readRecord(t, stored.UID, "p0")
	mark, err := fixture.epochs.Claimed(t.Context(), stored.UID, "p0", "out")
	if err != nil || mark.Version > rec.Version || mark.Epoch > rec.Epoch {
		t.Errorf("mark %+v above record %+v (%v)", mark, rec, err)
	}
}

func TestResetOfOnePartitionIsRefusedWhereTheSeriesNamesRecords(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t)
	fixture.applyFile(t, routeSpec(plainA, partsA), ApplyOptions{})
	fixture.createClaim(t, fixture.readRoute(t, "r"), "p0", 1)
	_, err := fixture.Reset(t.Context(), "r", "p0")
	var refusal *Refusal
	if !errors.As(err, &refusal) {
		t.Fatalf("got %v", err)
	}
}

func TestResetOfOnePartitionLeavesTheOthers(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t)
	fixture.applyFile(t, routeSpec(plainA, plainB), ApplyOptions{})
	stored := fixture.readRoute(t, "r")
	fixture.createClaim(t, stored, "p0", 1)
	fixture.createClaim(t, stored, "p1", 1)
	if _, err := fixture.Reset(t.Context(), "r", "p0"); err != nil {
		t.Fatal(err)
	}

	if rec := fixture.readRecord(t, stored.UID, "p0"); !rec.Position.IsZero() || rec.Epoch < 2 || rec.Series != stored.Series {
		t.Errorf("p0 %+v", rec)
	}

	if rec := fixture.readRecord(t, stored.UID, "p1"); rec.Position.IsZero() || rec.Epoch != 1 {
		t.Errorf("p1 %+v", rec)
	}

	if now := fixture.readRoute(t, "r"); now.Series != stored.Series || now.Generation != stored.Generation || !now.IsRewound("p0") || now.IsRewound("p1") {
		t.Errorf("route %+v", now)
	}

	if _, err := fixture.Reset(t.Context(), "r", "p9"); !errors.Is(err, ErrNotFound) {
		t.Errorf("unknown partition: %v", err)
	}
}

// TestOlderSpecsStayWhileARecordNamesThem: a promised part needs the spec of its
// generation, and a run that still holds the record may promise another part.
func TestOlderSpecsStayWhileARecordNamesThem(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t)
	fixture.applyFile(t, routeSpec(plainA, partsA), ApplyOptions{})
	stored := fixture.readRoute(t, "r")
	first := stored.Spec
	held := fixture.createClaim(t, stored, "p0", 1)
	fixture.applyFile(t, routeSpec(plainA, partsA, "batch_size: 2"), ApplyOptions{})
	fixture.applyFile(t, routeSpec(plainA, partsA, "batch_size: 3"), ApplyOptions{})
	stored = fixture.readRoute(t, "r")
	if len(stored.Older) != 2 || stored.Older[1] != first {
		t.Fatalf("older %v", stored.Older)
	}

	// The record is claimed by generation 3, with a part that generation 1 promised.
	next := held
	next.Generation = 3
	next.Intents = []checkpoint.Intent{{Name: "part", Generation: 1}}
	held, err := checkpoint.Commit(t.Context(), fixture.store, fixture.recordKey(stored.UID, "p0"), held, next)
	if err != nil {
		t.Fatal(err)
	}

	fixture.applyFile(t, routeSpec(plainA, partsA, "batch_size: 4"), ApplyOptions{})
	if stored = fixture.readRoute(t, "r"); stored.Older[1] != first || stored.Older[2] != "" || stored.Older[3] == "" {
		t.Errorf("with an intent of 1: %v", stored.Older)
	}

	next = held
	next.Intents, next.Generation = nil, 4
	if _, err := checkpoint.Commit(t.Context(), fixture.store, fixture.recordKey(stored.UID, "p0"), held, next); err != nil {
		t.Fatal(err)
	}

	fixture.applyFile(t, routeSpec(plainA, partsA, "batch_size: 5"), ApplyOptions{})
	if stored = fixture.readRoute(t, "r"); len(stored.Older) != 1 || stored.Older[4] == "" {
		t.Errorf("after the intent: %v", stored.Older)
	}
}
