package catalog

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/lease"
)

func TestPruneRemovesOnlyTheKeysOfDeletedRoutesThatHaveStopped(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	create := func() (uid string) {
		f.applyFile(t, routeSpec(plainA, plainB), ApplyOptions{})
		stored := f.readRoute(t, "r")
		for _, partition := range []string{"p", "2026/q.csv"} {
			putKey(t, f.c, f.keys.Epoch(stored.UID, partition), "1")
			putKey(t, f.c, f.keys.Claimed(stored.UID, partition, "out"), "{}")
			putKey(t, f.c, f.keys.Checkpoints()+f.recordKey(stored.UID, partition), "{}")
		}

		return stored.UID
	}
	countKeys := func(uid string) int {
		all, _, err := f.c.List(t.Context(), f.keys.Prefix())
		noError(t, err)
		return len(slices.DeleteFunc(all, func(kv lease.KV) bool { return !strings.Contains(kv.Key, "/"+uid+"/") }))
	}
	checkRefused := func(when, uid string) {
		t.Helper()
		if _, err := f.PruneCheckpoints(t.Context()); !errors.As(err, new(*Refusal)) || countKeys(uid) != 6 {
			t.Fatalf("%s: %d keys are left, %v", when, countKeys(uid), err)
		}
	}

	deleted := create()
	putKey(t, f.c, f.keys.Owner("r", "p"), "{}")
	noError(t, f.Delete(t.Context(), "r"))
	checkRefused("with an owner", deleted)

	current := create()
	checkRefused("with an owner, and a new route of that name", deleted)

	putKey(t, f.c, f.keys.Owner("r", "p"), `{"epoch":1}`) // a run of the new route
	prefixes, err := f.PruneCheckpoints(t.Context())
	noError(t, err)
	if len(prefixes) != 1 || !strings.HasPrefix(f.recordKey(deleted, "p"), prefixes[0]) || countKeys(deleted) != 0 || countKeys(current) != 6 {
		t.Errorf("pruned %v; the deleted route has %d keys, and the new one %d", prefixes, countKeys(deleted), countKeys(current))
	}
}
