package catalog

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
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
	return []connectors.Leftover{
		{Kind: "group", Name: "g", Remove: func(context.Context, connectors.EndedRoute) error { return nil }},
		{Kind: "slot", Name: "s", Remove: func(context.Context, connectors.EndedRoute) error { return s.remove() }},
	}
}

type idleSink struct{ connectors.Sink }

func (idleSink) Close() error { return nil }

func slottedType(remove func() error, unreadable *error) connectors.Type {
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name: "slotted", NewConfig: func() any { return new(endpoint) },
			Source: func(any) route.SourceCapabilities { return route.SourceCapabilities{Locality: route.Shared} },
			Sink: func(any) route.SinkCapabilities {
				return route.SinkCapabilities{Locality: route.Shared, Why: "it repeats"}
			},
		},
		NewSource: func(any, connectors.Site) (connectors.Source, error) {
			return slotSource{remove: remove}, *unreadable
		},
		NewSink: func(any, connectors.Site) (connectors.Sink, error) { return idleSink{}, nil },
	}
}

func TestPurgeWaitsForTheRunsAndKeepsTheRouteAfterAFailure(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	calls, failure := 0, errors.New("the server is down")
	var unreadable error
	f.cfg.Registry = f.cfg.Registry.With([]connectors.Type{slottedType(func() error { calls++; return failure }, &unreadable)}, nil)
	f.applyFile(t, routeSpec("slotted: {}", "slotted: {where: out}"), ApplyOptions{})
	if list, err := f.Leftovers(t.Context(), "r"); len(list) > 0 || err != nil {
		t.Errorf("a route that never ran leaves %v, %v", list, err)
	}

	putKey(t, f.c, f.keys.Epoch(f.readRoute(t, "r").UID, "p"), "1")
	unreadable = errors.New("read secret: no such file")
	if _, err := f.Purge(t.Context(), "r", false); err == nil || !strings.Contains(err.Error(), "no such file") || f.readRoute(t, "r").Paused {
		t.Fatalf("on a node without the secret: %v", err)
	}

	unreadable = nil
	putKey(t, f.c, f.keys.Owner("r", "p"), "{}")
	ctx, giveUp := context.WithCancel(t.Context())
	config := f.cfg
	config.Coordinator = afterListing{f.c, f.keys.Owners("r"), giveUp}
	if _, err := New(config).Purge(ctx, "r", false); err == nil || calls > 0 {
		t.Fatalf("with an owner: %d removals, %v", calls, err)
	}

	_, err := f.c.Txn(t.Context(), nil, []lease.Op{lease.Delete(f.keys.Owner("r", "p"))})
	noError(t, err)
	if _, err := f.Purge(t.Context(), "r", false); err == nil || !strings.Contains(err.Error(), "group g is already removed") || calls != 1 || !f.readRoute(t, "r").Paused {
		t.Fatalf("with a failing server: %d removals, %v", calls, err)
	}

	failure = nil
	list, err := f.Purge(t.Context(), "r", false)
	noError(t, err)
	if _, err := f.Get(t.Context(), "r"); !list[1].Removed || !errors.Is(err, ErrNotFound) {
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

// A run that continues without the coordinator has no owner key.
func TestPurgeFencesTheRunsBeforeItRemovesAnything(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	var commit func() error
	f.cfg.OpenStore = func(context.Context, *route.Spec) (checkpoint.Store, func() error, error) {
		return renamedStore{f.store}, func() error { return nil }, nil
	}
	f.cfg.Registry = f.cfg.Registry.With([]connectors.Type{slottedType(func() error { return commit() }, new(error))}, nil)
	f.applyFile(t, routeSpec("slotted: {}", "slotted: {where: out}"), ApplyOptions{})
	stored := f.readRoute(t, "r")
	held := f.createClaim(t, stored, "p", 1)
	putKey(t, f.c, f.keys.Claimed(stored.UID, "p", "out"), string(lease.Encode(lease.Claimed{Store: "elsewhere", Epoch: 1, Version: held.Version})))
	f.createClaim(t, stored, "moved", 1) // its mark names the coordinator, so the output has an old copy
	commit = func() error {
		_, err := checkpoint.Commit(t.Context(), f.store, f.recordKey(stored.UID, "p"), held, held)
		return err
	}

	putKey(t, f.c, f.keys.Epoch(stored.UID, "p"), "1")
	if _, err := f.Purge(t.Context(), "r", false); err == nil || !strings.Contains(err.Error(), "fenced") {
		t.Errorf("a commit during the removal: %v", err)
	}

	if record := f.readRecord(t, stored.UID, "p"); record.Position.Compare(held.Position) != 0 || record.Epoch != 2 {
		t.Errorf("a purge that has failed leaves %+v", record)
	}

	if record := f.readRecord(t, stored.UID, "moved"); record.Epoch != 1 {
		t.Errorf("an old copy now looks like the current record: %+v", record)
	}
}
