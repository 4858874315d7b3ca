package route

import (
	"slices"
	"time"
)

// Spec is a decoded and validated route, with all defaults.
type Spec struct {
	Name        string
	Description string
	Enabled     bool
	Input       Endpoint
	Output      Endpoint

	// Concurrency is the number of middleware workers; order is kept. See also SetsConcurrency.
	Concurrency int
	// Partitions is the number of consumers of a queue.
	Partitions int
	// BatchSize is the maximum number of messages a batch holds.
	BatchSize int
	// ExitOnEmpty ends the route at the end of its input.
	ExitOnEmpty bool
	// Schedule is nil if the route runs all the time. Otherwise ExitOnEmpty is set.
	Schedule *Schedule
	// FaithfulCopy keeps all properties of a message between brokers and backups.
	FaithfulCopy bool
	// FilterMode is "" if the route names none.
	FilterMode FilterMode
	// RequiredDelivery refuses a weaker route ("" = anything goes).
	RequiredDelivery Guarantee

	// CheckpointStore is the URL of the store. "" is the default: a transactional sink,
	// else the coordinator.
	CheckpointStore string
	Commit          CommitMode
	// CheckpointInterval is how often a position is committed if it is stored
	// separately.
	CheckpointInterval time.Duration
	SharedStorage      bool
	Placement          Placement
	ExistingParts      string // fail (default) or skip
	Roll               Roll
	OnError            OnError
	MaxRecordBytes     int64
	// ReconnectInterval and GiveUpAfter bound the back-off on connection errors.
	ReconnectInterval time.Duration
	GiveUpAfter       time.Duration

	// Outbox is set in both halves of a route with delivery_mode: shared_outbox.
	Outbox *Outbox

	// AllowFaultInjection enables the middleware random_panic.
	AllowFaultInjection bool

	// Access limits the files, addresses and variables that the route may use on this
	// node. nil allows all.
	Access *Access

	// hasLocalStore: checkpoint_store is on the disk of a node.
	hasLocalStore bool
	// inputCapabilities are those of Input.
	inputCapabilities SourceCapabilities
	// keptDefaults is the result of KeptDefaults.
	keptDefaults []string
	// secrets is nil if the route refers to none.
	secrets *secretReferences
	// source is the route as it was decoded, for Normalized and Masked.
	source *node
}

// SetsConcurrency reports whether the route has a value for concurrency, even if that is 1.
// Without one, pure steps get as many workers as they can use.
func (s *Spec) SetsConcurrency() bool {
	return s.source == nil || FirstDefaults{source: s.source}.IsSet("concurrency")
}

// Endpoint is one side of a route: the type's name, its decoded config and the
// middlewares beside it. A record passes them from last to first, so a list of steps is reversed.
type Endpoint struct {
	Type        string
	Config      any
	Middlewares []Middleware
	// Where is file:line:column of the endpoint's name, for messages.
	Where string
	// Name is the name of its leg, if the endpoint is part of a composed output and has one.
	Name string

	source *node
	title  string
	sink   SinkCapabilities
	// sendsTo is the drainer, if the endpoint writes to an outbox.
	sendsTo *Spec
}

// SinkCapabilities returns what the type of an output declared for this configuration when it was decoded.
func (e *Endpoint) SinkCapabilities() SinkCapabilities { return e.sink }

// Middleware is one decoded middleware.
type Middleware struct {
	Type   string
	Config any
	Where  string

	source       *node
	capabilities MiddlewareCapabilities
}

// Capabilities returns what the type declared for this configuration when it was decoded.
func (m Middleware) Capabilities() MiddlewareCapabilities { return m.capabilities }

// Placement selects the nodes that may run partitions of a route. The zero value
// selects all.
type Placement struct {
	Labels  map[string]string // a node must have them all
	Exclude []string          // names of nodes
}

// Roll limits the size of a part. The first limit that is reached applies.
type Roll struct {
	Bytes   int64         // 64 MiB
	Records int64         // 1,000,000
	Age     time.Duration // 10 s
}

// CommitMode selects where the position is stored.
type CommitMode string

const (
	CommitAuto          CommitMode = "auto"
	CommitTransactional CommitMode = "transactional"
	CommitSeparate      CommitMode = "separate"
)

// OnError selects what happens to a record that cannot be processed.
type OnError string

const (
	// OnErrorStop stops the partition before the record (default).
	OnErrorStop OnError = "stop"
	// OnErrorDrop drops the record and counts it.
	OnErrorDrop OnError = "drop"
	// OnErrorDLQ sends the record to the dlq of the output, which sets it.
	OnErrorDLQ OnError = "dlq"
)

// DeadLetterer is the config of a middleware with an endpoint for dead letters.
type DeadLetterer interface{ DeadLetters() *Endpoint }

// DeadLetters returns the dlq of the route, nil if there is none.
func (s *Spec) DeadLetters() *Endpoint {
	for _, m := range s.Output.Middlewares {
		if d, ok := m.Config.(DeadLetterer); ok {
			return d.DeadLetters()
		}
	}

	return nil
}

// HasAnyDLQ reports whether the route, one of its outputs or the service of a request has a dlq.
func (s *Spec) HasAnyDLQ() bool {
	return slices.ContainsFunc(s.Output.nestedMiddlewares(), func(m Middleware) bool {
		_, ok := m.Config.(DeadLetterer)
		return ok
	})
}

// HasMiddleware reports whether either side has a middleware of one of the types.
func (s *Spec) HasMiddleware(types ...string) bool {
	return s.Input.hasMiddleware(types...) || s.Output.hasMiddleware(types...)
}

func (e *Endpoint) hasMiddleware(types ...string) bool {
	return slices.ContainsFunc(e.Middlewares, func(m Middleware) bool { return slices.Contains(types, m.Type) })
}

// WritesCSV reports whether any output writes CSV.
func (s *Spec) WritesCSV() bool {
	if drainer := s.Output.sendsTo; drainer != nil {
		return drainer.WritesCSV()
	}

	return slices.ContainsFunc(s.Outputs(), func(leg OutputLeg) bool { return leg.Endpoint.isCSV() })
}

func (e *Endpoint) isCSV() bool {
	config, ok := e.Config.(CSVReporter)
	return ok && config.IsCSV()
}

// ReadsFields reports whether the endpoint or its middlewares look at the fields of payloads, and
// so have no use for the blank lines of a file. Its branches don't count.
func (e *Endpoint) ReadsFields(side Side) bool {
	if drainer := e.sendsTo; drainer != nil {
		return drainer.Output.ReadsFields(side) || drainer.HasOnlyTypedOutputs()
	}

	config, isSwitch := e.Config.(*SwitchConfig)
	return isSwitch && len(config.When) > 0 || side == Output && e.isCSV() ||
		slices.ContainsFunc(e.Middlewares, func(m Middleware) bool { return m.capabilities.ReadsFields })
}

// Guarantee of a route, weakest first.
type Guarantee string

const (
	AtMostOnce      Guarantee = "at-most-once"
	AtLeastOnce     Guarantee = "at-least-once"
	EffectivelyOnce Guarantee = "effectively-once"
	ExactlyOnce     Guarantee = "exactly-once"
)
