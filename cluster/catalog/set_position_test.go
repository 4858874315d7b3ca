package catalog

import (
	"errors"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// TestASetIntoPromisedPartsIsRefused: a fenced run may still create its promised part.
// Another part that starts inside it would contain the same records.
func TestASetIntoPromisedPartsIsRefused(t *testing.T) {
	t.Parallel()
	at := func(position int64) message.Position { return message.Position{Sort: message.SortKey(position)} }
	rec := checkpoint.Record{Position: at(100), Intents: []checkpoint.Intent{{From: at(100), End: at(200)}}}
	parts := definition{Spec: &route.Spec{}, sink: route.SinkCapabilities{Repeat: route.RepeatByName}}
	for position, allowed := range map[int64]bool{0: false, 99: false, 100: false, 150: false, 200: true, 300: true} {
		var refusal *Refusal
		if err := checkPosition(Entry{}, parts, "p0", rec, at(position)); (err == nil) != allowed || err != nil && !errors.As(err, &refusal) {
			t.Errorf("parts, to %d: %v", position, err)
		}

		if err := checkPosition(Entry{}, definition{Spec: &route.Spec{}}, "p0", rec, at(position)); err != nil {
			t.Errorf("rows, to %d: %v", position, err)
		}
	}
}

// A fenced run may still create its promised part, after the next run has looked for parts to compare.
func TestAPartitionDoesNotGoBackOverAPromise(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t)
	fixture.applyFile(t, routeSpec(plainA, partsA), ApplyOptions{})
	entry, def, err := fixture.getDefinition(t.Context(), "r")
	if err != nil {
		t.Fatal(err)
	}

	def.sink.MatchesParts = true
	at := func(position int64) message.Position { return message.Position{Sort: message.SortKey(position)} }
	rec := fixture.createClaim(t, entry.Route, "p0", 1)
	// The reset has listed the records before the promise.
	listed, _, err := fixture.Checkpoints(t.Context(), "r")
	if err != nil {
		t.Fatal(err)
	}

	for _, intents := range [][]checkpoint.Intent{{{From: at(1000), End: at(1100)}}, nil} {
		next := rec
		next.Intents = intents
		if rec, err = checkpoint.Commit(t.Context(), fixture.store, fixture.recordKey(entry.Route.UID, "p0"), rec, next); err != nil {
			t.Fatal(err)
		}

		for position, isRefused := range map[int64]bool{0: intents != nil, 1000: intents != nil, 1100: false} {
			if err := checkPosition(entry, def, "p0", rec, at(position)); errors.As(err, new(*Refusal)) != isRefused {
				t.Errorf("set to %d with %d promises: %v", position, len(intents), err)
			}
		}

		_, err := fixture.resetPartition(t.Context(), fixture.store, entry, def, listed, "p0")
		if errors.As(err, new(*Refusal)) != (intents != nil) || fixture.readRecord(t, entry.Route.UID, "p0").Position.IsZero() != (intents == nil) {
			t.Fatalf("reset with %d promises: %v", len(intents), err)
		}
	}
}

func TestSetIsRefusedWhereNobodyCanNameAPosition(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t)
	fixture.applyFile(t, routeSpec(plainA, plainB), ApplyOptions{})
	stored := fixture.readRoute(t, "r")
	fixture.createClaim(t, stored, "p0", 1)
	if _, _, err := fixture.SetPosition(t.Context(), "r", "p0", "5", false); !errors.Is(err, ErrNotFound) {
		t.Errorf("a partition that nobody listed: %v", err)
	}

	putKey(t, fixture.c, fixture.keys.Partition("r", "p0"), string(lease.Encode(lease.Partition{ID: "p0", Node: "n7"})))
	var refusal *Refusal
	if _, _, err := fixture.SetPosition(t.Context(), "r", "p0", "5", false); !errors.As(err, &refusal) || refusal.Hint != "use --server to ask that node" {
		t.Errorf("data on another node: %v", err)
	}

	if rec := fixture.readRecord(t, stored.UID, "p0"); rec.Epoch != 1 || rec.Position.Sort != message.SortKey(1000) {
		t.Errorf("changed all the same: %+v", rec)
	}
}
