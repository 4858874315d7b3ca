// Package etcd connects to an etcd cluster (3.4 or later) as coordinator. Other
// programs may use the same cluster, since all keys have a namespace. The package
// stores nothing itself and gives the guarantees of etcd:
//
//   - Reads and transactions are linearizable. Each transaction is sent once. After
//     ErrUnavailable it may or may not have been applied, and the caller must check.
//     A read below a revision that the client has seen is repeated through etcd's log.
//   - A leader doesn't confirm its leadership for each keepalive. If it is cut off, it
//     may renew a lease until it steps down, although it has a successor. The fence in
//     the stores covers this, as it covers every pause (invariant 1).
//   - A lease lives a whole number of seconds, rounded up, and at least one and a half
//     election timeouts of the server (2 s with etcd's defaults). A new leader restarts
//     the time of every lease.
//   - No call waits for a member that is silent, slow or cut off while another endpoint
//     answers. Reads of one key and keepalives move on after 0.1 s, and other calls after
//     about a second. A transaction then ends with ErrUnavailable.
//   - A watch ends with ErrCompacted when its connection breaks or its member is silent.
//     The next server may have been restored from a backup and count other revisions.
//     Listing again is correct in either case.
//
// The servers limit transactions with --max-txn-ops (128 operations and 128 compares)
// and --max-request-bytes (1.5 MiB). Larger ones fail with an error that names the
// setting.
//
// Restore a snapshot of etcd with "etcdutl snapshot restore --bump-revision 1000000000
// --mark-compacted", so that no revision is used twice.
package etcd

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/internal/timeline"
	"github.com/mqbridge/mqb/lease/kv"
)

// maxOpenTxns is how many transactions are sent at a time. etcd answers a read only after the writes that it has
// accepted before. If thousands of partitions stopped at once, their writes would make etcd seem unavailable.
const maxOpenTxns = 128

// Coordinator is a connection to an etcd cluster. Safe for concurrent use.
type Coordinator struct {
	options   Options
	members   []*member // in the order of options.Endpoints
	preferred atomic.Pointer[member]
	txnSlots  chan struct{} // see maxOpenTxns
	seen      atomic.Int64  // the highest revision that a caller has got
	revisions timeline.Timeline

	ctx    context.Context // ends with Close
	cancel context.CancelFunc

	mu     sync.Mutex // protects closed while a Watch begins
	closed bool
	tasks  sync.WaitGroup // watches and monitors
}

var _ lease.Coordinator = (*Coordinator)(nil)

// Open returns a connection. Without credentials it does not wait for etcd. With
// credentials it logs in, and returns ErrUnavailable (wrapped) if no server answers
// within 5 s or before ctx ends.
func Open(ctx context.Context, o Options) (*Coordinator, error) {
	if len(o.Endpoints) == 0 {
		return nil, errors.New("etcd: no endpoints")
	}

	if (o.Username == "") != (o.Password == "") {
		return nil, errors.New("etcd: a user needs a password, and a password a user")
	}

	if o.WatchEvents <= 0 {
		o.WatchEvents = defaultWatchEvents
	}

	if o.WatchBytes <= 0 {
		o.WatchBytes = defaultWatchBytes
	}

	c := &Coordinator{options: o, txnSlots: make(chan struct{}, maxOpenTxns)}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	for _, endpoint := range o.Endpoints {
		m, err := newMember(c.ctx, endpoint, &c.options, &c.revisions)
		if err != nil {
			return nil, errors.Join(fmt.Errorf("etcd: %s: %w", endpoint, err), c.Close())
		}

		c.members = append(c.members, m)
	}

	// Nodes start at different members, so that these share the load.
	c.preferred.Store(c.members[rand.IntN(len(c.members))]) // #nosec G404 -- any member will do
	if err := c.logIn(ctx); err != nil {
		return nil, errors.Join(classifyError("log in", err), c.Close())
	}

	if len(c.members) > 1 {
		for _, m := range c.members {
			c.tasks.Go(func() { c.monitor(m) })
		}
	}

	return c, nil
}

// logIn checks the credentials at any member.
func (c *Coordinator) logIn(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, loginTimeout)
	defer cancel()

	// Each call logs in first, so this one has nothing left to do.
	_, err := race(ctx, c, func(context.Context, *member) (struct{}, error) { return struct{}{}, nil })
	return err
}

// checkOpen returns an error if the coordinator is closed or ctx has ended.
func (c *Coordinator) checkOpen(ctx context.Context, call string) error {
	if c.ctx.Err() != nil {
		return lease.ErrClosed
	}

	if err := ctx.Err(); err != nil {
		return fmt.Errorf("etcd: %s: %w: %w", call, lease.ErrUnavailable, err)
	}

	return nil
}

// callError returns the error of a failed call.
func (c *Coordinator) callError(call string, err error) error {
	if c.ctx.Err() != nil {
		return lease.ErrClosed
	}

	return classifyError(call, err)
}

func (c *Coordinator) fullKey(k string) string { return c.options.Namespace + k }

func (c *Coordinator) toKV(p *mvccpb.KeyValue) lease.KV {
	return lease.KV{
		Key: string(p.Key[len(c.options.Namespace):]), Value: p.Value, Version: p.Version,
		CreateRevision: p.CreateRevision, ModRevision: p.ModRevision, Lease: lease.LeaseID(p.Lease),
	}
}

// Get reads one key.
func (c *Coordinator) Get(ctx context.Context, key string) (*lease.KV, int64, error) {
	if err := c.checkOpen(ctx, "get"); err != nil {
		return nil, 0, err
	}

	response, err := race(ctx, c, c.readCurrent(c.fullKey(key)))
	if err != nil {
		return nil, 0, c.callError("get", err)
	}

	if len(response.Kvs) == 0 {
		return nil, response.Header.Revision, nil
	}

	return new(c.toKV(response.Kvs[0])), response.Header.Revision, nil
}

// List reads a prefix at one revision.
func (c *Coordinator) List(ctx context.Context, prefix string) ([]lease.KV, int64, error) {
	if err := c.checkOpen(ctx, "list"); err != nil {
		return nil, 0, err
	}

	response, err := sendInTurn(ctx, c, c.readCurrent(c.fullKey(prefix), clientv3.WithPrefix()))
	if err != nil {
		return nil, 0, c.callError("list", err)
	}

	kvs := lists.Map(response.Kvs, c.toKV)
	return kvs, response.Header.Revision, nil
}

// Txn sends the transaction once. It is repeated only if etcd says that it did not
// process it, because a login has expired.
func (c *Coordinator) Txn(ctx context.Context, compares []lease.Compare, ops []lease.Op) (lease.Result, error) {
	if err := c.checkOpen(ctx, "txn"); err != nil {
		return lease.Result{}, err
	}

	if err := kv.Check(compares, ops); err != nil {
		return lease.Result{}, err
	}

	select {
	case c.txnSlots <- struct{}{}:
		defer func() { <-c.txnSlots }()
	case <-ctx.Done():
		return lease.Result{}, c.checkOpen(ctx, "txn")
	}

	ifs, thens := lists.Map(compares, c.toCompare), lists.Map(ops, c.toOp)

	response, err := sendOnce(ctx, c, func(ctx context.Context, m *member) (*clientv3.TxnResponse, error) {
		return m.client.Txn(ctx).If(ifs...).Then(thens...).Commit()
	})
	if err != nil {
		return lease.Result{}, c.callError("txn", err)
	}

	c.noteRevision(response.Header.Revision)
	return lease.Result{Succeeded: response.Succeeded, Revision: response.Header.Revision}, nil
}

func (c *Coordinator) toCompare(x lease.Compare) clientv3.Cmp {
	key := c.fullKey(x.Key)
	switch x.Field {
	case lease.FieldVersion:
		return clientv3.Compare(clientv3.Version(key), "=", x.Number)
	case lease.FieldModRevision:
		return clientv3.Compare(clientv3.ModRevision(key), "=", x.Number)
	case lease.FieldCreateRevision:
		return clientv3.Compare(clientv3.CreateRevision(key), "=", x.Number)
	default:
		// In etcd, too, an absent key never equals a value.
		return clientv3.Compare(clientv3.Value(key), "=", string(x.Value))
	}
}

func (c *Coordinator) toOp(x lease.Op) clientv3.Op {
	key := c.fullKey(x.Key)
	switch x.Kind {
	case lease.OpPut:
		return clientv3.OpPut(key, string(x.Value), clientv3.WithLease(clientv3.LeaseID(x.Lease)))
	case lease.OpDelete:
		return clientv3.OpDelete(key)
	default:
		return clientv3.OpDelete(key, clientv3.WithPrefix())
	}
}

// Grant creates a lease of ttl, rounded up to whole seconds. If the reply is lost, a
// lease without keys remains until it expires.
func (c *Coordinator) Grant(ctx context.Context, ttl time.Duration) (lease.LeaseID, error) {
	if err := c.checkOpen(ctx, "grant"); err != nil {
		return 0, err
	}

	if ttl <= 0 {
		return 0, fmt.Errorf("etcd: grant: invalid TTL %v", ttl)
	}

	response, err := sendInTurn(ctx, c, func(ctx context.Context, m *member) (*clientv3.LeaseGrantResponse, error) {
		return m.client.Grant(ctx, int64((ttl+time.Second-1)/time.Second))
	})
	if err != nil {
		return 0, c.callError("grant", err)
	}

	return lease.LeaseID(response.ID), nil
}

// KeepAlive renews the lease once.
func (c *Coordinator) KeepAlive(ctx context.Context, id lease.LeaseID) (time.Duration, error) {
	if err := c.checkOpen(ctx, "keepalive"); err != nil {
		return 0, err
	}

	response, err := race(ctx, c, renew(clientv3.LeaseID(id)))
	if err != nil {
		return 0, c.callError("keepalive", err)
	}

	c.revisions.Note(response.GetRevision())
	return time.Duration(response.TTL) * time.Second, nil
}

// RevisionAge returns how long ago an answer first had this revision or a later one. Keepalives and probes count too.
func (c *Coordinator) RevisionAge(revision int64) time.Duration { return c.revisions.Age(revision) }

// Revoke ends a lease.
func (c *Coordinator) Revoke(ctx context.Context, id lease.LeaseID) error {
	if err := c.checkOpen(ctx, "revoke"); err != nil {
		return err
	}

	_, err := sendInTurn(ctx, c, func(ctx context.Context, m *member) (*clientv3.LeaseRevokeResponse, error) {
		return m.client.Revoke(ctx, clientv3.LeaseID(id))
	})
	if err != nil {
		if err = c.callError("revoke", err); !errors.Is(err, lease.ErrLeaseNotFound) {
			return err
		}
	}

	return nil
}

// Close ends the watches and the connections; later calls return ErrClosed.
func (c *Coordinator) Close() error {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return nil
	}

	c.closed = true
	c.mu.Unlock()
	c.cancel()

	var failures []error
	for _, m := range c.members {
		if err := m.client.Close(); err != nil && !errors.Is(err, context.Canceled) {
			failures = append(failures, fmt.Errorf("etcd: close: %w", err))
		}
	}

	c.tasks.Wait()
	return errors.Join(failures...)
}
