package catalog

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/lease"
)

// slowCoordinator takes a while for each write, as one with slow disks does.
type slowCoordinator struct {
	lease.Coordinator
	delay time.Duration
}

func (c slowCoordinator) Txn(ctx context.Context, compares []lease.Compare, ops []lease.Op) (lease.Result, error) {
	select {
	case <-time.After(c.delay):
		return c.Coordinator.Txn(ctx, compares, ops)
	case <-ctx.Done():
		return lease.Result{}, fmt.Errorf("%w: %w", lease.ErrUnavailable, ctx.Err())
	}
}

// applyMany applies 500 routes within the 30 s that a request has.
func applyMany(t *testing.T, delay time.Duration) []Result {
	t.Helper()
	fixture := newFixture(t)
	fixture.cfg.Coordinator = slowCoordinator{fixture.c, delay}
	var file strings.Builder
	file.WriteString("routes:\n")
	for i := range 500 {
		fmt.Fprintf(&file, "  r%03d:\n    input: {plain: {where: a}}\n    output: {plain: {where: b}}\n", i)
	}

	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	results, err := fixture.Apply(ctx, []byte(file.String()), ApplyOptions{})
	if err != nil {
		t.Fatal(err)
	}

	return results
}

func TestApplyOf500RoutesEndsInTimeOnSlowDisks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		results := applyMany(t, 600*time.Millisecond)
		if len(results) != 500 {
			t.Fatalf("got %d results", len(results))
		}

		for i, result := range results {
			if result.Outcome != Created || result.Route != fmt.Sprintf("r%03d", i) {
				t.Fatalf("result %d: %+v", i, result)
			}
		}
	})
}

func TestApplyThatRunsOutOfTimeBlamesTheTimeAndKeepsWhatWasApplied(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		outcomes := map[Outcome]int{}
		for _, result := range applyMany(t, 7*time.Second) {
			outcomes[result.Outcome]++
			if result.Err != nil && (!errors.Is(result.Err, ErrOutOfTime) || errors.Is(result.Err, lease.ErrUnavailable)) {
				t.Fatalf("route %s: %v", result.Route, result.Err)
			}
		}

		if outcomes[Created] != 4*maxConcurrentApplies || outcomes[Refused] != 500-4*maxConcurrentApplies {
			t.Errorf("outcomes %v", outcomes)
		}
	})
}
