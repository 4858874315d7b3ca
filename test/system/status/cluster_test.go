//go:build servers

// Package status tests what a cluster says about its partitions, and what that costs the coordinator.
// The nodes, their actors and the API are real. They run on a simulated clock.
package status

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"math"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/checkpoint"
	filestore "github.com/mqbridge/mqb/checkpoint/file"
	"github.com/mqbridge/mqb/cluster"
	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file"
	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/memory"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware"
	"github.com/mqbridge/mqb/route"
)

// world is a cluster with the route r, from a topic to a database.
type world struct {
	t       *testing.T
	began   time.Time
	keys    lease.Keys
	store   *memory.Store
	catalog *catalog.Catalog
	nodes   map[string]*node
	ttl     time.Duration
	budget  *message.Budget // of all nodes; may be nil
	// measureCPU is that of all nodes. Without it, they report no load.
	measureCPU func() cluster.CPUUsage
	measureLag time.Duration

	partitions int
	records    atomic.Int64 // in each partition
	grown      wait.Signal
	fault      atomic.Pointer[fault]
	ports      atomic.Int64
	sinks      atomic.Int64                // that were created
	known      atomic.Pointer[cause.Cause] // what the database knows about its fault
	writeTime  atomic.Int64                // how long a write takes
	slowTotals atomic.Bool                 // the coordinator doesn't answer writes of totals

	hasOldPartitions atomic.Bool // the nodes learn of no change of a partition

	mu    sync.Mutex
	bytes map[string]int // written to the coordinator, by the kind of key
	lines map[string]int // how often the database has got each payload; nil if they aren't counted
}

// fault makes one step of the database fail.
type fault struct {
	step  string // connect, open or write
	class connectors.Class
	text  string
}

var databaseAway = &fault{"connect", connectors.ClassConnection,
	"route r: sqlx open checkpoint table: failed to connect to `user=app database=orders` at db.internal.example:5432: connection refused"}

func (w *world) fail(step string) error {
	f := w.fault.Load()
	if f == nil || f.step != step {
		return nil
	}

	// Real errors differ in such details.
	err := fmt.Errorf("%s, from port %d", f.text, 40000+w.ports.Add(1))
	if known := w.known.Load(); known != nil {
		err = cause.Mark(err, *known)
	}

	return &connectors.Error{Class: f.class, Err: err}
}

func inWorld(t *testing.T, partitions int, run func(w *world)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, began: time.Now(), keys: lease.NewKeys("mqb"), store: memory.NewStore(memory.Options{}),
			nodes: map[string]*node{}, ttl: 8 * time.Second, partitions: partitions, bytes: map[string]int{}}
		defer w.store.Close()
		defer func() {
			for name := range w.nodes {
				w.kill(name)
			}

			time.Sleep(time.Minute) // simulated: the nodes close the logs that they kept open
		}()

		w.catalog = catalog.New(catalog.Config{Coordinator: w.store.Client(), Keys: w.keys, Cluster: "mqb", Registry: w.registry(), Env: connectors.Env{Node: "a"},
			OpenStore: func(ctx context.Context, spec *route.Spec) (checkpoint.Store, func() error, error) {
				return actors.OpenStore(ctx, w.registry(), spec, connectors.Env{}, w.store.Client(), w.keys)
			}})
		run(w)
	})
}

// pass lets simulated time pass.
func (w *world) pass(d time.Duration) { _ = wait.Sleep(w.t.Context(), d) }

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) apply() { w.applyRoute("r", "input: {topic: {}}, output: {database: {}}") }

func (w *world) applyRoute(name, spec string) {
	w.t.Helper()
	applied, err := w.catalog.Apply(w.t.Context(), []byte("routes: {"+name+": {"+spec+"}}"), catalog.ApplyOptions{})
	w.must(err)
	w.must(applied[0].Err)
}

// produce adds records to each partition.
func (w *world) produce(records int64) {
	w.records.Add(records)
	w.grown.Notify()
}

type node struct {
	*cluster.Node
	link   *link
	actors atomic.Pointer[actors.Node]
	api    http.Handler
	cancel context.CancelFunc
	done   chan struct{}
}

func (w *world) start(names ...string) {
	w.t.Helper()
	for _, name := range names {
		n := &node{link: &link{Client: w.store.Client(), w: w}, done: make(chan struct{})}
		log := slog.New(slog.DiscardHandler)
		var err error
		n.Node, err = cluster.NewNode(cluster.Config{Name: name, Cluster: "mqb", Coordinator: n.link, Registry: w.registry(), Log: log,
			Scope: &connectors.Scope{}, Budget: w.budget, MeasureCPU: w.measureCPU, MeasureLag: w.measureLag, LeaseTTL: w.ttl, Now: func() time.Duration { return time.Since(w.began) },
			NewRunner: func(config actors.Config) (cluster.Runner, error) {
				runner, err := actors.New(config)
				n.actors.Store(runner)
				return runner, err
			}})
		w.must(err)

		rates := api.NewRateWatch(w.store.Client(), w.keys)
		n.api = api.New(api.Config{Catalog: w.catalog, Coordinator: w.store.Client(), Keys: w.keys, Node: name, Log: log,
			Events: n.Events(), Pulses: n.Pulses(), Rates: rates}).Handler()
		var ctx context.Context
		ctx, n.cancel = context.WithCancel(context.Background())
		go func() {
			defer close(n.done)
			_ = n.Run(ctx)
		}()
		go rates.Run(ctx)
		w.nodes[name] = n
	}
}

// kill ends a node like SIGKILL: no further request reaches the coordinator.
func (w *world) kill(name string) {
	n := w.nodes[name]
	n.link.SetAvailable(false)
	n.cancel()
	<-n.done
	delete(w.nodes, name)
}

// get calls the API of a node.
func get[T any](w *world, node, path string) (answer T) {
	w.t.Helper()
	recorder := httptest.NewRecorder()
	w.nodes[node].api.ServeHTTP(recorder, httptest.NewRequestWithContext(w.t.Context(), http.MethodGet, "http://localhost/v1/"+path, nil))
	if recorder.Code != http.StatusOK {
		w.t.Fatalf("%s: %s", path, recorder.Body)
	}

	w.must(json.Unmarshal(recorder.Body.Bytes(), &answer))
	return answer
}

func (w *world) leases(node string) []api.Lease { return get[api.Leases](w, node, "leases").Leases }
func (w *world) route(node string) api.Route    { return get[api.Routes](w, node, "routes").Routes[0] }

// link counts what a node writes to the coordinator.
type link struct {
	*memory.Client
	w *world
}

// revisionBytes is what etcd stores for each write, besides its key and value.
const revisionBytes = 64

func (l *link) Txn(ctx context.Context, compares []lease.Compare, ops []lease.Op) (lease.Result, error) {
	if l.w.slowTotals.Load() && len(ops) > 0 && strings.HasPrefix(ops[0].Key, l.w.keys.AllTotals()) {
		<-ctx.Done()
		return lease.Result{}, ctx.Err()
	}

	res, err := l.Client.Txn(ctx, compares, ops)
	if res.Succeeded {
		l.w.mu.Lock()
		defer l.w.mu.Unlock()
		for _, op := range ops {
			kind, _, _ := strings.Cut(strings.TrimPrefix(op.Key, l.w.keys.Prefix()), "/")
			l.w.bytes[kind] += len(op.Key) + len(op.Value) + revisionBytes
		}
	}

	return res, err
}

// measure returns the bytes that the nodes write during a function, by the kind of key and in all.
func (w *world) measure(during func()) (byKind map[string]int, total int) {
	swap := func() map[string]int {
		w.mu.Lock()
		defer w.mu.Unlock()
		before := w.bytes
		w.bytes = map[string]int{}
		return before
	}

	swap()
	during()
	byKind = swap()
	for _, n := range byKind {
		total += n
	}

	w.t.Logf("%d bytes: %v", total, byKind)
	return byKind, total
}

func (w *world) registry() *connectors.Registry {
	newConfig := func() any { return new(struct{}) }
	return connectors.NewRegistry([]connectors.Type{file.Type(), sqlx.Type(), w.pagesType(), poolType(w.t), {
		EndpointType: route.EndpointType{Name: "listener", NewConfig: newConfig, Source: func(any) route.SourceCapabilities {
			return route.SourceCapabilities{Resume: route.ResumeAtPosition, Locality: route.EveryNode}
		}},
		NewSource: func(any, connectors.Site) (connectors.Source, error) { return topic{w}, nil },
	}, {
		EndpointType: route.EndpointType{Name: "topic", NewConfig: newConfig, Source: func(any) route.SourceCapabilities {
			return route.SourceCapabilities{StableIdentity: true, Resume: route.ResumeAtPosition, NumberedPosition: true, Locality: route.Shared}
		}},
		NewSource: func(any, connectors.Site) (connectors.Source, error) { return topic{w}, nil },
	}, {
		EndpointType: route.EndpointType{Name: "database", NewConfig: newConfig, Sink: func(any) route.SinkCapabilities {
			return route.SinkCapabilities{Durable: true, Locality: route.Shared}
		}},
		NewSink: func(any, connectors.Site) (connectors.Sink, error) {
			w.sinks.Add(1)
			return &connectors.ConnectionSink[database]{
				Connect:    func(context.Context) (database, error) { return database{w}, w.fail("connect") },
				Disconnect: func(database) {},
				OpenWriter: func(_ context.Context, db database, _ connectors.Claim) (connectors.Writer, error) {
					if err := w.fail("open"); err != nil {
						return nil, err
					}

					return db, nil
				},
			}, nil
		},
	}}, append(middleware.Types(), slowStepType())).WithStores(filestore.Type())
}

type database struct{ w *world }

func (d database) Write(ctx context.Context, batch *message.Batch, from, to int) error {
	if took := time.Duration(d.w.writeTime.Load()); took > 0 {
		if err := wait.Sleep(ctx, took); err != nil {
			return err
		}
	}

	if err := d.w.fail("write"); err != nil {
		return err
	}

	d.w.mu.Lock()
	defer d.w.mu.Unlock()
	for i := from; i < to && d.w.lines != nil; i++ {
		d.w.lines[string(batch.Payload(i))]++
	}

	return nil
}

func (database) Close() error { return nil }

type topic struct{ w *world }

func (t topic) Partitions(context.Context) (partitions []connectors.Partition, _ error) {
	for i := range t.w.partitions {
		partitions = append(partitions, connectors.Partition{ID: "orders-" + strconv.Itoa(i)})
	}

	return partitions, nil
}

func (topic) Identify(context.Context, connectors.Partition, string) (string, error) {
	return "orders", nil
}

func (t topic) Open(_ context.Context, claim connectors.Claim) (connectors.Reader, error) {
	if err := t.w.fail("open input"); err != nil {
		return nil, err
	}

	next, _ := claim.Record.Position.Number()
	return &reader{w: t.w, next: next, pool: message.NewPool(claim.Budget, 1<<10)}, nil
}

func (topic) Check(context.Context) error { return nil }
func (topic) Close() error                { return nil }

type reader struct {
	w    *world
	next int64
	pool *message.Pool
}

func positionOf(number int64) message.Position {
	return message.Position{Sort: message.SortKey(number)}
}

func (r *reader) Read(ctx context.Context) (*message.Batch, error) {
	return r.readAtMost(ctx, math.MaxInt32)
}

func (r *reader) readAtMost(ctx context.Context, count int64) (*message.Batch, error) {
	for grown := r.w.grown.Changed(); r.next == r.w.records.Load(); grown = r.w.grown.Changed() {
		if err := wait.For(ctx, grown); err != nil {
			return nil, err
		}
	}

	batch, err := r.pool.Get(ctx)
	if err != nil {
		return nil, err
	}

	batch.From, batch.Positions = positionOf(r.next), r
	for end := min(r.w.records.Load(), r.next+count); r.next < end; r.next++ {
		batch.Append([]byte("1"), r.next, r.next+1)
		batch.Read++
	}

	batch.End = positionOf(r.next)
	return batch, nil
}

func (*reader) After(m *message.Message) message.Position      { return positionOf(m.Next) }
func (*reader) Settle(context.Context, message.Position) error { return nil }
func (*reader) Lag() int64                                     { return 0 }
func (*reader) Close() error                                   { return nil }
