package lease_test

import (
	"slices"
	"testing"

	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/memory"
)

func TestRefusalsAreBoundedAndLeaveTheHistoryAlone(t *testing.T) {
	inBubble(t, func(t *testing.T, s *memory.Store, stale, current *owner) {
		ctx := t.Context()
		refuse := func(epoch, stored uint64) (value []byte) {
			t.Helper()
			if err := stale.SaveRefusal(ctx, "u", "p/0", lease.Refusal{Epoch: epoch, Stored: stored}); err != nil {
				t.Fatal(err)
			}

			kv, _, err := stale.client.Get(ctx, keys.Refusals("u", "p/0"))
			if err != nil {
				t.Fatal(err)
			}

			if kv == nil {
				return nil
			}

			return kv.Value
		}

		owned, err := current.Acquire(ctx, assign(t, s, "b"))
		if err != nil {
			t.Fatal(err)
		}

		const last = lease.HistoryLength + 5
		for epoch := range uint64(last) {
			refuse(epoch+1, 100)
		}

		if err := current.Release(ctx, owned); err != nil {
			t.Fatal(err)
		}

		if got := says(history(t, current)); !slices.Equal(got, []string{`1 b "released"`}) {
			t.Errorf("the history of the owner is %v", got)
		}

		value := refuse(last, 200) // a repeat after a lost reply
		got, err := lease.Decode[lease.Refusals](value)
		if err != nil || len(got.Runs) != lease.HistoryLength || got.Runs[lease.HistoryLength-1] != (lease.Refusal{Epoch: last, Stored: 100}) {
			t.Errorf("got %+v, %v", got, err)
		}

		if _, err := lease.Decode[lease.History](value); err == nil {
			t.Error("older releases would show the refusals as a history")
		}

		if _, err := current.client.Txn(ctx, nil, []lease.Op{lease.DeletePrefix(keys.Histories("u"))}); err != nil {
			t.Fatal(err)
		}

		if value := refuse(last+1, 100); value != nil {
			t.Errorf("a deleted route has refusals: %s", value)
		}
	})
}
