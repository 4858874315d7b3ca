package resume

import (
	"errors"
	"strconv"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/checkpoint/memory"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/message"
)

func request(epoch uint64) checkpoint.ClaimRequest {
	return checkpoint.ClaimRequest{Key: "k", ClusterUID: "c", RouteUID: "r", Series: "s", Generation: 1, Epoch: epoch, Run: strconv.FormatUint(epoch, 10)}
}

// run claims the record and commits a position. It returns the mark of its claim.
func run(t *testing.T, store checkpoint.Store, epoch uint64, position string) lease.Claimed {
	t.Helper()
	claimed, err := checkpoint.Claim(t.Context(), store, request(epoch))
	if err != nil {
		t.Fatal(err)
	}

	next := claimed.Record
	next.Position = message.Position{Sort: position}
	if _, err := checkpoint.Commit(t.Context(), store, "k", claimed.Record, next); err != nil {
		t.Fatal(err)
	}

	return lease.Claimed{Store: store.Identity(), Epoch: epoch, Version: claimed.Record.Version}
}

func wantMove(t *testing.T, from, to checkpoint.Store, mark lease.Claimed, epoch uint64, position string) {
	t.Helper()
	moved, err := MoveRecord(t.Context(), from, to, mark, request(epoch))
	if err != nil {
		t.Fatal(err)
	}

	record, err := to.Load(t.Context(), "k")
	if err != nil || record.Position.Sort != position || moved.Epoch != record.Epoch || moved.Version != record.Version {
		t.Fatalf("want position %s and a mark for it, got %+v and %+v: %v", position, record, moved, err)
	}
}

func TestAMoveReplacesAnOldCopy(t *testing.T) {
	from, to := memory.New(), memory.New()
	run(t, to, 1, "10")
	wantMove(t, from, to, run(t, from, 2, "20"), 3, "20")
}

// Another mover was faster, or the coordinator was restored from before the move.
func TestAMoveByAnOldMarkKeepsWhatWasCommittedSince(t *testing.T) {
	from, to := memory.New(), memory.New()
	mark := run(t, from, 1, "10")
	wantMove(t, from, to, mark, 2, "10")
	run(t, to, 2, "20")
	wantMove(t, from, to, mark, 3, "20")
}

func TestAMoveThatWasUndoneBeforeItsMarkDoesNotCount(t *testing.T) {
	from, to := memory.New(), memory.New()
	wantMove(t, from, to, run(t, from, 1, "10"), 2, "10")
	wantMove(t, from, to, run(t, from, 3, "30"), 4, "30")
}

func TestALostRecordIsNotMoved(t *testing.T) {
	mark, to := run(t, memory.New(), 1, "10"), memory.New()
	if _, err := MoveRecord(t.Context(), memory.New(), to, mark, request(2)); !errors.Is(err, checkpoint.ErrRegressed) {
		t.Errorf("move: %v", err)
	}

	if _, err := to.Load(t.Context(), "k"); !errors.Is(err, checkpoint.ErrNotFound) {
		t.Errorf("the other store got a record: %v", err)
	}
}

// A second mover has claimed the old copy after the first one was done, so that copy has the highest epoch.
func TestAMoveBackReplacesAnOldCopyThatWasClaimedLater(t *testing.T) {
	single, shared := memory.New(), memory.New()
	first := run(t, single, 1, "10")
	wantMove(t, single, shared, first, 2, "10")

	// Only the legs have advanced.
	held, _ := shared.Load(t.Context(), "k")
	next := held
	next.Legs = []checkpoint.Leg{{}}
	if _, err := checkpoint.Commit(t.Context(), shared, "k", held, next); err != nil {
		t.Fatal(err)
	}

	wantMove(t, single, shared, first, 3, "10")
	wantMove(t, shared, single, lease.Claimed{Store: shared.Identity(), Epoch: 2}, 4, "10")
	if moved, _ := single.Load(t.Context(), "k"); moved.Legs == nil {
		t.Errorf("the old copy has stayed: %+v", moved)
	}
}

// 0.3.0 claims an empty record in the other store, and then fills it.
func TestAMoveReplacesTheEmptyRecordOfAnInterruptedOne(t *testing.T) {
	from, to := memory.New(), memory.New()
	mark := run(t, from, 1, "10")
	if _, err := checkpoint.Claim(t.Context(), to, request(2)); err != nil {
		t.Fatal(err)
	}

	wantMove(t, from, to, mark, 3, "10")
}
