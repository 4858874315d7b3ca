// Package oldanswers checks a checkpoint store whose server lacks the last commits, such as a replica or a deposed primary.
package oldanswers

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/resume/staleread"
)

const (
	prefix = "c/route/"
	// The old server has an earlier version of oldKey, and lacks newKey.
	oldKey, newKey = prefix + "1/old/out", prefix + "1/new/out"

	// patience ends a call that waits for a confirmation. A shorter one could only hide an old answer.
	patience = 2 * time.Second
)

// Begin writes the record that the old server will have.
func Begin(t *testing.T, store checkpoint.Store) {
	t.Helper()
	mustClaim(t, store, oldKey, 1)
}

// Advance writes what the old server misses. It returns the records by their keys.
func Advance(t *testing.T, store checkpoint.Store) map[string]checkpoint.Record {
	t.Helper()
	return map[string]checkpoint.Record{oldKey: mustClaim(t, store, oldKey, 2), newKey: mustClaim(t, store, newKey, 2)}
}

// WantRetries checks that each call to the old server fails, and that none calls a record lost or outdated.
func WantRetries(t *testing.T, old checkpoint.Store, current map[string]checkpoint.Record) {
	t.Helper()
	if entries, err := old.List(staleread.Allow(t.Context()), prefix); err != nil || len(entries) != 1 || entries[0].Record.Epoch != 1 {
		t.Fatalf("a list that may be old has %+v, %v; want the first record", entries, err)
	}

	calls := map[string]func(context.Context) error{
		"list": func(ctx context.Context) error { return errorOf(old.List(ctx, prefix)) },
	}
	for key, held := range current {
		next := held
		next.Version++
		calls["load "+key] = func(ctx context.Context) error { return errorOf(old.Load(ctx, key)) }
		calls["swap "+key] = func(ctx context.Context) error { return old.Swap(ctx, key, held.Version, next) }
		calls["commit "+key] = func(ctx context.Context) error { return errorOf(checkpoint.Commit(ctx, old, key, held, held)) }
		calls["claim "+key] = func(ctx context.Context) error { return errorOf(claimAfter(ctx, old, key, held)) }
	}

	var running sync.WaitGroup
	for name, call := range calls {
		running.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()

			err := call(ctx)
			if err == nil || errors.Is(err, checkpoint.ErrNotFound) || errors.Is(err, checkpoint.ErrRegressed) || errors.As(err, new(*checkpoint.LockedError)) {
				t.Errorf("%s trusts an old answer, and returns %v", name, err)
			}
		})
	}

	running.Wait()
}

// WantReadOnly checks that a replica says why it has no current list. A dry run then asks for an old one.
func WantReadOnly(t *testing.T, replica checkpoint.Store, diagnose func(error) cause.Cause) {
	t.Helper()
	if _, err := replica.List(t.Context(), prefix); diagnose(err).Kind != cause.ReadOnly {
		t.Errorf("list: got %v, want the refusal of a read-only server", err)
	}

	if entries, err := replica.List(staleread.Allow(t.Context()), prefix); err != nil || len(entries) == 0 {
		t.Errorf("a list that may be old has %+v, %v", entries, err)
	}
}

// WantRegressed checks that the old server stops a route, now that it is the primary.
func WantRegressed(t *testing.T, old checkpoint.Store, current map[string]checkpoint.Record) {
	t.Helper()
	for key, held := range current {
		if _, err := checkpoint.Commit(t.Context(), old, key, held, held); !errors.Is(err, checkpoint.ErrRegressed) {
			t.Errorf("commit %s: got %v, want a record that went back", key, err)
		}

		if _, err := claimAfter(t.Context(), old, key, held); !errors.Is(err, checkpoint.ErrRegressed) {
			t.Errorf("claim %s: got %v, want a record that went back", key, err)
		}
	}
}

// WantIntact checks that a store has the current records, and lets the next owner claim them.
func WantIntact(t *testing.T, store checkpoint.Store, current map[string]checkpoint.Record) {
	t.Helper()
	if entries, err := store.List(t.Context(), prefix); err != nil || len(entries) != len(current) {
		t.Errorf("the list has %+v, %v", entries, err)
	}

	for key, held := range current {
		if claimed, err := claimAfter(t.Context(), store, key, held); err != nil || claimed.Record.Version != held.Version+1 {
			t.Errorf("claim %s after version %d: %+v, %v", key, held.Version, claimed, err)
		}
	}
}

func errorOf[T any](_ T, err error) error { return err }

func newRequest(key string, epoch uint64) checkpoint.ClaimRequest {
	return checkpoint.ClaimRequest{Key: key, ClusterUID: "c", RouteUID: "r", Series: "s", Generation: 1, Epoch: epoch, Run: fmt.Sprint("run", epoch)}
}

func mustClaim(t *testing.T, store checkpoint.Store, key string, epoch uint64) checkpoint.Record {
	t.Helper()
	claimed, err := checkpoint.Claim(t.Context(), store, newRequest(key, epoch))
	if err != nil {
		t.Fatal(err)
	}

	return claimed.Record
}

func claimAfter(ctx context.Context, store checkpoint.Store, key string, held checkpoint.Record) (checkpoint.Claimed, error) {
	request := newRequest(key, held.Epoch+1)
	request.Floor = &checkpoint.Floor{Store: store.Identity(), Epoch: held.Epoch, Version: held.Version}
	return checkpoint.Claim(ctx, store, request)
}
