package actors

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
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
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func formatNumber(n int64) string { return strconv.FormatInt(n, 10) }

// runtime holds what the partitions of one route generation share on this node: clients and
// stores. The first partition creates it, the last one closes it.
type runtime struct {
	// key has the generation of spec. The claim of a run may be of a later one, see finishOlderPromise.
	key     runtimeKey
	spec    *route.Spec
	source  connectors.Source
	stages  []connectors.Stage // before the output
	workers int                // number of concurrent middleware chains
	share   *sparecpu.Share    // of the node's CPUs
	legs    []*legRuntime      // one for each of spec.Outputs
	output  *branchRuntime     // nil if the output isn't composed
	store   checkpoint.Store   // of the route's record
	// stores starts with the store of the legs that keep no record themselves, followed by those of the others.
	stores    []checkpoint.Store
	inference route.Inference
	varies    bool            // see pipeline.Config
	tracer    *tracing.Tracer // nil without traces

	loggedRounding *roundedValues // counts partitions; copies of the runtime share it

	// deadLetters takes records that are refused before the output.
	deadLetters deadLetterSink
	entries     []replayEntry // in the order of the route
	close       func()
}

// legRuntime is one output of a route.
type legRuntime struct {
	route.OutputLeg
	sink         connectors.Sink
	writePolicy  connectors.WritePolicy
	deadLetters  deadLetterSink
	store        checkpoint.Store
	skipsNothing bool
	isOrdered    bool
	passesTurns  bool
	choiceKeys   []string // of the switches above it
	traced       *tracing.Endpoint
}

// branchRuntime is a part of a composed output.
type branchRuntime struct {
	stages         []connectors.Stage
	entries        pipeline.Entries
	leg            *legRuntime // nil if the branch leads to others
	request        connectors.Sink
	requestPolicy  connectors.WritePolicy
	requestLeg     string // gives the requests their own ids
	tracedRequest  *tracing.Endpoint
	answersCaller  bool
	hasRequestDLQ  bool
	forwardsStatus bool           // see pipeline.Branch
	deadLetters    deadLetterSink // zero for that of the route
	sharesDLQ      bool           // with another branch of a fanout
	choiceKey      string
	varies         bool
	choose         func(batch *message.Batch, i int) (int, error)
	newRouter      func(*slog.Logger) *changes.Router // nil for a leg
	to             []*branchRuntime
}

type runtimeKey struct {
	uid        string
	generation uint64
	secrets    route.SecretsVersion
}

type runtimes struct {
	cfg     Config
	flushes sync.Map // see flushTraces
	turns   *sparecpu.Turns
	// fallback is the dlq of the steps that have none. Only a replay may have it.
	fallback deadLetterSink

	mu   sync.Mutex
	open map[runtimeKey]*runtimeEntry
}

type runtimeEntry struct {
	// buildTurn holds one token while a partition builds the runtime for all others. The
	// others can be stopped while they wait for it.
	buildTurn chan struct{}
	rt        *runtime
	refs      int
}

func newRuntimes(cfg Config) *runtimes {
	return &runtimes{cfg: cfg, turns: sparecpu.NewTurns(sparecpu.CPUs), open: map[runtimeKey]*runtimeEntry{}}
}

// acquire returns the runtime of a route generation and a function that releases it. It reads the route's
// secrets again. New ones get a new runtime, while the partitions that still run keep theirs.
func (rs *runtimes) acquire(ctx context.Context, uid string, generation uint64, spec *route.Spec) (*runtime, func(), error) {
	spec, err := connectors.WithSecrets(spec)
	if err != nil {
		return nil, nil, err
	}

	key := runtimeKey{uid, generation, spec.SecretsVersion()}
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
			entry.rt.close()
		}
	}
	if err := wait.Send(ctx, entry.buildTurn, struct{}{}); err != nil {
		release()
		return nil, nil, err
	}

	defer func() { <-entry.buildTurn }()
	if entry.rt == nil {
		rt, err := rs.buildRuntime(ctx, spec)
		if err != nil {
			release()
			return nil, nil, err
		}

		rt.key, entry.rt = key, rt
	}

	return entry.rt, sync.OnceFunc(release), nil
}

func (rs *runtimes) buildRuntime(ctx context.Context, spec *route.Spec) (*runtime, error) {
	b := runtimeBuilder{cfg: &rs.cfg, fallback: rs.fallback, rt: &runtime{loggedRounding: new(roundedValues), spec: spec, share: rs.turns.NewShare()}}
	b.rt.close = sync.OnceFunc(func() {
		rs.flushTraces(b.rt.tracer)
		b.closeAll()
	})

	if err := panics.Guard(func() error { return b.openRoute(ctx) })(); err != nil {
		b.rt.close()
		return nil, err
	}

	b.rt.nameEntries()
	b.rt.output.walk(b.rt.markSharedDLQs)

	return b.rt, nil
}

// runtimeBuilder opens a runtime, and closes what it has opened in reverse.
type runtimeBuilder struct {
	cfg    *Config
	rt     *runtime
	opened []interface{ Close() error }
	names  []string // of uniqueName
	// fallback is that of runtimes.
	fallback deadLetterSink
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
	source, err := registry.Source(rt.spec, env)
	if rt.source, err = keep(b, source, err); err != nil {
		return cause.At(cause.Input, err)
	}

	dlq := rt.spec.DeadLetters()
	for _, side := range [][]route.Middleware{rt.spec.Input.Middlewares, rt.spec.Output.Middlewares} {
		stages, err := b.openStages(side, dlq)
		if err != nil {
			return cause.At(cause.Step, err)
		}

		rt.stages = append(rt.stages, stages...)
	}

	rt.workers, rt.inference = registry.Workers(rt.spec), route.Infer(rt.spec, registry)
	rt.varies = route.VariesAt(rt.spec, []*route.Endpoint{&rt.spec.Output}, registry)
	if rt.deadLetters, err = b.openDeadLetters(dlq); err != nil {
		return err
	}

	outputs := rt.spec.Outputs()
	for _, output := range outputs {
		leg := &legRuntime{OutputLeg: output, writePolicy: registry.WritePolicy(rt.spec, output), isOrdered: output.IsOrdered(rt.spec, registry)}
		sink, err := registry.Sink(rt.spec, output, env)
		if leg.sink, err = keep(b, sink, err); err != nil {
			return cause.Mark(err, cause.Cause{Side: cause.Output, Leg: leg.shownName()})
		}

		if leg.deadLetters, err = b.openDeadLetters(leg.DeadLetters()); err != nil {
			return err
		}

		leg.traced = b.traceOutput(output, output.Name)
		rt.legs = append(rt.legs, leg)
	}

	if err := b.openStores(ctx); err != nil {
		return cause.At(cause.Store, fmt.Errorf("open checkpoint store: %w", err))
	}

	if outputs[0].Through != nil {
		if rt.output, err = b.openBranch(&rt.spec.Output, nil); err != nil {
			return err
		}
	}

	return b.openTracer()
}

// openStores opens the stores of the records. A transactional leg keeps its own record. All
// other records are in the route's store.
func (b *runtimeBuilder) openStores(ctx context.Context) (err error) {
	rt := b.rt
	store, err := openStore(ctx, b.cfg.Registry, rt.spec, b.cfg.Env, b.cfg.Coordinator, b.cfg.Keys)
	if rt.store, err = keep(b, store, err); err != nil {
		return err
	}

	rt.stores = []checkpoint.Store{rt.store}
	for _, leg := range rt.legs {
		leg.store = rt.store
		if tx, ok := leg.sink.(connectors.TxSink); ok {
			if leg.store, err = tx.Store(ctx); err != nil {
				return cause.Mark(err, cause.Cause{Side: cause.Output, Leg: leg.shownName()})
			}

			rt.stores = append(rt.stores, leg.store)
		}
	}

	if rt.legs[0].Through == nil {
		rt.store = rt.legs[0].store
	}

	return nil
}

// storeSide returns the part of the route that keeps its record.
func (rt *runtime) storeSide() cause.Side {
	if _, isOwnStore := rt.legs[0].sink.(connectors.TxSink); isOwnStore && rt.output == nil {
		return cause.Output
	}

	return cause.Store
}

// openBranch opens a part of a composed output. through lists the outputs above it.
func (b *runtimeBuilder) openBranch(e *route.Endpoint, through []*route.Endpoint) (branch *branchRuntime, err error) {
	spec, registry := b.rt.spec, b.cfg.Registry
	branch = &branchRuntime{}
	for _, leg := range b.rt.legs {
		if leg.Endpoint == e {
			branch.leg, leg.skipsNothing = leg, leg.HasChoice(route.ChoiceUnstable, spec, registry)
		}
	}

	path := append(slices.Clip(through), e)
	branch.varies = route.VariesAt(spec, path, registry)
	dlq := route.OutputLeg{Endpoint: e, Through: through}.DeadLetters()
	if e != &b.rt.spec.Output { // those of the output run in the chains of the route
		if branch.stages, err = b.openStages(e.Middlewares, dlq); err != nil {
			return nil, err
		}

		if needsBlankFilter(spec, e, through) {
			branch.stages = slices.Insert(branch.stages, 0, blankFilterStage)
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
			for _, leg := range b.rt.legs {
				if slices.Contains(leg.Through, e) {
					leg.choiceKeys = append(leg.choiceKeys, branch.choiceKey)
				}
			}
		}
	}

	for _, way := range e.Config.(route.Composed).Branches() {
		to, err := b.openBranch(way.Endpoint, path)
		if err != nil {
			return nil, err
		}

		branch.to = append(branch.to, to)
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
func (l *legRuntime) mayPassTurns(types route.Types) bool {
	isChosen := slices.ContainsFunc(l.Through, func(e *route.Endpoint) bool {
		_, chooses := e.Config.(route.Chooser)
		return chooses
	})
	packs := slices.ContainsFunc(l.Endpoint.Middlewares, func(m route.Middleware) bool {
		t, ok := types.Middleware(m.Type)
		return ok && t.Capabilities(m.Config).Packs
	})

	return l.isOrdered && isChosen && !l.skipsNothing && !packs
}

// openRequest opens the service of a request.
func (b *runtimeBuilder) openRequest(branch *branchRuntime, service route.OutputLeg) error {
	sink, err := b.cfg.Registry.RequestSink(*service.Endpoint, b.rt.spec, b.cfg.Env)
	if branch.request, err = keep(b, sink, err); err != nil {
		return err
	}

	if len(service.Through) > 1 {
		// A service must not mistake a record's second request for a retry of the first.
		branch.requestLeg = b.uniqueName("request-" + service.Endpoint.Fingerprint())
	}

	stages, err := b.openStages(service.Endpoint.Middlewares, service.DeadLetters())
	branch.stages = append(branch.stages, stages...)
	branch.tracedRequest = b.traceOutput(service, cmp.Or(branch.requestLeg, "request.to"))
	branch.requestPolicy = b.cfg.Registry.WritePolicy(b.rt.spec, service)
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
		opened, err := b.cfg.Registry.Stages(b.rt.spec, list[i:i+1], cmp.Or(dlq, b.fallback.endpoint), b.cfg.Env)
		for _, stage := range opened {
			listed := listedStage{Stage: stage, middleware: &list[i]}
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

func (b *runtimeBuilder) openDeadLetters(e *route.Endpoint) (deadLetterSink, error) {
	if e == nil {
		return b.fallback, nil
	}

	sink, err := b.cfg.Registry.DeadLetterSink(*e, b.rt.spec, b.cfg.Env)
	if sink, err = keep(b, sink, err); err != nil {
		return deadLetterSink{}, cause.At(cause.DeadLetters, fmt.Errorf("dlq: %w", err))
	}

	stages, err := b.openStages(e.Middlewares, nil)
	return deadLetterSink{Sink: sink, endpoint: e, stages: stages}, err
}

// close closes runtimes that are still in use by attempts that never ended, and waits for the last spans.
func (rs *runtimes) close() {
	defer rs.awaitFlushes()

	rs.mu.Lock()
	open := rs.open
	rs.open = map[runtimeKey]*runtimeEntry{}
	rs.mu.Unlock()
	for _, entry := range open {
		select {
		case entry.buildTurn <- struct{}{}:
			if entry.rt != nil {
				entry.rt.close()
			}

			<-entry.buildTurn
		default:
		}
	}
}

// deadLetterSink is a dlq. Its zero value is a route without one.
type deadLetterSink struct {
	connectors.Sink
	endpoint *route.Endpoint
	stages   []connectors.Stage
	entries  pipeline.Entries // of runtime.stages, in the dlq of the route
}

// newLetters returns the DeadLetters of a run. They open the dlq when the first letter arrives.
func (d deadLetterSink) newLetters(claim connectors.Claim) *pipeline.DeadLetters {
	if d.Sink == nil {
		return nil
	}

	claim = withOwnCalls(claim)
	return &pipeline.DeadLetters{Gate: claim.Gate, Unfenced: claim.Unfenced, Stages: d.stages, Endpoint: d.endpoint, Replayable: d.isReplayable(), RouteEntries: d.entries, Open: func(ctx context.Context) (connectors.PlainWriter, error) {
		claim.Leg, claim.Record = connectors.LegDeadLetters, checkpoint.Record{}
		return connectors.OpenPlain[connectors.PlainWriter](ctx, d.Sink, claim, d.endpoint.Type+" cannot take dead letters", "use another endpoint for the dlq")
	}}
}
