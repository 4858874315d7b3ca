package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cenkalti/backoff/v5"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/cluster"
	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/listen"
	"github.com/mqbridge/mqb/internal/auth"
	"github.com/mqbridge/mqb/internal/heap"
	"github.com/mqbridge/mqb/internal/logging"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// lagInterval is how often the node measures lag. Nodes report their counters as often.
const lagInterval = 2 * time.Second

// runNode runs the node until soft ends. It then hands over its partitions, until the drain
// timeout or until hard ends.
func runNode(soft, hard context.Context, o options, logTo io.Writer) (err error) {
	log := newLogger(o, logTo)
	slog.SetDefault(log)
	heap.Limit(int64(o.Memory))

	access, err := o.openAccess(log)
	if err != nil {
		return err
	}

	listener, err := net.Listen("tcp", o.Listen)
	if err != nil {
		return fmt.Errorf("listen: %w (stop the process that uses the port, or choose another port with --listen)", err)
	}
	defer listener.Close()
	// Use the listener's address, since with port 0 the system chooses the port.
	advertise := o.advertisedAddress(listener.Addr().String())
	coord, err := openCoordinator(soft, o, access, listener, advertise, log)
	if err != nil {
		if soft.Err() != nil {
			return nil // stopped while it waited for etcd
		}

		return err
	}

	defer func() { err = errors.Join(err, coord.Close()) }()

	budget := message.NewBudget(int64(o.Memory))
	rules, err := o.accessRules()
	if err != nil {
		return err
	}

	registry := builtin.Registry().WithAccess(rules)
	keys := lease.NewKeys(o.Cluster)
	env := connectors.Env{Node: o.Name, DataDir: o.DataDir, Budget: budget}
	runner := &partitionRunner{}
	node, err := cluster.NewNode(cluster.Config{
		Name: o.Name, Cluster: o.Cluster, Address: advertise, Version: cluster.Version, Labels: o.Labels,
		Coordinator: coord, Registry: registry, DataDir: o.DataDir, Budget: budget, Log: log, LeaseTTL: o.LeaseTTL, Moves: o.Moves, MeasureLag: lagInterval,
		NewRunner: runner.create,
	})
	if err != nil {
		return err
	}

	cat := catalog.New(catalog.Config{
		Coordinator: coord, Keys: keys, Cluster: o.Cluster, Registry: registry, Env: env,
		OpenStore: func(ctx context.Context, spec *route.Spec) (checkpoint.Store, func() error, error) {
			return actors.OpenStore(ctx, registry, spec, env, coord, keys)
		},
	})
	host, _, _ := net.SplitHostPort(advertise)
	service := api.New(api.Config{
		Catalog: cat, Coordinator: coord, Keys: keys, Node: o.Name, Cluster: o.Cluster, Version: cluster.Version,
		Hosts:  append([]string{host}, access.names...),
		Tokens: access.validTokens(), ClientCertificates: o.clientCertificates(), Audit: access.audit, Peer: access.peer,
		Ready:  func(context.Context) error { return node.Ready() },
		Leave:  node.Leave,
		Voters: coord.voters, RemoveMember: coord.remove,
		Metrics: api.Metrics(runner.runs, runner.idle),
		Events:  node.Events(), Members: coord.members, Backup: coord.backup,
		Vitals: api.Measure{
			Node: o.Name, Version: cluster.Version, DataDir: o.DataDir, Coordinator: coord, Keys: keys,
			Ready: func(context.Context) error { return node.Ready() }, Lease: node.Margins,
			Runs: runner.runs, InCoordinator: cat.InCoordinator,
		}.Vitals,
		Log: log,
	})
	ended := make(chan error, 3)
	if o.MetricsListen != "" {
		metrics, err := serveMetrics(o.MetricsListen, service.MetricsHTTP(), ended, log)
		if err != nil {
			return err
		}
		defer metrics.Close()
	}

	s := &nodeService{options: o, node: node, catalog: cat, server: service.HTTP(), web: coord.web, log: log}
	log.Info("node started", "node", o.Name, "address", advertise, "cluster", o.Cluster, "data_dir", o.DataDir, "version", cluster.Version)
	return s.run(soft, hard, ended)
}

// nodeService is a node with its API.
type nodeService struct {
	options
	node    *cluster.Node
	catalog *catalog.Catalog
	server  *http.Server
	web     net.Listener // for server
	log     *slog.Logger
}

// run runs the node until soft ends or ended receives an error, and then stops it.
func (s *nodeService) run(soft, hard context.Context, ended chan error) (err error) {
	var tasks sync.WaitGroup
	tasks.Go(func() {
		if err := s.node.Run(hard); err != nil && hard.Err() == nil {
			ended <- err
		}
	})
	go func() {
		if err := s.server.Serve(s.web); !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, net.ErrClosed) {
			ended <- fmt.Errorf("serve the API: %w", err)
		}
	}()
	tasks.Go(func() {
		if s.Routes == "" {
			return
		}

		if err := applyFile(soft, s.catalog, s.Routes, s.log); err != nil && soft.Err() == nil {
			ended <- err
		}
	})

	select {
	case err = <-ended:
	case <-soft.Done():
		s.log.Info("stopping: handing over partitions", "timeout", s.DrainTimeout)
	}

	drain, cancel := context.WithTimeout(hard, s.DrainTimeout)
	defer cancel()
	listen.Drain()
	if stopErr := s.node.Stop(drain); stopErr != nil {
		// Nothing is lost: other nodes take over when the lease expires.
		s.log.Warn("not everything was handed over", "error", stopErr)
	}

	tasks.Wait()
	closing, cancel := context.WithTimeout(hard, 2*time.Second)
	defer cancel()
	listen.Shutdown(closing)
	if s.server.Shutdown(closing) != nil {
		_ = s.server.Close()
	}

	s.log.Info("stopped", "node", s.Name)
	return err
}

// partitionRunner runs the partitions of the node. It has none until the node creates the runner.
type partitionRunner struct{ node atomic.Pointer[actors.Node] }

func (r *partitionRunner) create(c actors.Config) (cluster.Runner, error) {
	n, err := actors.New(c)
	if err == nil {
		r.node.Store(n)
	}

	return n, err
}

func (r *partitionRunner) runs() []actors.Run {
	if n := r.node.Load(); n != nil {
		return n.Runs()
	}

	return nil
}

func (r *partitionRunner) idle() []lease.PartitionStatus {
	if n := r.node.Load(); n != nil {
		return n.Idle()
	}

	return nil
}

// serveMetrics serves metrics on their own address, and sends an error to failed. The caller closes
// the server.
func serveMetrics(address string, server *http.Server, failed chan<- error, log *slog.Logger) (*http.Server, error) {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("listen for metrics: %w", err)
	}

	log.Info("serving metrics", "metrics_address", l.Addr().String())
	go func() {
		if err := server.Serve(auth.Limit(l)); !errors.Is(err, http.ErrServerClosed) {
			failed <- fmt.Errorf("serve metrics: %w", err)
		}
	}()
	return server, nil
}

// applyFile applies the routes of --routes as soon as the coordinator answers. It logs
// refused routes and applies the others. An invalid file is an error, which stops the node.
func applyFile(ctx context.Context, cat *catalog.Catalog, path string, log *slog.Logger) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return &api.Error{Message: "--routes: " + err.Error(), Code: api.CodeInvalid, Hint: "check the path"}
	}

	results, err := backoff.Retry(ctx, func() ([]catalog.Result, error) {
		res, err := cat.Apply(ctx, text, catalog.ApplyOptions{File: path, LookupEnv: os.LookupEnv, Overrides: route.OverridesFrom(os.Environ())})
		if _, ok := errors.AsType[*catalog.Invalid](err); ok {
			err = backoff.Permanent(err)
		}

		for _, r := range res {
			if errors.Is(r.Err, lease.ErrUnavailable) {
				return nil, r.Err
			}
		}

		return res, err
	}, backoff.WithMaxElapsedTime(0))
	if err != nil {
		return err
	}

	for _, r := range results {
		if r.Err != nil {
			log.Error("route not applied", "route", r.Route, "error", r.Err)
			continue
		}

		log.Info("route applied", "route", r.Route, "outcome", r.Outcome, "generation", r.Generation, "guarantee", r.Guarantee)
	}

	return nil
}

func newLogger(o options, w io.Writer) *slog.Logger {
	var level slog.Level
	_ = level.UnmarshalText([]byte(o.LogLevel)) // validate has checked it
	opts := &slog.HandlerOptions{Level: level}
	var h slog.Handler = slog.NewTextHandler(w, opts)
	if o.LogFormat == "json" {
		h = slog.NewJSONHandler(w, opts)
	}

	return slog.New(logging.Sample(h, logging.Interval, nil))
}
