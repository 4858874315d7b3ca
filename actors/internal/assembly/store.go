package assembly

import (
	"context"
	"errors"
	"fmt"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/checkpoint/coordinator"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db/pool"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

// OpenStore opens the store of a route's record: its transactional output, else
// checkpoint_store, else the coordinator. The returned function closes everything that was
// opened.
func OpenStore(ctx context.Context, registry *connectors.Registry, spec *route.Spec, env connectors.Env,
	c lease.Coordinator, keys lease.Keys) (checkpoint.Store, func() error, error) {
	spec, err := connectors.WithSecrets(spec)
	if err != nil {
		return nil, nil, err
	}

	closeSink := func() error { return nil }
	if outputs := spec.Outputs(); outputs[0].Through == nil {
		sink, err := registry.Sink(spec, outputs[0], env)
		if err != nil {
			return nil, nil, err
		}

		if tx, ok := sink.(connectors.TxSink); ok {
			store, err := tx.Store(ctx)
			return store, sink.Close, err
		}

		closeSink = sink.Close
	}

	store, err := openStore(ctx, registry, spec, env, c, keys)
	if err != nil {
		return nil, nil, errors.Join(err, closeSink())
	}

	return store, func() error { return errors.Join(store.Close(), closeSink()) }, nil
}

// openStore opens checkpoint_store, or the store in the coordinator.
func openStore(ctx context.Context, registry *connectors.Registry, spec *route.Spec, env connectors.Env, c lease.Coordinator, keys lease.Keys) (checkpoint.Store, error) {
	if spec.CheckpointStore == "" || spec.CheckpointStore == "coordinator" {
		return coordinator.New(c, keys), nil
	}

	// A symbolic link may have changed since the route was decoded.
	if err := spec.Access.CheckURL(spec.CheckpointStore); err != nil {
		return nil, connectors.Permanent(fmt.Errorf("checkpoint_store of route %s: %w", spec.Name, err), "")
	}

	ctx = pool.NewContext(ctx, pool.Options{Servers: pool.OfNode(env.Scope), Route: spec.Name})
	return registry.OpenStore(access.NewContext(ctx, spec.Access), spec.CheckpointStore)
}
