// Package host assembles a node from its coordinator, catalog, actors and API. It is part of the
// engine: programs use package mqb or daemon, which are built on it, like mqbctl run.
//
// A node changes nothing in its process. It sets no default logger and no memory limit, and it
// handles no signals.
package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cenkalti/backoff/v6"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/cluster"
	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cluster/internal/console"
	"github.com/mqbridge/mqb/cluster/lifeline"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/listen"
	"github.com/mqbridge/mqb/internal/flow/resources"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/security/auth"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

const (
	// lagInterval is how often the node measures lag. Nodes report their counters as often.
	lagInterval = 2 * time.Second
	// readyInterval is how often Start checks whether the node is ready.
	readyInterval = 5 * time.Millisecond
	// closeTimeout is how long Close waits for answers that are in flight.
	closeTimeout = 2 * time.Second
)

// Node is an assembled node. Start returns one that runs. A program that has work to do between
// the steps calls Open, Run, HandOver and Close instead.
type Node struct {
	config      Config
	env         connectors.Env
	keys        lease.Keys
	coordinator coordinator
	catalog     *catalog.Catalog
	member      *cluster.Node
	runner      partitionRunner
	cpu         resources.Meter
	access      *nodeAccess  // nil if the node is alone
	contacts    *contacts    // nil if the node is alone
	listener    net.Listener // nil if the node is alone
	address     string
	service     *api.Server // nil without servers
	servers     []server
	rates       *api.RateWatch // nil if the node is alone
	writes      api.WriteWatch
	routesFile  atomic.Pointer[appliedFile]

	hard     context.Context // of Run
	ctx      context.Context // ends with hard, or at Close
	cancel   context.CancelFunc
	running  sync.WaitGroup
	stopping atomic.Bool

	failed context.Context // its cause is the first failure
	fail   context.CancelCauseFunc

	handOverOnce, closeOnce sync.Once
	handOverErr, closeErr   error
}

// server is an HTTP server of the node.
type server struct {
	*http.Server
	listener net.Listener
	serves   string // for errors
}

// NotAloneError means that a node without Listen was given the directory of a cluster's member.
type NotAloneError struct{ Err error }

func (e *NotAloneError) Error() string {
	return fmt.Sprintf("%v (a node without Listen cannot use the directory of one that listened)", e.Err)
}

func (e *NotAloneError) Unwrap() error { return e.Err }

// Start opens and runs a node, and returns when it is ready. ctx limits only the start: the node
// runs until Stop.
func Start(ctx context.Context, config Config) (*Node, error) {
	n, err := assemble(ctx, config)
	if err != nil {
		return nil, err
	}

	if err = n.checkMembership(ctx); err == nil {
		err = n.resumeAlone(ctx)
	}

	if err == nil {
		n.Run(context.WithoutCancel(ctx))
		err = n.waitReady(ctx)
	}

	if err != nil {
		return nil, errors.Join(err, n.Close())
	}

	return n, nil
}

func (n *Node) waitReady(ctx context.Context) error {
	for range wait.Poll(ctx, readyInterval) {
		if err := n.Err(); err != nil {
			return err
		}

		if err := n.member.Ready(); err == nil || errors.Is(err, cluster.ErrDrained) {
			return nil
		}
	}

	if reason := n.member.Ready(); reason != nil {
		return fmt.Errorf("start node %s: %w (%w)", n.config.Name, ctx.Err(), reason)
	}

	return ctx.Err()
}

// Open assembles a node that doesn't run yet. It opens the ports and the coordinator, and waits for
// etcd until ctx ends. The caller must call Close or Stop.
func Open(ctx context.Context, config Config) (*Node, error) {
	n, err := assemble(ctx, config)
	if err != nil {
		return nil, err
	}

	if err := n.resumeAlone(ctx); err != nil {
		_ = n.Close()
		return nil, err
	}

	return n, nil
}

// resumeAlone lets a node that is alone take over from its killed process at once.
func (n *Node) resumeAlone(ctx context.Context) error {
	if !n.config.alone {
		return nil
	}

	if err := revokeOldLease(ctx, n.coordinator, n.keys.Node(n.config.Name)); err != nil {
		return cmp.Or[error](ctx.Err(), &NotAloneError{Err: err})
	}

	return nil
}

// OpenCatalog opens the routes and positions that a node without Listen has left in its directory.
// The returned function closes them.
func OpenCatalog(config Config) (*catalog.Catalog, func(), error) {
	n, err := assemble(context.Background(), config)
	if err != nil {
		return nil, nil, err
	}

	return n.catalog, func() { _ = n.Close() }, nil
}

func assemble(ctx context.Context, config Config) (*Node, error) {
	config.setDefaults()
	if config.Registry == nil {
		return nil, errors.New("a node needs a registry")
	}

	if err := config.Validate(); err != nil {
		return nil, usageError(err)
	}

	n := &Node{config: config, keys: lease.NewKeys(config.Cluster), address: Local, hard: context.Background()}
	n.env = connectors.Env{Node: config.Name, DataDir: config.DataDir, Budget: message.NewBudget(config.Memory), Scope: &connectors.Scope{}}
	n.runner.onLeave, n.runner.created = config.OnLeave, make(chan struct{})
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.failed, n.fail = context.WithCancelCause(context.Background())
	err := n.connect(ctx)
	if err == nil {
		err = n.createMember()
	}

	if err == nil {
		err = n.createServers()
	}

	if err != nil {
		_ = n.Close()
		return nil, err
	}

	return n, nil
}

// connect opens the coordinator, and the port if the node has one.
func (n *Node) connect(ctx context.Context) error {
	c := &n.config
	if c.alone {
		opened, err := openSoleCoordinator(c)
		if err == nil {
			n.coordinator = opened
		}

		return err
	}

	var err error
	if n.access, err = c.openAccess(c.Log); err != nil {
		return err
	}

	n.contacts = newContacts(n.access)
	if n.listener, err = net.Listen("tcp", c.Listen); err != nil {
		return fmt.Errorf("listen: %w (stop the process that uses the port, or choose another port with %s)", err, c.inUserTerms("--listen"))
	}

	// Use the listener's address, since with port 0 the system chooses the port.
	n.address = c.AdvertisedAddress(n.listener.Addr().String())
	opened, err := openCoordinator(ctx, c, n.access, n.listener, n.address)
	if err == nil {
		n.coordinator = opened
	}

	return err
}

// createMember creates the catalog and the member of the cluster.
func (n *Node) createMember() (err error) {
	c, coordinator := &n.config, n.coordinator.Coordinator
	if c.Limits != nil {
		rules, err := c.accessRules()
		if err != nil {
			return err
		}

		c.Registry = c.Registry.WithAccess(rules)
	}

	n.catalog = catalog.New(catalog.Config{
		Coordinator: coordinator, Keys: n.keys, Cluster: c.Cluster, Registry: c.Registry, Env: n.env,
		OpenStore: func(ctx context.Context, spec *route.Spec) (checkpoint.Store, func() error, error) {
			return actors.OpenStore(ctx, c.Registry, spec, n.env, coordinator, n.keys)
		},
	})

	member := cluster.Config{
		Name: c.Name, Cluster: c.Cluster, Address: n.address, Version: cluster.Version, Labels: c.Labels,
		Coordinator: coordinator, Registry: c.Registry, DataDir: c.DataDir, Budget: n.env.Budget, Scope: n.env.Scope, Log: c.Log,
		LeaseTTL: c.LeaseTTL, Moves: c.Moves, NewRunner: n.runner.create, KeepAwake: c.KeepAwake,
	}
	if c.etcd() != nil && !c.alone && !c.PauseWithoutEtcd {
		member.AskPeer = func(ctx context.Context, node lease.Node) (bool, error) { return n.service.AskContact(ctx, node) }
	}

	n.runner.hasAPI = n.listener != nil
	if n.hasServers() {
		n.cpu.MayProfile = c.MayProfile
		member.MeasureLag, member.MeasureCPU = lagInterval, n.cpu.Measure
	}

	n.member, err = cluster.NewNode(member)
	return err
}

func (n *Node) hasServers() bool { return !n.config.alone || n.config.MetricsListen != "" }

// createServers creates the servers of the API and of the metrics.
func (n *Node) createServers() error {
	if !n.hasServers() {
		return nil
	}

	c := &n.config
	ready := func(context.Context) error { return n.member.Ready() }
	storage, _ := n.coordinator.Coordinator.(api.Etcd)
	monitor := api.Monitor{
		Runs: n.runner.runs, Idle: n.runner.idle, Inputs: n.runner.inputs, Health: n.member.Health, Panics: n.runner.panics,
		Coordinator: n.coordinator, Keys: n.keys, Etcd: storage,
	}
	config := api.Config{
		Catalog: n.catalog, Coordinator: n.coordinator, Keys: n.keys, Node: c.Name, Cluster: c.Cluster, Version: cluster.Version,
		Ready: ready, LacksCoordinator: n.member.LacksCoordinator, Leave: n.member.Leave, Events: n.member.Events(), Metrics: monitor.Handler(),
		Instance: n.member.Status().Instance, Etcd: storage, Pulses: n.member.Pulses(), Local: n.member,
		Voters: n.coordinator.voters, RemoveMember: n.coordinator.remove, Members: n.coordinator.members, Backup: n.coordinator.backup,
		Digests: n.coordinator.digests,
		Vitals: api.Measure{
			Node: c.Name, Version: cluster.Version, DataDir: c.DataDir, Coordinator: n.coordinator, Keys: n.keys, Panics: n.runner.panics,
			Ready: ready, Lease: n.member.Margins, Runs: n.runner.runs, InCoordinator: n.member.InCoordinator, RoutesFile: n.routesFileNow, Writes: &n.writes,
		}.Vitals,
		Log: c.Log,
	}
	if !c.alone {
		host, _, _ := net.SplitHostPort(n.address)
		config.Hosts = append([]string{host}, n.access.names...)
		config.Tokens, config.ClientCertificates = n.access.validTokens(), c.clientCertificates()
		config.Audit, config.Peer, config.Contact = n.access.audit, n.access.peer, n.contacts.get
		config.Lifeline = lifeline.Handler(n.ctx, config.Instance)
		config.Console = console.Config{Node: c.Name, Cluster: c.Cluster, Version: cluster.Version, Tokens: config.Tokens, Audit: config.Audit, Log: c.Log}.Handler
		n.rates = api.NewRateWatch(n.coordinator, n.keys)
		config.Rates, config.StepCounts = n.rates, n.runner.stepCounts
	}

	n.service = api.New(config)
	if !c.alone {
		n.servers = append(n.servers, server{n.service.HTTP(), n.coordinator.web, "the API"})
	}

	if c.MetricsListen != "" {
		l, err := net.Listen("tcp", c.MetricsListen)
		if err != nil {
			return fmt.Errorf("listen for metrics: %w", err)
		}

		c.Log.Info("serving metrics", "metrics_address", l.Addr().String())
		n.servers = append(n.servers, server{n.service.MetricsHTTP(), auth.Limit(l), "metrics"})
	}

	return nil
}

// Run runs the node in the background. If ctx ends, all runs are canceled at once. That is safe, but
// other nodes take over later. Call Run once, before HandOver and Close.
func (n *Node) Run(ctx context.Context) {
	if c := &n.config; !c.alone {
		c.Log.Info("node started", "node", c.Name, "address", n.address, "cluster", c.Cluster, "data_dir", c.DataDir, "version", cluster.Version)
		watcher := lifeline.Watcher{Node: c.Name, Coordinator: n.coordinator, Keys: n.keys, Peer: n.access.peer, Log: c.Log}
		n.running.Go(func() { watcher.Run(n.ctx) })
		n.running.Go(func() { n.rates.Run(n.ctx) })
		n.running.Go(func() { n.writes.Run(n.ctx, n.runner.activities, n.env.Scope) })
	}

	n.hard = ctx
	n.running.Go(func() {
		defer context.AfterFunc(ctx, n.cancel)()
		if err := n.member.Run(n.ctx); err != nil && n.ctx.Err() == nil && !n.stopping.Load() {
			n.fail(err)
		}
	})
	for _, s := range n.servers {
		go func() {
			if err := s.Serve(s.listener); !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, net.ErrClosed) {
				n.fail(fmt.Errorf("serve %s: %w", s.serves, err))
			}
		}()
	}
}

// Failed is closed if the node or one of its servers has failed. The caller still has to stop it.
func (n *Node) Failed() <-chan struct{} { return n.failed.Done() }

// Err returns why the node has failed, or nil.
func (n *Node) Err() error { return context.Cause(n.failed) }

// Address returns the address of the API, or "" if the node is alone.
func (n *Node) Address() string {
	if n.config.alone {
		return ""
	}

	return n.address
}

// Catalog returns the routes of the cluster.
func (n *Node) Catalog() *catalog.Catalog { return n.catalog }

// Env returns what the connectors of this node get.
func (n *Node) Env() connectors.Env { return n.env }

// FailedListings returns the routes whose partitions the node has given up listing for now.
func (n *Node) FailedListings() []lease.RouteStatus { return n.member.FailedListings() }

// Actors returns the actors that run the partitions of this node. It waits until Run has created them.
func (n *Node) Actors() (*actors.Node, error) {
	select {
	case <-n.runner.created:
		return n.runner.node.Load(), nil
	case <-n.failed.Done():
		return nil, n.Err()
	case <-n.ctx.Done():
		return nil, cluster.ErrStopped
	}
}

// Apply applies the routes of a file, and waits for the coordinator until ctx ends. ${VAR} comes from
// the environment, unless options say otherwise. The error is a *catalog.Invalid if the file is
// invalid. A route that is refused has its error in its result.
func (n *Node) Apply(ctx context.Context, routes []byte, options catalog.ApplyOptions) ([]catalog.Result, error) {
	if options.LookupEnv == nil {
		options.LookupEnv = os.LookupEnv
	}

	return wait.Retry(ctx, func() ([]catalog.Result, error) {
		if n.ctx.Err() != nil {
			return nil, backoff.Permanent(cluster.ErrStopped)
		}

		results, err := n.catalog.Apply(catalog.WithAuthor(ctx, "program of node "+n.config.Name), routes, options)
		if errors.As(err, new(*catalog.Invalid)) || errors.As(err, new(*catalog.Refusal)) {
			return nil, backoff.Permanent(err)
		}

		for _, result := range results {
			if errors.Is(result.Err, lease.ErrUnavailable) {
				return nil, result.Err
			}
		}

		return results, err
	}, backoff.WithMaxElapsedTime(0))
}

// Wait waits until a route has finished. See cluster.Node.Wait.
func (n *Node) Wait(ctx context.Context, route string) error { return n.member.Wait(ctx, route) }

// Stop hands over the partitions and closes the node. It may be called again.
func (n *Node) Stop(ctx context.Context) error {
	return errors.Join(n.HandOver(ctx), n.Close(), n.Err())
}

// HandOver commits and releases all partitions, and leaves the cluster. If ctx ends first, it cancels
// the remaining runs and returns an error. Nothing is lost then: their records are read again.
func (n *Node) HandOver(ctx context.Context) error {
	n.handOverOnce.Do(func() {
		n.stopping.Store(true)
		listen.DrainScope(n.env.Scope)
		n.handOverErr = n.member.Stop(ctx)
	})
	return n.handOverErr
}

// Close cancels the runs that remain, and releases the ports and the data directory.
func (n *Node) Close() error {
	n.closeOnce.Do(func() {
		n.cancel()
		n.running.Wait()
		n.cpu.Close()
		if n.contacts != nil {
			n.contacts.close()
		}

		closing, cancel := context.WithTimeout(n.hard, closeTimeout)
		defer cancel()
		listen.ShutdownScope(closing, n.env.Scope)
		for _, s := range n.servers {
			if s.Shutdown(closing) != nil {
				_ = s.Close()
			}
		}

		if n.coordinator.Coordinator != nil {
			n.closeErr = n.coordinator.Close()
		}

		// A server that never ran has not closed its listener.
		for _, s := range n.servers {
			_ = s.listener.Close()
		}

		if n.listener != nil {
			_ = n.listener.Close()
		}
	})
	return n.closeErr
}
