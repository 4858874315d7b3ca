package catalog

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

type dividedEndpoint struct {
	Count  int    `yaml:"count"`
	Prefix string `yaml:"prefix"`
}

func (e *dividedEndpoint) DividedPrefix() string { return e.Prefix }

func (e *dividedEndpoint) Division(*route.Spec, func() []connectors.Partition) string {
	return fmt.Sprint(e.Count, " shares")
}

func newDividedFixture(t *testing.T) *fixture {
	t.Helper()
	f := newFixture(t)
	plain, _ := f.cfg.Registry.Endpoint("plain")
	divided := plain
	divided.Name, divided.NewConfig = "divided", func() any { return new(dividedEndpoint) }
	f.cfg.Registry = connectors.NewRegistry([]connectors.Type{{EndpointType: plain}, {EndpointType: divided}}, nil)

	return f
}

func dividedSpec(count int, more ...string) string {
	return routeSpec(fmt.Sprintf("divided: {count: %d}", count), plainB, more...)
}

func TestNoWayOfChangingARouteKeepsAPositionInAnotherDivision(t *testing.T) {
	t.Parallel()
	f := newDividedFixture(t)
	f.applyFile(t, dividedSpec(1), ApplyOptions{})
	if res := f.applyFile(t, dividedSpec(3), ApplyOptions{Position: PositionEarliest}); res.Outcome != Changed {
		t.Fatalf("earliest: %+v", res)
	}

	ctx, file := t.Context(), []byte(dividedSpec(1))
	for name, change := range map[string]func() ([]Result, error){
		"apply": func() ([]Result, error) { return f.Apply(ctx, file, ApplyOptions{}) },
		"keep":  func() ([]Result, error) { return f.Apply(ctx, file, ApplyOptions{Position: PositionKeep}) },
		"dry run": func() ([]Result, error) {
			return f.Apply(ctx, file, ApplyOptions{Position: PositionKeep, DryRun: true})
		},
		"atomic": func() ([]Result, error) {
			return f.Apply(ctx, file, ApplyOptions{Position: PositionKeep, Atomic: true})
		},
		"rollback": func() ([]Result, error) { return f.Rollback(ctx, "r", RollbackOptions{Position: PositionKeep}) },
		"a node's file": func() ([]Result, error) {
			results, _, err := f.ApplyOnce(ctx, []byte(dividedSpec(2)), ApplyOptions{}, nil)
			return results, err
		},
	} {
		results, err := change()
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}

		refusal, ok := errors.AsType[*Refusal](results[0].Err)
		if !ok || !strings.Contains(refusal.Reason, "had 3 shares") || !strings.Contains(refusal.Hint, "gets twice") || strings.Contains(refusal.Hint, "keep") {
			t.Errorf("%s: %+v", name, results[0])
		}
	}
}

func TestADivisionMayChangeIfNoPositionIsLost(t *testing.T) {
	t.Parallel()
	const stopped, readsAll = "enabled: false", `schedule: {cron: "0 3 * * *", read: all}`
	for name, c := range map[string]struct {
		before, after string
		hadOwner      bool
		want          Outcome
	}{
		"it has never run":      {dividedSpec(1, stopped), dividedSpec(3), false, Changed},
		"it has run":            {dividedSpec(1, stopped), dividedSpec(3), true, Refused},
		"each run reads all":    {dividedSpec(1, readsAll), dividedSpec(3, readsAll), true, Changed},
		"other objects":         {routeSpec("divided: {count: 1, prefix: a/}", plainB), routeSpec("divided: {count: 3, prefix: b/}", plainB), true, Changed},
		"some of the objects":   {routeSpec("divided: {count: 1, prefix: a/}", plainB), routeSpec("divided: {count: 3, prefix: a/b/}", plainB), true, Refused},
		"another kind of input": {routeSpec(plainA, plainB), dividedSpec(3), true, Changed},
	} {
		f := newDividedFixture(t)
		f.applyFile(t, c.before, ApplyOptions{})
		if c.hadOwner {
			if err := f.epochs.RaiseEpoch(t.Context(), f.readRoute(t, "r").UID, "0", 1); err != nil {
				t.Fatal(err)
			}
		}

		if res := f.applyFile(t, c.after, ApplyOptions{Position: PositionKeep}); res.Outcome != c.want {
			t.Errorf("%s: %+v", name, res)
		}
	}
}
