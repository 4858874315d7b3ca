package catalog

import (
	"context"
	"errors"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

// slotSource leaves a slot.
type slotSource struct {
	connectors.Source
	remove func() error
}

func (slotSource) Close() error { return nil }

func (s slotSource) Leftovers() []connectors.Leftover {
	return []connectors.Leftover{{Kind: "slot", Name: "s", Remove: func(context.Context, connectors.EndedRoute) error { return s.remove() }}}
}

func TestPurgeWaitsForTheRunsAndKeepsTheRouteAfterAFailure(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	calls, failure := 0, errors.New("the server is down")
	f.cfg.Registry = f.cfg.Registry.With([]connectors.Type{{
		EndpointType: route.EndpointType{
			Name: "slotted", NewConfig: func() any { return new(endpoint) },
			Source: func(any) route.SourceCapabilities { return route.SourceCapabilities{Locality: route.Shared} },
		},
		NewSource: func(any, connectors.Site) (connectors.Source, error) {
			return slotSource{remove: func() error { calls++; return failure }}, nil
		},
	}}, nil)
	f.applyFile(t, routeSpec("slotted: {}", plainB), ApplyOptions{})
	if list, err := f.Leftovers(t.Context(), "r"); len(list) > 0 || err != nil {
		t.Errorf("a route that never ran leaves %v, %v", list, err)
	}

	putKey(t, f.c, f.keys.Epoch(f.readRoute(t, "r").UID, "p"), "1")
	putKey(t, f.c, f.keys.Owner("r", "p"), "{}")
	ctx, giveUp := context.WithCancel(t.Context())
	config := f.cfg
	config.Coordinator = afterListing{f.c, f.keys.Owners("r"), giveUp}
	if _, err := New(config).Purge(ctx, "r", false); err == nil || calls > 0 {
		t.Fatalf("with an owner: %d removals, %v", calls, err)
	}

	_, err := f.c.Txn(t.Context(), nil, []lease.Op{lease.Delete(f.keys.Owner("r", "p"))})
	noError(t, err)
	if _, err := f.Purge(t.Context(), "r", false); err == nil || calls != 1 || !f.readRoute(t, "r").Paused {
		t.Fatalf("with a failing server: %d removals, %v", calls, err)
	}

	failure = nil
	list, err := f.Purge(t.Context(), "r", false)
	noError(t, err)
	if _, err := f.Get(t.Context(), "r"); !list[0].Removed || !errors.Is(err, ErrNotFound) {
		t.Errorf("%+v, %v", list, err)
	}
}

// afterListing calls a function after a prefix was listed.
type afterListing struct {
	lease.Coordinator
	prefix string
	call   func()
}

func (c afterListing) List(ctx context.Context, prefix string) ([]lease.KV, int64, error) {
	if prefix == c.prefix {
		defer c.call()
	}

	return c.Coordinator.List(ctx, prefix)
}
