package catalog

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/lease"
)

func (f *fixture) applyAll(t *testing.T, text string, opts ApplyOptions, want ...Outcome) {
	t.Helper()
	results, err := f.Apply(t.Context(), []byte(text), opts)
	wantOutcomes(t, results, err, want...)
}

// withOtherInput changes the input of r0, which needs a position.
func withOtherInput(text string) string { return strings.Replace(text, plainA, plainB, 1) }

func TestPruneDeletesOnlyAfterAFullSuccess(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.applyAll(t, sized(1, 1), ApplyOptions{}, Created, Created)
	f.applyAll(t, sized(2), ApplyOptions{Prune: true, DryRun: true}, Changed, Deleted)
	f.applyAll(t, withOtherInput(sized(2)), ApplyOptions{Prune: true}, Refused, Skipped)
	f.wantSizes(t, 1, 1)

	f.applyAll(t, sized(2), ApplyOptions{Prune: true}, Changed, Deleted)
	f.wantSizes(t, 2, 0)
}

func TestAtomicApplyWritesNothingAfterARefusal(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.applyAll(t, sized(1, 1), ApplyOptions{}, Created, Created)
	before, _, _ := f.c.List(t.Context(), f.keys.Prefix())

	f.applyAll(t, withOtherInput(sized(2, 2, 2)), ApplyOptions{Atomic: true}, Refused, Skipped, Skipped)
	f.applyAll(t, sized(2), ApplyOptions{Atomic: true, Prune: true, DryRun: true}, Changed, Deleted)
	for text, opts := range map[string]ApplyOptions{
		sized(2, 2): {Atomic: true, Position: PositionEarliest},
		sized(slices.Repeat([]int{2}, maxAtomicOps+1)...): {Atomic: true},
	} {
		if _, err := f.Apply(t.Context(), []byte(text), opts); !errors.As(err, new(*Refusal)) {
			t.Errorf("%+v: %v", opts, err)
		}
	}

	_, err := f.Apply(t.Context(), []byte(sized(slices.Repeat([]int{2}, maxAtomicOps+1)...)), ApplyOptions{Atomic: true, Prune: true})
	if err == nil || strings.Contains(err.Error(), "split") {
		t.Errorf("the advice for a large prune would delete routes: %v", err)
	}

	if after, _, _ := f.c.List(t.Context(), f.keys.Prefix()); !reflect.DeepEqual(before, after) {
		t.Error("the coordinator has changed")
	}
}

func TestAtomicApplyIsOneTransactionThatChecksAgainAfterAConflict(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.applyAll(t, sized(1, 1, 1), ApplyOptions{}, Created, Created, Created)

	var writes []int
	racing := f.intercepted(func(ops []lease.Op) error {
		ops = slices.DeleteFunc(slices.Clone(ops), func(op lease.Op) bool { return !strings.HasPrefix(op.Key, f.keys.Routes()) })
		if len(ops) == 0 {
			return nil
		}

		f.wantSizes(t, 1, 1, 1)
		if writes = append(writes, len(ops)); len(writes) == 1 {
			return f.Pause(t.Context(), "r1")
		}

		return nil
	})

	results, err := racing.Apply(t.Context(), []byte(sized(2, 2)), ApplyOptions{Atomic: true, Prune: true})
	wantOutcomes(t, results, err, Changed, Changed, Deleted)
	f.wantSizes(t, 2, 2, 0)
	if !slices.Equal(writes, []int{3, 3}) || !f.readRoute(t, "r1").Paused {
		t.Errorf("writes of routes %v, route %+v", writes, f.readRoute(t, "r1"))
	}
}
