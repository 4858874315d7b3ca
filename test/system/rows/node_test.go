//go:build servers

package rows_test

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/cluster"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/memory"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// settings is a part of a route file.
type settings = map[string]any

const (
	nodeName = "rows"
	// runTimeout ends a run whose routes retry forever.
	runTimeout = time.Minute
)

// localCluster runs routes in this process, as mqbctl run does. Its coordinator is in memory.
type localCluster struct {
	catalog     *catalog.Catalog
	coordinator lease.Coordinator
	env         connectors.Env
	routes      int
	// log gets the warnings of all runs as JSON lines, unless it is nil.
	log io.Writer
}

func newLocalCluster(t *testing.T, routes settings) *localCluster {
	t.Helper()
	coordinator, keys := memory.New(), lease.NewKeys(nodeName)
	t.Cleanup(func() { _ = coordinator.Close() })

	env := connectors.Env{Node: nodeName, DataDir: t.TempDir(), Budget: message.NewBudget(message.DefaultBudget)}
	routeCatalog := catalog.New(catalog.Config{
		Coordinator: coordinator, Keys: keys, Cluster: nodeName, Registry: builtin.Registry(), Env: env,
		OpenStore: func(ctx context.Context, spec *route.Spec) (checkpoint.Store, func() error, error) {
			return actors.OpenStore(ctx, builtin.Registry(), spec, env, coordinator, keys)
		},
	})

	cluster := &localCluster{coordinator: coordinator, catalog: routeCatalog, env: env, routes: len(routes)}
	cluster.apply(t, routes)

	return cluster
}

// apply creates or changes the routes.
func (c *localCluster) apply(t *testing.T, routes settings) {
	t.Helper()
	file, err := json.Marshal(settings{"routes": routes})
	must(t, err)

	results, err := c.catalog.Apply(t.Context(), file, catalog.ApplyOptions{})
	must(t, err)
	for _, result := range results {
		must(t, result.Err)
	}
}

// run starts a node, calls meanwhile, and stops the node when all routes have ended. It returns the errors of
// those that didn't reach the end of their input.
func (c *localCluster) run(t *testing.T, meanwhile func()) (failures map[string]string) {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	if c.log != nil {
		log = slog.New(slog.NewJSONHandler(c.log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	} else if os.Getenv("MQB_TEST_LOG") != "" {
		log = slog.New(slog.NewTextHandler(t.Output(), nil))
	}

	runners := make(chan *actors.Node, 1)
	node, err := cluster.NewNode(cluster.Config{
		Name: nodeName, Cluster: nodeName, Address: nodeName, Version: cluster.Version, LeaseTTL: runTimeout,
		Coordinator: c.coordinator, Registry: builtin.Registry(), DataDir: c.env.DataDir, Budget: c.env.Budget, Log: log, Scope: new(connectors.Scope),
		NewRunner: func(config actors.Config) (cluster.Runner, error) {
			runner, err := actors.New(config)
			if err == nil {
				runners <- runner
			}

			return runner, err
		},
	})
	must(t, err)

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	ended := make(chan error, 1)
	go func() { ended <- node.Run(ctx) }()

	select {
	case runner := <-runners:
		meanwhile()
		failures = c.awaitRoutes(t, runner)
	case err := <-ended:
		t.Fatalf("the node ended: %v", err)
	}

	must(t, node.Stop(ctx))
	<-ended
	return failures
}

func (c *localCluster) awaitRoutes(t *testing.T, runner *actors.Node) map[string]string {
	deadline := time.After(runTimeout)
	for {
		changed, ended, failures := runner.Changed(), 0, map[string]string{}
		runs := runner.Runs()
		for _, run := range runs {
			status := run.Status
			if status.State == lease.StateDone || status.State == lease.StateQuarantined {
				ended++
			}

			if status.State != lease.StateDone {
				failures[status.Route] = string(status.State) + ": " + status.Error
			}
		}

		if ended == c.routes {
			return failures
		}

		select {
		case <-changed:
		case <-deadline:
			if len(runs) < c.routes {
				t.Fatalf("only %d of %d routes have started: %+v", len(runs), c.routes, runner.Idle())
			}

			return failures
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
