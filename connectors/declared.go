package connectors

import (
	"context"
	"errors"
	"fmt"
	"reflect"

	"github.com/mqbridge/mqb/route"
)

// Declared is what a type declares for one configuration. The guarantee of a route is derived from
// it, so a run checks it against what the type opens.
type Declared struct {
	Type       string
	Source     route.SourceCapabilities
	Sink       route.SinkCapabilities
	Middleware route.MiddlewareCapabilities
}

// Opened is what a type has opened. Fields that are nil aren't checked.
type Opened struct {
	Reader     Reader
	Sink       Sink
	Writer     Writer
	Middleware Middleware
}

// requirement is a capability, with the interface that provides it.
type requirement struct {
	capability string
	isDeclared bool
	provider
	// isExclusive: the interface changes how a route runs, so a type that has it should declare it.
	isExclusive bool
}

// provider says whether a component has an interface.
type provider struct {
	component     any
	interfaceName string
	hasInterface  bool
}

func providedBy[T any](component any) provider {
	_, ok := As[T](component)
	return provider{component, reflect.TypeFor[T]().String(), ok}
}

func (d Declared) requirements(opened Opened) []requirement {
	repeat := d.Sink.Repeat
	if d.Sink.Direct {
		repeat = route.RepeatDuplicates // it needs no committer
	}

	return []requirement{
		{"Callers", d.Source.Callers, providedBy[CallReader](opened.Reader), true},
		{"RepeatByTransaction", repeat == route.RepeatByTransaction, providedBy[TxSink](opened.Sink), true},
		{"RepeatByTransaction", repeat == route.RepeatByTransaction, providedBy[TxWriter](opened.Writer), true},
		{"Direct", d.Sink.Direct, providedBy[DirectWriter](opened.Writer), true},
		{"Load", d.Sink.Load, providedBy[LoadWriter](opened.Writer), true},
		{"RepeatByName", repeat == route.RepeatByName, providedBy[PartWriter](opened.Writer), true},
		{"RepeatByTruncation", repeat == route.RepeatByTruncation, providedBy[StatefulWriter](opened.Writer), false},
		{"Answers", d.Sink.Answers, providedBy[ReplyWriter](opened.Writer), false},
		{"Replies", d.Sink.Replies, providedBy[ReplyWriter](opened.Writer), false},
		{"ShapeHold", d.Middleware.Shape == route.ShapeHold, providedBy[Holder](opened.Middleware), true},
	}
}

// Check returns a permanent error if a component lacks the interface of a declared capability.
func (d Declared) Check(opened Opened) error {
	for _, r := range d.requirements(opened) {
		if r.component != nil && r.isDeclared && !r.hasInterface {
			return Permanent(fmt.Errorf("%s declares %s, but opens a %T, which is not a %s", d.Type, r.capability, r.component, r.interfaceName),
				"implement the interface, or remove the declaration; a wrapper of a reader needs the method Unwrap")
		}
	}

	return nil
}

// CheckExactly is Check for tests. It also refuses an interface whose capability isn't declared.
// Such a type runs, but its routes are judged by the wrong rules.
func (d Declared) CheckExactly(opened Opened) error {
	for _, r := range d.requirements(opened) {
		if r.hasInterface && r.isExclusive && !r.isDeclared {
			return fmt.Errorf("%s opens a %T, which is a %s, but doesn't declare %s", d.Type, r.component, r.interfaceName, r.capability)
		}
	}

	return d.Check(opened)
}

// DeclaredInput returns what the type declares as an input with this configuration.
func (t Type) DeclaredInput(config any) Declared {
	declared := Declared{Type: t.Name}
	if t.Source != nil {
		declared.Source = t.Source(config)
	}

	return declared
}

// DeclaredOutput returns what the type declares as the output of a leg with this configuration.
// leg is Site.Leg: a dlq and a service get single writes, whatever else the type can do.
func (t Type) DeclaredOutput(config any, leg string) Declared {
	declared := Declared{Type: t.Name}
	if t.Sink != nil {
		declared.Sink = t.Sink(config)
	}

	if leg == "" || leg == LegDeadLetters {
		declared.Sink.Repeat, declared.Sink.Load = route.RepeatDuplicates, false
	}

	return declared
}

// OpenReader opens a reader of the route's source, and checks it against what the input declares.
func (r *Registry) OpenReader(ctx context.Context, spec *route.Spec, source Source, claim Claim) (Reader, error) {
	reader, err := source.Open(ctx, claim)
	if err != nil {
		return nil, err
	}

	if err := r.DeclaredInput(spec).Check(Opened{Reader: reader}); err != nil {
		_ = reader.Close()
		return nil, err
	}

	return reader, nil
}

// DeclaredInput returns what the input of a route declares.
func (r *Registry) DeclaredInput(spec *route.Spec) Declared {
	return r.endpoints[spec.Input.Type].DeclaredInput(spec.Input.Config)
}

// DeclaredOutput returns what an output of a route declares.
func (r *Registry) DeclaredOutput(leg route.OutputLeg) Declared {
	return r.endpoints[leg.Endpoint.Type].DeclaredOutput(leg.Endpoint.Config, leg.Name)
}

// checkedStage checks each middleware that a stage opens.
type checkedStage struct {
	Stage
	declared Declared
}

// checkStage wraps a stage only if it has declared something that needs an interface.
func checkStage(stage Stage, declared Declared) Stage {
	for _, r := range declared.requirements(Opened{}) {
		if r.isDeclared {
			return checkedStage{stage, declared}
		}
	}

	return stage
}

// Open implements Stage.
func (s checkedStage) Open(ctx context.Context, claim Claim) (Middleware, error) {
	middleware, err := s.Stage.Open(ctx, claim)
	if err != nil {
		return nil, err
	}

	if err := s.declared.Check(Opened{Middleware: middleware}); err != nil {
		_ = middleware.Close()
		return nil, err
	}

	return middleware, nil
}

// isHalf reports whether the type only declares, or only opens.
func (t Type) isHalf() bool {
	return t.NewSource == nil && t.NewSink == nil || t.Source == nil && t.Sink == nil
}

// contradiction says what a type declares and can't open. A constructor without a declaration is never used.
func (t Type) contradiction() error {
	switch {
	case t.Source != nil && t.NewSource == nil:
		return errors.New("declares Source, but has no NewSource")
	case t.Sink != nil && t.NewSink == nil:
		return errors.New("declares Sink, but has no NewSink")
	case t.Source == nil && t.Sink == nil:
		return errors.New("declares neither Source nor Sink")
	case t.NewConfig == nil:
		return errors.New("has no NewConfig")
	}

	return nil
}

// contradiction says why no route could use the type.
func (t MiddlewareType) contradiction() error {
	switch {
	case t.NewConfig == nil:
		return errors.New("has no NewConfig")
	case t.Capabilities == nil:
		return errors.New("has no Capabilities")
	case !t.Input && !t.Output && !t.IsHandler:
		return errors.New("declares neither Input nor Output")
	}

	return nil
}
