// Package assembly opens the parts of a route, for the partitions of a node and for replays.
//
// A Runtime has what all runs of one generation share: the source, the stages of the steps, the sinks, the dlqs and
// the stores. A Pool builds it for the first partition, and closes it after the last one. Each run then opens its
// own writers (OpenLeg), chains of steps and branches from it, and gives them to the package pipeline.
//
// The package knows nothing of actors, leases or epochs. Its callers claim the records.
package assembly

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"github.com/mqbridge/mqb/actors/pipeline"
	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/step/sparecpu"
	"github.com/mqbridge/mqb/internal/step/steppath"
	"github.com/mqbridge/mqb/internal/tracing"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Runtime holds what the partitions of one route generation share on this node: clients and
// stores. The first partition creates it, the last one closes it.
type Runtime struct {
	// Key has the generation of Spec. A run that finishes an older promise has the claim of a later one.
	Key     Key
	Spec    *route.Spec
	Source  connectors.Source
	Stages  []connectors.Stage // before the output
	workers int                // number of concurrent middleware chains
	share   *sparecpu.Share    // of the node's CPUs
	Legs    []*Leg             // one for each of Spec.Outputs
	Output  *Branch            // nil if the output isn't composed
	Store   checkpoint.Store   // of the route's record
	// Stores starts with the store of the legs that keep no record themselves, followed by the stores of the other legs.
	Stores    []checkpoint.Store
	Inference route.Inference
	Varies    bool            // see pipeline.Config
	tracer    *tracing.Tracer // nil without traces

	loggedRounding *RoundedValues // counts partitions; copies of the runtime share it

	// DeadLetters takes records that are refused before the output.
	DeadLetters DeadLetterSink
	Entries     []Entry // in the order of the route

	// Close is only for the caller of Pool.Build. It may be called several times.
	Close func()
}

// Leg is one output of a route.
type Leg struct {
	route.OutputLeg
	Sink         connectors.Sink
	WritePolicy  connectors.WritePolicy
	deadLetters  DeadLetterSink
	Store        checkpoint.Store
	SkipsNothing bool
	isOrdered    bool
	passesTurns  bool
	ChoiceKeys   []string // of the switches above it
	Traced       *tracing.Endpoint
}

// Branch is a part of a composed output.
type Branch struct {
	Stages         []connectors.Stage
	entries        pipeline.Entries
	leg            *Leg // nil if the branch leads to others
	request        connectors.Sink
	requestPolicy  connectors.WritePolicy
	requestLeg     string // gives the requests their own ids
	tracedRequest  *tracing.Endpoint
	answersCaller  bool
	hasRequestDLQ  bool
	forwardsStatus bool           // see pipeline.Branch
	deadLetters    DeadLetterSink // zero for the route's dlq
	sharesDLQ      bool           // with another branch of a fanout
	choiceKey      string
	varies         bool
	choose         func(batch *message.Batch, i int) (int, error)
	newRouter      func(*slog.Logger) *changes.Router // nil for a leg
	To             []*Branch
}

// Key identifies a runtime on its node.
type Key struct {
	UID        string
	Generation uint64
	secrets    route.SecretsVersion
}

// Config has what the runtimes of a node are built from.
type Config struct {
	Registry *connectors.Registry
	Env      connectors.Env
	// Coordinator and Keys are used if a route keeps its positions there.
	Coordinator lease.Coordinator
	Keys        lease.Keys
	Log         *slog.Logger
	// Fallback is the dlq of the steps that have none. Only a replay may have it.
	Fallback connectors.Sink
}

// Pool builds runtimes, and shares each among the partitions that use it. It is safe for concurrent use.
type Pool struct {
	// Turns divides the CPUs among pure steps. It may be replaced before the first runtime is built.
	Turns   *sparecpu.Turns
	cfg     Config
	flushes sync.Map // see flushTraces

	mu   sync.Mutex
	open map[Key]*runtimeEntry
}

type runtimeEntry struct {
	// buildTurn holds one token while a partition builds the runtime for all others. The
	// others can be stopped while they wait for it.
	buildTurn chan struct{}
	rt        *Runtime
	refs      int
}

// NewPool returns an empty pool. The caller closes it.
func NewPool(cfg Config) *Pool {
	return &Pool{cfg: cfg, Turns: sparecpu.NewTurns(sparecpu.CPUs), open: map[Key]*runtimeEntry{}}
}

// Acquire returns the runtime of a route generation and a function that releases it. It reads the route's
// secrets again. New ones get a new runtime, while the partitions that still run keep theirs.
func (rs *Pool) Acquire(ctx context.Context, uid string, generation uint64, spec *route.Spec) (*Runtime, func(), error) {
	spec, err := connectors.WithSecrets(spec)
	if err != nil {
		return nil, nil, err
	}

	key := Key{uid, generation, spec.SecretsVersion()}
	rs.mu.Lock()
	entry := rs.open[key]
	if entry == nil {
		entry = &runtimeEntry{buildTurn: make(chan struct{}, 1)}
		rs.open[key] = entry
	}

	entry.refs++
	rs.mu.Unlock()
	release := func() {
		rs.mu.Lock()
		entry.refs--
		last := entry.refs == 0
		if last {
			delete(rs.open, key)
		}

		rs.mu.Unlock()
		if last && entry.rt != nil {
			entry.rt.Close()
		}
	}
	if err := wait.Send(ctx, entry.buildTurn, struct{}{}); err != nil {
		release()
		return nil, nil, err
	}

	defer func() { <-entry.buildTurn }()
	if entry.rt == nil {
		rt, err := rs.Build(ctx, spec)
		if err != nil {
			release()
			return nil, nil, err
		}

		rt.Key, entry.rt = key, rt
	}

	return entry.rt, sync.OnceFunc(release), nil
}

// Build opens a runtime that isn't shared. The caller closes it.
func (rs *Pool) Build(ctx context.Context, spec *route.Spec) (*Runtime, error) {
	b := runtimeBuilder{cfg: &rs.cfg, rt: &Runtime{loggedRounding: new(RoundedValues), Spec: spec, share: rs.Turns.NewShare()}}
	if rs.cfg.Fallback != nil {
		b.fallback = DeadLetterSink{Sink: rs.cfg.Fallback, endpoint: new(route.Endpoint)}
	}

	b.rt.Close = sync.OnceFunc(func() {
		rs.flushTraces(b.rt.tracer)
		b.closeAll()
	})

	if err := panics.Guard(func() error { return b.openRoute(ctx) })(); err != nil {
		b.rt.Close()
		return nil, err
	}

	b.rt.nameEntries()
	b.rt.Output.walk(b.rt.markSharedDLQs)

	return b.rt, nil
}

// runtimeBuilder opens a runtime, and closes what it has opened in reverse.
type runtimeBuilder struct {
	cfg    *Config
	rt     *Runtime
	opened []interface{ Close() error }
	names  []string // of uniqueName
	// fallback is the dlq of the steps that have none. It is zero without Config.Fallback.
	fallback DeadLetterSink
	// traceStep has the settings of the traces, if the route has any.
	traceStep *route.Middleware
}

func (b *runtimeBuilder) closeAll() {
	for _, opened := range slices.Backward(b.opened) {
		_ = opened.Close()
	}
}

// keep adds what was opened to the things to close.
func keep[T interface{ Close() error }](b *runtimeBuilder, opened T, err error) (T, error) {
	if err == nil {
		b.opened = append(b.opened, opened)
	}

	return opened, err
}

func (b *runtimeBuilder) openRoute(ctx context.Context) (err error) {
	rt, registry, env := b.rt, b.cfg.Registry, b.cfg.Env
	source, err := registry.Source(rt.Spec, env)
	if rt.Source, err = keep(b, source, err); err != nil {
		return cause.At(cause.Input, err)
	}

	dlq := rt.Spec.DeadLetters()
	for _, side := range [][]route.Middleware{rt.Spec.Input.Middlewares, rt.Spec.Output.Middlewares} {
		stages, err := b.openStages(side, dlq)
		if err != nil {
			return cause.At(cause.Step, err)
		}

		rt.Stages = append(rt.Stages, stages...)
	}

	rt.workers, rt.Inference = registry.Workers(rt.Spec), route.Infer(rt.Spec, registry)
	rt.Varies = route.VariesAt(rt.Spec, []*route.Endpoint{&rt.Spec.Output}, registry)
	if rt.DeadLetters, err = b.openDeadLetters(dlq); err != nil {
		return err
	}

	outputs := rt.Spec.Outputs()
	for _, output := range outputs {
		leg := &Leg{OutputLeg: output, WritePolicy: registry.WritePolicy(rt.Spec, output), isOrdered: output.IsOrdered(rt.Spec, registry)}
		sink, err := registry.Sink(rt.Spec, output, env)
		if leg.Sink, err = keep(b, sink, err); err != nil {
			return cause.Mark(err, cause.Cause{Side: cause.Output, Leg: leg.ShownName()})
		}

		if leg.deadLetters, err = b.openDeadLetters(leg.DeadLetters()); err != nil {
			return err
		}

		leg.Traced = b.traceOutput(output, output.Name)
		rt.Legs = append(rt.Legs, leg)
	}

	if err := b.openStores(ctx); err != nil {
		return cause.At(cause.Store, fmt.Errorf("open checkpoint store: %w", err))
	}

	if outputs[0].Through != nil {
		if rt.Output, err = b.openBranch(&rt.Spec.Output, nil); err != nil {
			return err
		}
	}

	return b.openTracer()
}

// openStores opens the stores of the records. A transactional leg keeps its own record. All
// other records are in the route's store.
func (b *runtimeBuilder) openStores(ctx context.Context) (err error) {
	rt := b.rt
	store, err := openStore(ctx, b.cfg.Registry, rt.Spec, b.cfg.Env, b.cfg.Coordinator, b.cfg.Keys)
	if rt.Store, err = keep(b, store, err); err != nil {
		return err
	}

	rt.Stores = []checkpoint.Store{rt.Store}
	for _, leg := range rt.Legs {
		leg.Store = rt.Store
		if tx, ok := leg.Sink.(connectors.TxSink); ok {
			if leg.Store, err = tx.Store(ctx); err != nil {
				return cause.Mark(err, cause.Cause{Side: cause.Output, Leg: leg.ShownName()})
			}

			rt.Stores = append(rt.Stores, leg.Store)
		}
	}

	if rt.Legs[0].Through == nil {
		rt.Store = rt.Legs[0].Store
	}

	return nil
}

// StoreSide returns the part of the route that keeps its record.
func (rt *Runtime) StoreSide() cause.Side {
	if _, isOwnStore := rt.Legs[0].Sink.(connectors.TxSink); isOwnStore && rt.Output == nil {
		return cause.Output
	}

	return cause.Store
}

// openBranch opens a part of a composed output. through lists the outputs above it.
func (b *runtimeBuilder) openBranch(e *route.Endpoint, through []*route.Endpoint) (branch *Branch, err error) {
	spec, registry := b.rt.Spec, b.cfg.Registry
	branch = &Branch{}
	for _, leg := range b.rt.Legs {
		if leg.Endpoint == e {
			branch.leg, leg.SkipsNothing = leg, leg.HasChoice(route.ChoiceUnstable, spec, registry)
		}
	}

	path := append(slices.Clip(through), e)
	branch.varies = route.VariesAt(spec, path, registry)
	dlq := route.OutputLeg{Endpoint: e, Through: through}.DeadLetters()
	if e != &b.rt.Spec.Output { // the steps of the output run in the chains of the route
		if branch.Stages, err = b.openStages(e.Middlewares, dlq); err != nil {
			return nil, err
		}

		if needsBlankFilter(spec, e, through) {
			branch.Stages = slices.Insert(branch.Stages, 0, blankFilterStage)
		}
	}

	if leg := branch.leg; leg != nil {
		leg.passesTurns = branch.varies && leg.mayPassTurns(registry)
		return branch, nil
	}

	if request, ok := e.Config.(route.Requester); ok {
		service := route.OutputLeg{Endpoint: request.Request(), Through: path}
		branch.hasRequestDLQ, dlq = service.DeadLetters() != dlq, service.DeadLetters()
		if err := b.openRequest(branch, service); err != nil {
			return nil, err
		}
	}

	if dlq != spec.DeadLetters() {
		if branch.deadLetters, err = b.openDeadLetters(dlq); err != nil {
			return nil, err
		}
	}

	branch.newRouter = func(log *slog.Logger) *changes.Router {
		return changes.NewRouter(spec, e.Config.(route.Composed), b.cfg.Env.Scope, log)
	}
	if chooser, ok := e.Config.(route.Chooser); ok {
		branch.choose = chooser.Choose
		if route.ChoiceKindOf(spec, path, registry) == route.ChoiceStored {
			branch.choiceKey = b.uniqueName(chooser.ConditionsKey())
			for _, leg := range b.rt.Legs {
				if slices.Contains(leg.Through, e) {
					leg.ChoiceKeys = append(leg.ChoiceKeys, branch.choiceKey)
				}
			}
		}
	}

	for _, way := range e.Config.(route.Composed).Branches() {
		to, err := b.openBranch(way.Endpoint, path)
		if err != nil {
			return nil, err
		}

		branch.To = append(branch.To, to)
		branch.answersCaller = branch.answersCaller || way.Endpoint.SinkCapabilities().Replies || to.answersCaller

		if branch.request != nil {
			// Without a caller, it gets refusals anyway. Their metadata changes only if it reads the status.
			replies, isChecked := checksBeforeReply(way.Endpoint)
			branch.forwardsStatus = slices.Contains(steppath.ReadBy(way.Endpoint).Metadata, fault.RequestStatusKey) || replies && isChecked
		}
	}

	return branch, nil
}

// checksBeforeReply reports whether an output replies to the caller, and whether each way to a reply reads the error
// of a request. Otherwise a caller could get its refused message back as a success.
func checksBeforeReply(e *route.Endpoint) (replies, isChecked bool) {
	count := func(e *route.Endpoint) int {
		return len(slices.DeleteFunc(steppath.ReadBy(e).Metadata, func(key string) bool { return key != fault.RequestErrorKey }))
	}

	own := count(e)
	composed, isComposed := e.Config.(route.Composed)

	if !isComposed {
		return e.SinkCapabilities().Replies, own > 0
	}

	_, isRequest := e.Config.(route.Requester) // its ways read the errors of another request
	isChecked = !isRequest

	for _, way := range composed.Branches() {
		wayReplies, isWayChecked := checksBeforeReply(way.Endpoint)
		if replies, isChecked = replies || wayReplies, isChecked && (isWayChecked || !wayReplies); !isRequest {
			own -= count(way.Endpoint)
		}
	}

	return replies, isChecked || own > 0
}

// mayPassTurns reports whether the records of other ordered legs are never the leg's own, so that it
// may commit a position after them. In a fanout, its filter might accept them in the next run. A packed
// message may have records from before them.
func (l *Leg) mayPassTurns(types route.Types) bool {
	isChosen := slices.ContainsFunc(l.Through, func(e *route.Endpoint) bool {
		_, chooses := e.Config.(route.Chooser)
		return chooses
	})
	packs := slices.ContainsFunc(l.Endpoint.Middlewares, func(m route.Middleware) bool {
		t, ok := types.Middleware(m.Type)
		return ok && t.Capabilities(m.Config).Packs
	})

	return l.isOrdered && isChosen && !l.SkipsNothing && !packs
}

// openRequest opens the service of a request.
func (b *runtimeBuilder) openRequest(branch *Branch, service route.OutputLeg) error {
	sink, err := b.cfg.Registry.RequestSink(*service.Endpoint, b.rt.Spec, b.cfg.Env)
	if branch.request, err = keep(b, sink, err); err != nil {
		return err
	}

	if len(service.Through) > 1 {
		// A service must not mistake a record's second request for a retry of the first.
		branch.requestLeg = b.uniqueName("request-" + service.Endpoint.Fingerprint())
	}

	stages, err := b.openStages(service.Endpoint.Middlewares, service.DeadLetters())
	branch.Stages = append(branch.Stages, stages...)
	branch.tracedRequest = b.traceOutput(service, cmp.Or(branch.requestLeg, "request.to"))
	branch.requestPolicy = b.cfg.Registry.WritePolicy(b.rt.Spec, service)
	return err
}

func (b *runtimeBuilder) uniqueName(name string) string {
	for slices.Contains(b.names, name) {
		name += "+"
	}

	b.names = append(b.names, name)
	return name
}

func (b *runtimeBuilder) openStages(list []route.Middleware, dlq *route.Endpoint) ([]connectors.Stage, error) {
	var stages []connectors.Stage
	for i := range slices.Backward(list) {
		opened, err := b.cfg.Registry.Stages(b.rt.Spec, list[i:i+1], cmp.Or(dlq, b.fallback.endpoint), b.cfg.Env)
		for _, stage := range opened {
			listed := ListedStage{Stage: stage, Middleware: &list[i]}
			if isPure(list[i].Capabilities()) {
				listed.share = b.rt.share
			}

			b.opened, stages = append(b.opened, stage), append(stages, listed)
		}

		if err != nil {
			return stages, err
		}
	}

	return stages, nil
}

func (b *runtimeBuilder) openDeadLetters(e *route.Endpoint) (DeadLetterSink, error) {
	if e == nil {
		return b.fallback, nil
	}

	sink, err := b.cfg.Registry.DeadLetterSink(*e, b.rt.Spec, b.cfg.Env)
	if sink, err = keep(b, sink, err); err != nil {
		return DeadLetterSink{}, cause.At(cause.DeadLetters, fmt.Errorf("dlq: %w", err))
	}

	stages, err := b.openStages(e.Middlewares, nil)
	return DeadLetterSink{Sink: sink, endpoint: e, stages: stages}, err
}

// Close closes runtimes that are still in use by attempts that never ended, and waits for the last spans.
func (rs *Pool) Close() {
	defer rs.AwaitFlushes()

	rs.mu.Lock()
	open := rs.open
	rs.open = map[Key]*runtimeEntry{}
	rs.mu.Unlock()
	for _, entry := range open {
		select {
		case entry.buildTurn <- struct{}{}:
			if entry.rt != nil {
				entry.rt.Close()
			}

			<-entry.buildTurn
		default:
		}
	}
}

// DeadLetterSink is a dlq. Its zero value is a route without one.
type DeadLetterSink struct {
	connectors.Sink
	endpoint *route.Endpoint
	stages   []connectors.Stage
	Entries  pipeline.Entries // of Runtime.Stages, in the dlq of the route
}

// NewLetters returns the DeadLetters of a run. They open the dlq when the first letter arrives.
func (d DeadLetterSink) NewLetters(claim connectors.Claim) *pipeline.DeadLetters {
	if d.Sink == nil {
		return nil
	}

	claim = WithOwnCalls(claim)
	return &pipeline.DeadLetters{Gate: claim.Gate, Unfenced: claim.Unfenced, Stages: d.stages, Endpoint: d.endpoint, Replayable: d.isReplayable(), RouteEntries: d.Entries, Open: func(ctx context.Context) (connectors.PlainWriter, error) {
		claim.Leg, claim.Record = connectors.LegDeadLetters, checkpoint.Record{}
		return connectors.OpenPlain[connectors.PlainWriter](ctx, d.Sink, claim, d.endpoint.Type+" cannot take dead letters", "use another endpoint for the dlq")
	}}
}
