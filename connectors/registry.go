package connectors

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Env is what connectors need besides their configuration.
type Env struct {
	// Node is the name of this node, for node locality.
	Node string
	// DataDir is the data directory of this node, "" for tools without one.
	DataDir string
	Budget  *message.Budget
	// ConsumerID replaces the uid of the route in the names by which a broker knows its consumers.
	// Repeated copies set it, because each of them is a new route.
	ConsumerID string
	// Scope holds what the routes of this node share; nil is the default scope of the process.
	Scope *Scope
}

// Type is an endpoint type with its constructors. They get the decoded configuration, a
// pointer made by NewConfig, and don't connect.
type Type struct {
	route.EndpointType
	NewSource func(config any, site Site) (Source, error)
	NewSink   func(config any, site Site) (Sink, error)
	// Diagnose recognizes the errors of the type's driver by their types and codes, for Registry.Diagnose. It
	// also gets the errors of all other systems. It may be nil.
	Diagnose func(err error) cause.Cause
	// OwnState names what an endpoint keeps for mqb in a server, such as a table of positions, so that mqbctl doctor
	// can check its durability. It doesn't connect, and may be nil.
	OwnState func(config any, site Site) []StateServer
	// Manual is for built-in types. Only builtin.Registry shows it, since the pages of other programs can't
	// link to mqb's guides. Other types set ManualPage and TestedAgainst.
	Manual Manual
}

// Manual is the place of a built-in type in mqb's own manual.
type Manual struct {
	// Guide is the file in docs/guides that shows the endpoint, or "".
	Guide string
	// TestedAgainst is as in route.EndpointType.
	TestedAgainst string
}

// Site says where a component is used: in which route, and in which role. Its methods connect and
// read files within the limits of the node.
type Site struct {
	Spec *route.Spec
	// Leg is the name of an output (route.OutputLeg) or LegDeadLetters, and "" for the input
	// and for middlewares.
	Leg string
	// DeadLetters is the dlq of this output, or nil.
	DeadLetters *route.Endpoint
	// OnError is what happens to a record that a middleware refuses.
	OnError route.OnError
	// IsNested is set for an input that another input reads, see NewSource.
	IsNested bool
	// Replays is set for a middleware if its input reads records again at the same positions.
	Replays bool
	Env     Env

	registry *Registry
	secrets  *sync.Map // by file name, see ReadSecret
}

// NewSink builds an endpoint that a component uses, such as the service that a middleware
// calls.
func (s Site) NewSink(e route.Endpoint) (Sink, error) {
	return s.registry.RequestSink(e, s.Spec, s.Env)
}

// NewSource builds an input that a component reads. The input sees the spec of the route with
// itself as the input.
func (s Site) NewSource(e route.Endpoint) (Source, error) {
	spec := *s.Spec
	spec.Input = e
	return s.registry.newSource(Site{Spec: &spec, Env: s.Env, IsNested: true})
}

// Middleware changes batches in place. Each partition run has its own instance, which is used by one
// goroutine at a time.
type Middleware interface {
	// Process may drop messages (Batch.Keep) and change their payloads and metadata. A
	// *RowsError names bad messages. Any other error ends the run. Process may wait, for
	// example in a limiter, but must return when ctx ends.
	Process(ctx context.Context, batch *message.Batch) error
	Close() error
}

// Settler is a Middleware that has to know what is durable. A run with a Settler never serves
// callers concurrently, since those records have no positions.
type Settler interface {
	Middleware
	// Settle says that everything before position is durable. It has the rules of
	// Reader.Settle, and is called before it: after an error, the source isn't told. So the
	// middleware learns of a record before the source forgets it.
	Settle(ctx context.Context, position message.Position) error
}

// Holder is a Middleware that holds messages back, for example until others arrive. It removes
// them from the batch and from Batch.Read, and counts them there again when it passes them on.
// While it holds messages, Batch.End is at most the position before the first of them.
// Batch.Limit is the position before the first message that it held when Process was called. A
// run with a Holder never serves callers concurrently.
type Holder interface {
	Middleware
	// Due returns the deadline for the next call to Process. If no batch arrives by then, Process gets an
	// empty one. Due is zero if nothing is held.
	Due() time.Time
	// Held returns the number of messages that are held.
	Held() int
	// Expire makes all held messages due, because no others will arrive.
	Expire()
}

// Stage is a configured middleware. All runs of a route on a node share it, with its
// connections. It is safe for concurrent use.
type Stage interface {
	// Open returns the middleware of one worker of a run.
	Open(ctx context.Context, claim Claim) (Middleware, error)
	Close() error
}

// StageFunc is a Stage without connections.
type StageFunc func() Middleware

// Open implements Stage.
func (f StageFunc) Open(context.Context, Claim) (Middleware, error) { return f(), nil }

// Close implements Stage.
func (f StageFunc) Close() error { return nil }

// MiddlewareType is a middleware type. New creates a stage that batches pass.
// ConfigureWrites changes how the output is written.
type MiddlewareType struct {
	route.MiddlewareType
	New func(config any, site Site) (Stage, error)
	// NewPreview is New for a preview, beside the running route. Its stage must change nothing outside of
	// site.Env.Scope. Without it, the records of a preview stop before the middleware.
	NewPreview func(config any, site Site) (Stage, error)
	// ConfigureWrites is called in the order in which the output lists its middlewares,
	// innermost first.
	ConfigureWrites func(config any, s *WritePolicy)
	// NeedsPayload reports whether the middleware has no use for a tombstone. Tombstones then go around it, and keep
	// their places among the other messages. It may be nil. A Holder and an Answerer can't have it.
	NeedsPayload func(config any) bool
	// OwnState is as in Type.
	OwnState func(config any, site Site) []StateServer
}

// Registry holds all endpoint and middleware types of the binary. It doesn't change after
// the start. It implements route.Types.
type Registry struct {
	endpoints   map[string]Type
	middlewares map[string]MiddlewareType
	stores      []checkpoint.Type
	access      *route.Access
}

// WithAccess returns a registry whose routes obey the access rules.
func (r *Registry) WithAccess(rules *route.Access) *Registry {
	limited := *r
	limited.access = rules
	return &limited
}

// Access implements route.Limited.
func (r *Registry) Access() *route.Access { return r.access }

// NewRegistry creates a registry, which also has the composed outputs. It panics like With. But it
// takes endpoint types without any constructor or without any declaration, for programs that only
// decode routes or only open them.
func NewRegistry(endpoints []Type, middlewares []MiddlewareType) *Registry {
	r := &Registry{endpoints: map[string]Type{}, middlewares: map[string]MiddlewareType{}}
	for _, t := range route.ComposedTypes() {
		r.endpoints[t.Name] = Type{EndpointType: t}
	}

	checkTypes(slices.DeleteFunc(slices.Clone(endpoints), Type.isHalf), middlewares)
	return r.addTypes(endpoints, middlewares)
}

// With returns a registry that also has these types, for programs that add their own to the
// built-in ones. It panics if two types have the same name and neither yields, or if a type
// contradicts itself: for example, it declares Sink and has no NewSink.
func (r *Registry) With(endpoints []Type, middlewares []MiddlewareType) *Registry {
	checkTypes(endpoints, middlewares)
	return r.addTypes(endpoints, middlewares)
}

func checkTypes(endpoints []Type, middlewares []MiddlewareType) {
	for _, t := range endpoints {
		if err := t.contradiction(); err != nil {
			panic(fmt.Sprintf("connectors: endpoint %q %v", t.Name, err))
		}
	}

	for _, t := range middlewares {
		if err := t.contradiction(); err != nil {
			panic(fmt.Sprintf("connectors: step %q %v", t.Name, err))
		}
	}
}

func (r *Registry) addTypes(endpoints []Type, middlewares []MiddlewareType) *Registry {
	out := *r
	out.endpoints, out.middlewares = maps.Clone(r.endpoints), maps.Clone(r.middlewares)
	for _, t := range endpoints {
		if _, twice := out.endpoints[t.Name]; twice {
			panic(fmt.Sprintf("connectors: endpoint %q registered twice", t.Name))
		}

		out.endpoints[t.Name] = t
	}

	for _, t := range middlewares {
		first, twice := out.middlewares[t.Name]
		if twice && first.Yields == t.Yields {
			panic(fmt.Sprintf("connectors: step %q registered twice", t.Name))
		}

		if !twice || first.Yields {
			out.middlewares[t.Name] = t
		}
	}

	return &out
}

// WithStores returns a registry whose routes can use these checkpoint stores.
func (r *Registry) WithStores(stores ...checkpoint.Type) *Registry {
	out := *r
	out.stores = stores
	return &out
}

// StoreTypes implements route.Stores.
func (r *Registry) StoreTypes() []route.StoreType {
	return lists.Map(r.stores, func(t checkpoint.Type) route.StoreType { return t.StoreType })
}

// OpenStore opens a checkpoint store by its URL.
func (r *Registry) OpenStore(ctx context.Context, url string) (checkpoint.Store, error) {
	scheme, _, _ := strings.Cut(url, "://")
	for _, t := range r.stores {
		if slices.Contains(t.Schemes, scheme) {
			return t.Open(ctx, url)
		}
	}

	return nil, Permanent(fmt.Errorf("checkpoint_store %s: not supported yet", route.MaskURL(url)), "use the default, or postgres://")
}

// Endpoint implements route.Types.
func (r *Registry) Endpoint(name string) (route.EndpointType, bool) {
	t, ok := r.endpoints[name]
	return t.EndpointType, ok
}

// Middleware implements route.Types.
func (r *Registry) Middleware(name string) (route.MiddlewareType, bool) {
	t, ok := r.middlewares[name]
	return t.MiddlewareType, ok
}

// EndpointNames implements route.Types. It leaves out the store of outboxes, which no route can name.
func (r *Registry) EndpointNames() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.endpoints)), func(name string) bool { return name == route.OutboxType })
}

// MiddlewareNames implements route.Types.
func (r *Registry) MiddlewareNames() []string { return slices.Sorted(maps.Keys(r.middlewares)) }

// Source builds the source of a route.
func (r *Registry) Source(spec *route.Spec, env Env) (Source, error) {
	spec, err := WithSecrets(spec)
	if err != nil {
		return nil, err
	}

	return r.newSource(Site{Spec: spec, Env: env})
}

func (r *Registry) newSource(site Site) (Source, error) {
	spec := site.Spec
	t, ok := r.endpoints[spec.Input.Type]
	if !ok || t.NewSource == nil {
		return nil, Permanent(fmt.Errorf("route %s: %q cannot be an input", spec.Name, spec.Input.Type), "")
	}

	site.registry, site.secrets = r, new(sync.Map)
	return t.NewSource(spec.Input.Config, site)
}

// Sink builds the sink of one output of a route.
func (r *Registry) Sink(spec *route.Spec, leg route.OutputLeg, env Env) (Sink, error) {
	spec, leg, err := legWithSecrets(spec, leg)
	if err != nil {
		return nil, err
	}

	return r.newSink(*leg.Endpoint, Site{Spec: spec, Leg: leg.Name, DeadLetters: leg.DeadLetters(), Env: env})
}

// DeadLetterSink builds the sink of a dlq.
func (r *Registry) DeadLetterSink(e route.Endpoint, spec *route.Spec, env Env) (Sink, error) {
	return r.newSink(e, Site{Spec: spec, Leg: LegDeadLetters, Env: env})
}

// RequestSink builds the sink of a service that answers.
func (r *Registry) RequestSink(e route.Endpoint, spec *route.Spec, env Env) (Sink, error) {
	return r.newSink(e, Site{Spec: spec, Env: env})
}

func (r *Registry) newSink(e route.Endpoint, site Site) (Sink, error) {
	if err := checkSecretsRead(site.Spec); err != nil {
		return nil, err
	}

	t, ok := r.endpoints[e.Type]
	if !ok || t.NewSink == nil {
		return nil, Permanent(fmt.Errorf("route %s: %q can't be an output", site.Spec.Name, e.Type), "")
	}

	site.registry, site.secrets = r, new(sync.Map)
	sink, err := t.NewSink(e.Config, site)
	if err != nil {
		return nil, err
	}

	if err := t.DeclaredOutput(e.Config, site.Leg).Check(Opened{Sink: sink}); err != nil {
		_ = sink.Close()
		return nil, err
	}

	return sink, nil
}

// WritePolicy collects what the middlewares of a route configure for the writes of a leg.
func (r *Registry) WritePolicy(spec *route.Spec, leg route.OutputLeg) WritePolicy {
	var s WritePolicy
	for _, m := range slices.Concat(spec.Input.Middlewares, leg.Middlewares()) {
		if t, ok := r.middlewares[m.Type]; ok && t.ConfigureWrites != nil {
			t.ConfigureWrites(m.Config, &s)
		}
	}

	return s
}

// Workers returns how many chains of middlewares may run concurrently: the concurrency of
// the route, or 1 if a middleware limits the rate or depends on earlier messages.
func (r *Registry) Workers(spec *route.Spec) int {
	workers := spec.Concurrency
	for _, m := range slices.Concat(spec.Input.Middlewares, spec.Output.Middlewares) {
		t, ok := r.middlewares[m.Type]
		if !ok {
			continue
		}

		c := t.Capabilities(m.Config)
		if t.New != nil && (c.Remembers || c.Stateful || c.Serial || c.Shape == route.ShapeHold) {
			return 1
		}

		workers = max(workers, c.Workers)
	}

	return min(max(workers, 1), maxWorkers)
}

// maxWorkers bounds how many batches of a partition are in its middlewares.
const maxWorkers = 256

// Stages returns the stages of middlewares in the order in which they run. As in mq-bridge, the last
// one listed runs first, on both sides. dlq receives the records that they refuse, and may be nil. The
// caller closes what was returned, even after an error.
func (r *Registry) Stages(spec *route.Spec, middlewares []route.Middleware, dlq *route.Endpoint, env Env) (out []Stage, err error) {
	if err := checkSecretsRead(spec); err != nil {
		return nil, err
	}

	site := Site{Spec: spec, OnError: spec.OnError, Env: env, registry: r, secrets: new(sync.Map)}
	switch input := r.endpoints[spec.Input.Type]; {
	case dlq != nil:
		site.OnError = route.OnErrorDLQ
	case input.Source != nil && input.Source(spec.Input.Config).Callers:
		site.OnError = route.OnErrorDrop // the route continues after a refused record
	}

	if input := r.endpoints[spec.Input.Type]; input.Source != nil {
		site.Replays = input.Source(spec.Input.Config).Resume == route.ResumeAtPosition
	}

	for _, m := range slices.Backward(middlewares) {
		t, ok := r.middlewares[m.Type]
		if !ok {
			return out, Permanent(fmt.Errorf("route %s: unknown step %q", spec.Name, m.Type), "")
		}

		declared := Declared{Type: m.Type, Middleware: t.Capabilities(m.Config)}
		if t.New == nil && declared.Middleware.SetsID {
			return out, Permanent(fmt.Errorf("route %s: %s declares SetsID, but has no New", spec.Name, m.Type), "add the constructor, or remove the declaration")
		}

		if t.New == nil {
			continue
		}

		stage, err := t.New(m.Config, site)
		if err != nil {
			return out, Permanent(fmt.Errorf("route %s: %s: %w", spec.Name, m.Type, err), "")
		}

		if t.NeedsPayload != nil && t.NeedsPayload(m.Config) {
			stage = bypassStage{stage}
		}

		out = append(out, checkStage(stage, declared))
	}

	return out, nil
}

// CheckOutputs connects to all outputs of a route, and changes nothing.
func (r *Registry) CheckOutputs(ctx context.Context, spec *route.Spec, env Env) error {
	spec, err := WithSecrets(spec)
	if err != nil {
		return err
	}

	for _, leg := range spec.Outputs() {
		if err := checkSink(ctx)(r.Sink(spec, leg, env)); err != nil {
			return describeLeg(leg, err)
		}

		for _, through := range leg.Through {
			if request, ok := through.Config.(route.Requester); ok {
				if err := checkSink(ctx)(r.RequestSink(*request.Request(), spec, env)); err != nil {
					return fmt.Errorf("request: %w", err)
				}
			}
		}
	}

	return nil
}

// CheckLoad refuses an input with several partitions if the output makes all rows visible
// together: each partition has its own transaction.
func (r *Registry) CheckLoad(ctx context.Context, spec *route.Spec, source Source) error {
	if t, ok := r.endpoints[spec.Output.Type]; !ok || t.Sink == nil || !t.Sink(spec.Output.Config).Load {
		return nil
	}

	partitions, err := source.Partitions(ctx)
	if err != nil {
		return err
	}

	if len(partitions) > 1 {
		return Permanent(fmt.Errorf("route %s: load_mode needs an input with one partition, and %s has %d, such as %s and %s", spec.Name, spec.Input.Type, len(partitions), partitions[0].ID, partitions[1].ID),
			"list them as endpoints of a sequence, which reads one after the other")
	}

	return nil
}

// CheckDeadLetters connects to the dlqs of a route, and changes nothing.
func (r *Registry) CheckDeadLetters(ctx context.Context, spec *route.Spec, env Env) error {
	spec, err := WithSecrets(spec)
	if err != nil {
		return err
	}

	for _, leg := range spec.Outputs() {
		if dlq := leg.DeadLetters(); dlq != nil {
			if err := checkSink(ctx)(r.DeadLetterSink(*dlq, spec, env)); err != nil {
				return describeLeg(leg, fmt.Errorf("dlq: %w", err))
			}
		}
	}

	return nil
}

func checkSink(ctx context.Context) func(Sink, error) error {
	return func(sink Sink, err error) error {
		if err != nil {
			return err
		}

		return errors.Join(sink.Check(ctx), sink.Close())
	}
}

func describeLeg(leg route.OutputLeg, err error) error {
	if leg.Through == nil {
		return err
	}

	return fmt.Errorf("%s: %w", leg.Name, err)
}
