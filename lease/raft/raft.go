// Package raft is the embedded coordinator: a hashicorp/raft group that runs inside the
// nodes. A group has one member by default, or three or five after nodes join. Each
// member sends writes to the leader and serves watches from its own copy. For a
// linearizable read it asks the leader for the index that its copy must reach.
//
// The leader is replaced at once if a majority of the voters finds its port closed, or hears that it has stepped
// down. Each voter backs one candidate, so they don't split the vote. A silent leader is replaced after a timeout.
// The time in which a leader was frozen doesn't count against leases.
package raft

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	hraft "github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/mqbridge/mqb/internal/lib/durable"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/kv"
)

// Options configures a member.
type Options struct {
	// Cluster is the name of the group. Members of other clusters are refused.
	Cluster string
	// Node names this member. The name must not change, but the address may.
	Node string
	// DataDir holds the log and the snapshots. Open creates it if necessary.
	DataDir string
	// Advertise is the host:port at which other members reach the listener of Mux.
	Advertise string
	// Join lists addresses of members of the group to join. If it is empty, the first
	// start creates a new group. It is ignored once DataDir belongs to a member.
	Join []string
	// Bootstrap lets this member create the group if all nodes of Join answer that they
	// are in none. At most one member may have it.
	Bootstrap bool
	// Voters is the maximum number of voting members; default 3. Other members only
	// follow, and replace a voter that is removed.
	Voters int
	// HeartbeatTimeout and ElectionTimeout default to 500 ms. A sole voter does not
	// wait for them. ElectionTimeout grows after elections without a winner.
	HeartbeatTimeout, ElectionTimeout time.Duration
	// WriteTimeout limits a write to the disk; default 2 s. A leader that exceeds it
	// lets another member lead.
	WriteTimeout time.Duration
	// History limits the events that are kept for watches.
	History kv.Options
	// Log defaults to slog.Default().
	Log *slog.Logger
	// Verify checks a new connection from a member; nil accepts all. Mux calls it after
	// the TLS handshake and before it reads any request.
	Verify func(net.Conn) error
	// Dial connects to other members; default net.Dialer.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)

	// wrapStorage replaces the storage in tests of bad disks.
	wrapStorage func(storage) storage
}

func (o *Options) setDefaults() error {
	switch {
	case o.Node == "":
		return errors.New("raft: no node name")
	case o.DataDir == "":
		return errors.New("raft: no data directory")
	case o.Advertise == "":
		return errors.New("raft: no address to advertise")
	case len(o.Cluster) > 255:
		return errors.New("raft: cluster name of more than 255 bytes")
	}

	o.Voters = cmp.Or(o.Voters, 3)
	o.HeartbeatTimeout = cmp.Or(o.HeartbeatTimeout, 500*time.Millisecond)
	o.ElectionTimeout = cmp.Or(o.ElectionTimeout, max(500*time.Millisecond, o.HeartbeatTimeout))
	o.WriteTimeout = cmp.Or(o.WriteTimeout, 2*time.Second)
	o.Log = cmp.Or(o.Log, slog.Default())

	if o.Dial == nil {
		o.Dial = new(net.Dialer).DialContext
	}

	return nil
}

const (
	// callTimeout limits a call whose context has no deadline.
	callTimeout = 10 * time.Second
	// commitTick is how soon followers learn of a commit if no further entry follows.
	commitTick = 10 * time.Millisecond
	// A snapshot is taken after snapshotEntries or snapshotBytes. The last
	// trailingEntries stay in the log for slow members.
	snapshotEntries = 8 << 10
	snapshotBytes   = 32 << 20
	trailingEntries = 1 << 10
	// drainTimeout is how long Close waits for pending requests to the library.
	drainTimeout = 5 * time.Second
)

// Engine is one member. It implements lease.Coordinator.
type Engine struct {
	options  Options
	log      *slog.Logger
	instance string // random; distinguishes two processes with the same name

	store     *kv.Store
	fsm       *fsm
	lessor    *lessor
	stream    *streamLayer
	transport *transport
	disk      *disk
	logs      hraft.LogStore             // disk, with a cache
	raft      atomic.Pointer[hraft.Raft] // nil until Open has started it
	peers     peers
	conns     connSet

	confirmer confirmer
	// readyTerm is the term in which this member leads and has applied all earlier
	// entries; 0 if it does not lead. It may be outdated, so proveLeadership checks it.
	readyTerm atomic.Uint64
	// admitted is true once this member may take part in raft.
	admitted atomic.Bool

	// lastLeader is the last leader that this member knew; empty before the first.
	lastLeader atomic.Pointer[leaderTerm]
	// abandonedTerm is the last term whose leader this member tried to replace early.
	abandonedTerm atomic.Uint64
	backing       backing
	leaderDoubt   chan struct{} // wakes watchLeader

	mu             sync.Mutex
	leader         hraft.ServerID
	leaderAddress  hraft.ServerAddress
	leaderChanged  wait.Signal
	addressChanges map[hraft.ServerID]addressChange

	membershipMu sync.Mutex    // serializes membership changes
	maintenance  chan struct{} // wakes maintainMembers

	closeMu        sync.Mutex
	isClosing      bool
	ctx            context.Context
	cancel         context.CancelFunc
	tasks          sync.WaitGroup
	pendingFutures sync.WaitGroup // started by awaitFuture
	closeOnce      sync.Once
	closeErr       error // of Close
}

var _ lease.Coordinator = (*Engine)(nil)

// Open starts the member and returns at once. Calls wait until there is a leader. Other
// members can connect once Mux has a listener.
func Open(options Options) (*Engine, error) {
	if err := options.setDefaults(); err != nil {
		return nil, err
	}

	engine := &Engine{
		options: options, log: options.Log, instance: rand.Text(),
		store:          kv.New(options.History),
		addressChanges: map[hraft.ServerID]addressChange{}, maintenance: make(chan struct{}, 1), leaderDoubt: make(chan struct{}, 1),
	}
	engine.lastLeader.Store(&leaderTerm{})
	engine.conns.removed = engine.leaderDoubt
	engine.ctx, engine.cancel = context.WithCancel(context.Background())
	engine.peers.engine = engine
	engine.confirmer.prove, engine.confirmer.startTask = engine.proveLeadership, engine.startTask
	engine.lessor = &lessor{store: engine.store, expire: engine.expireLease}
	engine.fsm = &fsm{store: engine.store, log: engine.log}
	engine.fsm.onGranted, engine.fsm.onRevoked = engine.lessor.onGranted, engine.lessor.onRevoked
	engine.stream = &streamLayer{engine: engine, accepted: make(chan net.Conn), done: make(chan struct{})}
	if err := engine.startMember(); err != nil {
		engine.cancel()
		if engine.transport != nil {
			_ = engine.transport.Close()
		}

		if engine.disk != nil {
			_ = engine.disk.Close()
		}

		return nil, fmt.Errorf("raft: open %s: %w", options.DataDir, err)
	}

	return engine, nil
}

func (e *Engine) startMember() error {
	if err := durable.MkdirAll(e.options.DataDir); err != nil {
		return err
	}

	bolt, err := raftboltdb.New(raftboltdb.Options{
		Path: filepath.Join(e.options.DataDir, "raft.db"),
		BoltOptions: &bbolt.Options{
			Timeout: time.Second, // for another process that uses the directory
			// Rebuilding the list of free pages at start saves one write per commit.
			NoFreelistSync: true,
			FreelistType:   bbolt.FreelistMapType,
		},
	})
	if errors.Is(err, bolterrors.ErrTimeout) {
		return errors.New("cannot open raft.db: another process uses it (stop that process, or choose another data directory)")
	}

	if err != nil {
		return fmt.Errorf("raft.db: %w", err)
	}

	e.disk = &disk{storage: bolt, ctx: e.ctx, hangTimeout: e.options.WriteTimeout}
	if e.options.wrapStorage != nil {
		e.disk.storage = e.options.wrapStorage(bolt)
	}

	// bbolt flushes the content of a new file, but not its name.
	if err := durable.SyncDir(e.options.DataDir); err != nil {
		return err
	}

	logger := newLogger(e.ctx, e.log)
	logs, err := hraft.NewLogCache(128, e.disk)
	if err != nil {
		return err
	}

	e.logs = logs
	snaps, err := hraft.NewFileSnapshotStoreWithLogger(e.options.DataDir, 2, logger)
	if err != nil {
		return err
	}

	if err := checkFormat(logs, snaps); err != nil {
		return err
	}

	e.transport = &transport{awaitTurn: e.awaitTurn, NetworkTransport: hraft.NewNetworkTransportWithConfig(&hraft.NetworkTransportConfig{
		ServerAddressProvider: e, Logger: logger, Stream: e.stream, MaxPool: pooledConns, Timeout: 5 * time.Second,
		// No pipeline. If a follower answers with a later term while another entry is
		// in flight, the library's pipeline never ends, and Shutdown hangs. It would
		// also bypass transport.AppendEntries.
		MaxRPCsInFlight: 1,
	})}
	conf := hraft.DefaultConfig()
	conf.LocalID = hraft.ServerID(e.options.Node)
	conf.HeartbeatTimeout, conf.ElectionTimeout = e.options.HeartbeatTimeout, e.options.ElectionTimeout
	conf.LeaderLeaseTimeout = e.options.HeartbeatTimeout
	conf.CommitTimeout = commitTick
	// The library never answers proposals that are in its buffer when it stops, so
	// Close would hang. Without a buffer, concurrent callers still share a write to
	// disk.
	conf.BatchApplyCh = false
	conf.ShutdownOnRemove = false
	conf.SnapshotThreshold, conf.TrailingLogs, conf.SnapshotInterval = snapshotEntries, trailingEntries, time.Minute
	conf.Logger = logger
	conf.NoLegacyTelemetry = true

	member, err := hraft.HasExistingState(logs, e.disk, snaps)
	if err != nil {
		return err
	}

	if !member && len(e.options.Join) == 0 {
		self := hraft.Server{Suffrage: hraft.Voter, ID: conf.LocalID, Address: hraft.ServerAddress(e.options.Advertise)}
		if err := hraft.BootstrapCluster(conf, logs, e.disk, snaps, e.transport, hraft.Configuration{Servers: []hraft.Server{self}}); err != nil {
			return err
		}

		member = true
	}

	e.admitted.Store(member)
	library, err := hraft.NewRaft(conf, e.fsm, logs, e.disk, snaps, e.transport)
	if err != nil {
		return err
	}

	e.raft.Store(library)
	e.tasks.Go(e.followLeader)
	e.tasks.Go(e.watchLeader)
	e.tasks.Go(e.prepareLeadership)
	e.tasks.Go(e.maintainMembers)
	e.tasks.Go(e.limitLog)
	if !member {
		e.tasks.Go(e.joinGroup)
	} else {
		e.tasks.Go(e.announceAddress)
	}

	// A sole voter has no other member whose heartbeat it must wait for.
	if e.isSoleVoter() {
		e.electSelf()
	}

	return nil
}

func (e *Engine) isSoleVoter() bool {
	voters := e.voters()
	return len(voters) == 1 && string(voters[0].ID) == e.options.Node
}

// electSelf starts an election at once, without a pre-vote. It would depose a healthy leader.
func (e *Engine) electSelf() {
	self := hraft.ServerAddress(e.options.Advertise)
	req := &hraft.TimeoutNowRequest{RPCHeader: hraft.RPCHeader{
		ProtocolVersion: hraft.ProtocolVersionMax, ID: []byte(e.options.Node), Addr: []byte(self),
	}}
	if err := e.transport.TimeoutNow(hraft.ServerID(e.options.Node), self, req, &hraft.TimeoutNowResponse{}); err != nil {
		e.log.Debug("cannot start an election at once", "error", err)
	}
}

// followLeader keeps the leader's name and address up to date.
func (e *Engine) followLeader() {
	ch := make(chan hraft.Observation, 16)
	observer := hraft.NewObserver(ch, false, func(observation *hraft.Observation) bool {
		_, ok := observation.Data.(hraft.LeaderObservation)
		return ok
	})
	library := e.raft.Load()
	library.RegisterObserver(observer)
	defer library.DeregisterObserver(observer)
	check := time.NewTicker(250 * time.Millisecond) // the library may drop observations
	defer check.Stop()
	var fitness diskHealth
	var pace electionTuner
	for {
		term := library.CurrentTerm() // first, so that it is never later than the leader's
		at, id := library.LeaderWithID()
		if id != "" {
			e.lastLeader.Store(&leaderTerm{Leader: id, Term: term})
		}

		fitness.logChange(e)
		pace.adjustTimeout(e, id != "")
		e.mu.Lock()
		if id != e.leader || at != e.leaderAddress {
			if id != "" && id != e.leader {
				e.log.Info("coordinator leader", "leader", string(id), "address", string(at))
			}

			e.leader, e.leaderAddress = id, at
			e.leaderChanged.Notify()
		}

		e.mu.Unlock()
		select {
		case <-ch:
		case <-check.C:
		case <-e.ctx.Done():
			return
		}
	}
}

// currentLeader returns the leader that this member knows, and a channel that is closed
// when it changes.
func (e *Engine) currentLeader() (hraft.ServerID, hraft.ServerAddress, <-chan struct{}) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.leader, e.leaderAddress, e.leaderChanged.Changed()
}

// Leader returns the leader's name and address, or empty strings without a leader.
func (e *Engine) Leader() (name, address string) {
	id, at, _ := e.currentLeader()
	return string(id), string(at)
}

// IsReady reports whether this member belongs to the group and knows a leader.
func (e *Engine) IsReady() bool {
	id, _, _ := e.currentLeader()
	return id != "" && e.admitted.Load()
}

// limitLog takes a snapshot when the log has many bytes. The library only counts
// entries.
func (e *Engine) limitLog() {
	for wait.Sleep(e.ctx, time.Second) == nil {
		if e.fsm.unsavedBytes.Load() > snapshotBytes {
			if err := e.raft.Load().Snapshot().Error(); err != nil {
				e.log.Warn("snapshot failed", "error", err)
				_ = wait.Sleep(e.ctx, 10*time.Second)
			}
		}
	}
}

// Close transfers leadership if there is another voter. Then it stops the member, ends
// its watches, and closes its files and connections.
func (e *Engine) Close() error {
	e.closeOnce.Do(func() {
		library := e.raft.Load()
		if library.State() == hraft.Leader && len(e.voters()) > 1 && e.disk.healthError() == nil {
			if err := library.LeadershipTransfer().Error(); err != nil {
				e.log.Debug("cannot transfer leadership", "error", err)
			}
		}

		e.closeMu.Lock()
		e.isClosing = true
		e.closeMu.Unlock()
		e.cancel()
		e.store.Close()
		e.awaitFutures()
		ended := library.Shutdown()
		// The library waits for its requests to other members, and a frozen member may
		// not answer for minutes. Closing the connections ends these requests.
		e.conns.closeAll()
		_ = e.transport.Close()
		e.transport.CloseStreams()
		if e.closeErr = e.awaitShutdown(ended); e.closeErr != nil {
			return
		}

		e.tasks.Wait()
		e.lessor.stop() // no other goroutine can start it now
		e.lessor.wg.Wait()
		e.closeErr = e.disk.Close()
	})
	if e.closeErr != nil {
		return fmt.Errorf("raft: close: %w", e.closeErr)
	}

	return nil
}

// awaitFutures waits up to drainTimeout for the library to answer its pending requests.
// It answers those that it cannot commit only when it stops. While the disk hangs, it
// answers none.
func (e *Engine) awaitFutures() {
	if e.disk.hangError() != nil {
		return
	}

	wait.Finished(e.pendingFutures.Wait, drainTimeout)
}

// awaitShutdown waits until the library has stopped. It cannot stop while the disk
// hangs. Close then returns an error, and the exit of the process releases the file
// locks.
func (e *Engine) awaitShutdown(ended hraft.Future) error {
	done := make(chan error, 1)
	go func() { done <- ended.Error() }()
	check := time.NewTicker(100 * time.Millisecond)
	defer check.Stop()
	for {
		select {
		case err := <-done:
			return err
		case <-check.C:
			if err := e.disk.hangError(); err != nil {
				return err
			}
		}
	}
}

// startTask runs task in a goroutine that Close waits for. It returns false if Close
// has begun.
func (e *Engine) startTask(task func()) bool {
	e.closeMu.Lock()
	defer e.closeMu.Unlock()
	if !e.isClosing {
		e.tasks.Go(task)
	}

	return !e.isClosing
}
