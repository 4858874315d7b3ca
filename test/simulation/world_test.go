package simulation

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/checkpoint/coordinator"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/memory"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

const (
	clusterName = "sim"
	// secret is in every route and must not appear anywhere else (invariant 11).
	secret = "open-sesame"
	// partitions of each route.
	partitions = 2
)

// world is one cluster with all its external systems, in one synctest bubble.
type world struct {
	t     testing.TB
	seed  uint64
	rng   *rand.Rand // of the history's goroutine
	began time.Time

	store    *memory.Store
	keys     lease.Keys
	operator *link
	catalog  *catalog.Catalog
	ledger   *ledger
	bucket   *bucket
	table    *table
	network  *network
	routes   []*simRoute
	// generated replaces routes, bucket and table in a history of a generated route.
	generated *generated
	// almanac judges the runs of a scheduled route; nil if there is none.
	almanac *almanac
	// saboteur makes actors panic; nil if there is none.
	saboteur *saboteur

	faulty atomic.Bool // calls may fail
	alive  map[string]*process
	all    []*process
	lives  map[string]int
	doomed bool // a node stays frozen for good
	wg     sync.WaitGroup

	members []string    // the nodes that run when all is well
	budget  int64       // of each process
	oldNode string      // runs an older release; "" for none
	isAway  bool        // the coordinator is down, also for new nodes and the operator
	isQuiet atomic.Bool // no run is asked to stop

	mu       sync.Mutex
	failures []string
	story    []string
}

// simRoute is a route with its input.
type simRoute struct {
	w    *world
	name string
	sink string // endpoint
	uid  string
	logs []*log
	turn int // of the specs that it goes through

	password string // the secret, or a reference to it
	sleeps   bool   // its input is a sleepyFeed
	isPurged bool   // an operator has begun to purge it
}

func partitionID(i int) string { return fmt.Sprintf("p%d", i) }

func (r *simRoute) key(i int) string {
	return checkpoint.Key{Cluster: clusterName, RouteUID: r.uid, Partitioning: "1", Partition: partitionID(i), Leg: "out"}.String()
}

// spec returns the route's current spec. Each turn changes settings that need no new
// series.
func (r *simRoute) spec() string {
	return fmt.Sprintf(`
%s:
  input:
    feed: {route: %s, password: %q}
    middlewares: [sieve: {}]
  output: {%s: {}}
  on_error: drop
  required_delivery: exactly-once
  batch_size: %d
  checkpoint_interval: 200ms
  roll: {records: %d, age: %dms}
`, r.name, r.name, r.password, r.sink, 4+r.turn%5, 3+r.turn%7, 20+90*(r.turn%4))
}

func (r *simRoute) hasRecord(i int, number int64) bool {
	if r.sink == "bucket" {
		return r.w.bucket.hasRecord(partitionID(i), number)
	}

	return r.w.table.hasRecord(r.key(i), number)
}

func (r *simRoute) countRecords(i int) int {
	if r.sink == "bucket" {
		return r.w.bucket.countRecords(partitionID(i))
	}

	return r.w.table.countRecords(r.key(i))
}

// missingRecords returns the records before number that are missing in the sink.
func (r *simRoute) missingRecords(i int, number int64) (out []int64) {
	for k := range number {
		if kindOf(k) == kindWritten && !r.hasRecord(i, k) {
			out = append(out, k)
		}
	}

	return out
}

// liveRoutes returns the routes that must still deliver their records.
func (w *world) liveRoutes() []*simRoute {
	return slices.DeleteFunc(slices.Clone(w.routes), func(r *simRoute) bool { return r.isPurged })
}

// findRoute returns the route and the partition of a checkpoint key.
func (w *world) findRoute(key string) (*simRoute, int) {
	for _, simRoute := range w.routes {
		for i := range simRoute.logs {
			if simRoute.key(i) == key {
				return simRoute, i
			}
		}
	}

	return nil, 0
}

// newEmptyWorld returns a world with only a coordinator.
func newEmptyWorld(tb testing.TB, seed uint64) *world {
	world := &world{t: tb, seed: seed, rng: rand.New(rand.NewPCG(seed, 0x5eed)), began: time.Now(),
		store: memory.NewStore(memory.Options{}), keys: lease.NewKeys(clusterName), alive: map[string]*process{}, lives: map[string]int{},
		network: newNetwork(), members: nodes, budget: budgetBytes}
	world.ledger, world.bucket, world.table = newLedger(world), newBucket(world), newTable(world)
	world.operator = &link{Client: world.store.Client(), ledger: world.ledger}
	return world
}

func newWorld(tb testing.TB, seed uint64) *world {
	world := newEmptyWorld(tb, seed)
	for _, simRoute := range []*simRoute{{name: "lake", sink: "bucket"}, {name: "rows", sink: "table"}} {
		simRoute.w, simRoute.password = world, secret
		for range partitions {
			simRoute.logs = append(simRoute.logs, newLog())
		}

		world.routes = append(world.routes, simRoute)
	}

	ids := 0
	world.catalog = catalog.New(catalog.Config{
		Coordinator: world.operator, Keys: world.keys, Cluster: clusterName, Registry: (&process{w: world}).registry(),
		OpenStore: func(ctx context.Context, spec *route.Spec) (checkpoint.Store, func() error, error) {
			store, err := world.openStore(ctx, spec)
			return store, func() error { return nil }, err
		},
		NewID: func() string { ids++; return fmt.Sprintf("id%d", ids) },
	})
	return world
}

// openStore opens the records of a route for the operator.
func (w *world) openStore(ctx context.Context, spec *route.Spec) (checkpoint.Store, error) {
	if spec.Output.Type == "table" {
		return (&tableSink{t: w.table}).Store(ctx)
	}

	return coordinator.New(w.operator, w.keys), nil
}

// applyNext applies the next spec of a route.
func (w *world) applyNext(simRoute *simRoute) {
	res, err := w.catalog.Apply(context.Background(), []byte("routes:"+strings.ReplaceAll(simRoute.spec(), "\n", "\n  ")), catalog.ApplyOptions{})
	if err != nil || res[0].Err != nil {
		w.failf("apply %s: %v %+v", simRoute.name, err, res)
		return
	}

	entry, err := w.catalog.Get(context.Background(), simRoute.name)
	if err != nil {
		w.t.Fatal(err)
	}

	if simRoute.uid == "" { // the nodes read it
		simRoute.uid = entry.Route.UID
	}

	simRoute.turn++
}

// fencePartition fences the run of a partition, like an operator.
func (w *world) fencePartition(simRoute *simRoute, i int) {
	ctx := context.Background()
	entry, err := w.catalog.Get(ctx, simRoute.name)
	if err != nil {
		w.t.Fatal(err)
	}

	rec := w.ledger.readRecord(simRoute.key(i))
	if rec.Version == 0 {
		return
	}

	epoch, err := lease.NewOwners(w.operator, w.keys, "", "", nil).NextEpoch(ctx, simRoute.uid, partitionID(i))
	if err != nil {
		w.t.Fatal(err)
	}

	store, err := w.openStore(ctx, &route.Spec{Output: route.Endpoint{Type: simRoute.sink}})
	if err != nil {
		w.t.Fatal(err)
	}

	// This is refused if the counter went back, or if a frozen owner holds the row. An
	// operator would retry.
	_, err = checkpoint.Claim(ctx, store, checkpoint.ClaimRequest{Key: simRoute.key(i), ClusterUID: rec.ClusterUID, RouteUID: simRoute.uid,
		Series: rec.Series, Generation: entry.Route.Generation, Epoch: epoch, Run: fmt.Sprint("operator-", epoch)})
	w.addEvent("operator fences %s/%s with epoch %d: %v", simRoute.name, partitionID(i), epoch, err)
}

// failf records a failure. The test continues, because later events help to find the
// cause.
func (w *world) failf(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.failures) < 10 {
		w.failures = append(w.failures, fmt.Sprintf("%8v ", time.Since(w.began).Round(time.Millisecond))+fmt.Sprintf(format, args...))
	}
}

func (w *world) addEvent(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.story = append(w.story, fmt.Sprintf("%8v ", time.Since(w.began).Round(time.Millisecond))+fmt.Sprintf(format, args...))
}

// reportFailures fails the test with all failures and the events before them.
func (w *world) reportFailures() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.failures) > 0 {
		w.t.Errorf("seed %d:\n%s\nhistory:\n%s", w.seed, strings.Join(w.failures, "\n"), strings.Join(w.story, "\n"))
	}
}

func (w *world) failed() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.failures) > 0
}

// journal is the log of all nodes. Fenced, suspended and disconnected runs must not log
// errors (invariant 5). So an error in the log is a failure, except for planned panics
// and frozen processes.
type journal struct {
	w     *world
	attrs []slog.Attr
}

var verbose = os.Getenv("MQB_TEST_LOG") != ""

func (j *journal) Enabled(_ context.Context, level slog.Level) bool {
	return verbose || level >= slog.LevelWarn
}
func (j *journal) WithGroup(string) slog.Handler { return j }
func (j *journal) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &journal{w: j.w, attrs: slices.Concat(j.attrs, attrs)}
}

func (j *journal) Handle(_ context.Context, record slog.Record) error {
	text := strings.Builder{}
	fmt.Fprintf(&text, "%s %s", record.Level, record.Message)
	stack := ""
	add := func(attr slog.Attr) bool {
		if attr.Key == "stack" {
			stack = "\n" + attr.Value.String()
		} else {
			fmt.Fprintf(&text, " %s=%v", attr.Key, attr.Value)
		}

		return true
	}
	for _, attr := range j.attrs {
		add(attr)
	}

	record.Attrs(add)
	line := text.String()
	j.w.addEvent("%s", line)
	if strings.Contains(line, secret) {
		j.w.failf("a secret is in the log (invariant 11): %s", line)
	}

	if record.Level < slog.LevelError {
		return nil
	}

	switch {
	case record.Message == "run ended by a panic" && strings.Contains(line, errTripped):
	case record.Message == "recovered from a panic" && strings.Contains(line, fmt.Sprintf("%T", sabotage{})):
	case record.Message == "the partition ignores its cancellation": // see TestWedgedOwnerLosesItsPartitionOnlyAfterItsTime
	case strings.HasPrefix(record.Message, "scheduled run failed") && strings.Contains(line, "connection lost"): // a storm can block it
	case record.Message == "partition stopped" && j.w.generated != nil: // its outputs break
	case record.Message == "partition stopped" && (strings.Contains(line, "class=regressed") || strings.Contains(line, "class=gap")) && !j.w.faulty.Load():
	default:
		j.w.failf("logged as an error (invariant 5): %s%s", line, stack)
	}

	return nil
}

type (
	feedConfig struct {
		Route    string `yaml:"route"`
		Password string `yaml:"password" secret:"true"`
	}
	emptyConfig struct{}
)

// registry has the connectors and middlewares of one process.
func (p *process) registry() *connectors.Registry {
	world := p.w
	if world.generated != nil {
		return world.generated.registry(p)
	}

	sink := func(name string, sinkCapabilities route.SinkCapabilities, make func() connectors.Sink) connectors.Type {
		return connectors.Type{
			EndpointType: route.EndpointType{Name: name, NewConfig: func() any { return new(emptyConfig) },
				Sink: func(any) route.SinkCapabilities { return sinkCapabilities }},
			NewSink: func(any, connectors.Site) (connectors.Sink, error) { return make(), nil },
		}
	}
	return connectors.NewRegistry([]connectors.Type{
		{
			EndpointType: route.EndpointType{Name: "feed", NewConfig: func() any { return new(feedConfig) },
				Source: func(any) route.SourceCapabilities {
					return route.SourceCapabilities{StableIdentity: true, Resume: route.ResumeAtPosition, NumberedPosition: true, Locality: route.Shared}
				}},
			NewSource: func(config any, _ connectors.Site) (connectors.Source, error) {
				for _, simRoute := range world.routes {
					if simRoute.name == config.(*feedConfig).Route {
						return simRoute.newFeed(p), nil
					}
				}

				return nil, fmt.Errorf("no feed %s", config.(*feedConfig).Route)
			},
		},
		sink("bucket", route.SinkCapabilities{Repeat: route.RepeatByName, Durable: true, Locality: route.Shared},
			func() connectors.Sink { return &bucketSink{p: p, b: world.bucket} }),
		sink("table", route.SinkCapabilities{Repeat: route.RepeatByTransaction, UsesFencedGate: true, Durable: true, Locality: route.Shared},
			func() connectors.Sink { return &tableSink{p: p, t: world.table} }),
	}, []connectors.MiddlewareType{{
		MiddlewareType: route.MiddlewareType{Name: "sieve", NewConfig: func() any { return new(emptyConfig) }, Input: true,
			Capabilities: func(any) route.MiddlewareCapabilities {
				return route.MiddlewareCapabilities{Shape: route.ShapeDrop, ReplaySame: true}
			}},
		New: func(any, connectors.Site) (connectors.Stage, error) {
			return connectors.StageFunc(func() connectors.Middleware { return sieve{p} }), nil
		},
	}})
}

const errTripped = "the sieve was made to panic"

// sieve drops records of kindFiltered, and panics on demand.
type sieve struct{ p *process }

func (s sieve) Process(_ context.Context, batch *message.Batch) error {
	if s.p.shouldPanic() {
		panic(errTripped)
	}

	batch.Keep(func(i int) bool { return kindOf(batch.Msg(i).Ordinal) != kindFiltered })
	return nil
}

func (sieve) Close() error { return nil }

// nodeNames returns the running nodes in order, because the order of a map is random.
func (w *world) nodeNames() []string { return slices.Sorted(maps.Keys(w.alive)) }

// usableNodes returns the nodes that are not frozen for good.
func (w *world) usableNodes() (out []string) {
	for _, name := range w.nodeNames() {
		if !w.alive[name].isLost() {
			out = append(out, name)
		}
	}

	return out
}
