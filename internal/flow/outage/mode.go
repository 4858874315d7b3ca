package outage

import (
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/route"
)

// Mode says what an open run does while the nodes agree on an outage.
type Mode int32

const (
	// Waits: the run needs its lease.
	Waits Mode = iota
	// Fenced: the run continues, since its output refuses it once another run has claimed the partition.
	Fenced
	// Listens: the run continues, since no other node can have its partition, and it stores nothing in the coordinator.
	Listens
)

// ModeOf returns the mode of a route's runs. why says what makes them wait.
func ModeOf(spec *route.Spec, types route.Types) (mode Mode, why string) {
	input, ok := types.Endpoint(spec.Input.Type)
	if !ok || input.Source == nil {
		return Waits, "its input is not known"
	}

	source, legs := input.Source(spec.Input.Config), spec.Outputs()
	isListener := source.Locality == route.EveryNode && source.Resume != route.ResumeAtPosition
	if why := findLeasedStep(spec, types, isListener); why != "" {
		return Waits, why
	}

	sink := route.OutputCapabilities(spec, types)
	switch {
	case spec.Outbox != nil:
		return Waits, "the route has a shared outbox"
	case isListener && !slices.ContainsFunc(legs, func(leg route.OutputLeg) bool { return keepsProgress(leg, types) }):
		return Listens, ""
	case legs[0].Through != nil:
		return Waits, "the progress of a fanout, switch or request is kept outside its outputs"
	case sink.Repeat != route.RepeatByTransaction:
		return Waits, spec.Output.Type + " does not commit its records together with a fence"
	case !sink.UsesFencedGate:
		return Waits, spec.Output.Type + " needs the node's lease for each commit"
	case source.Resume == route.ResumeNever || source.SettlesEarly != "":
		return Waits, spec.Input.Type + " would not deliver again what a former owner has read"
	}

	return Fenced, ""
}

// keepsProgress reports whether an output needs a checkpoint record outside itself, even if the input has no positions.
func keepsProgress(leg route.OutputLeg, types route.Types) bool {
	output, ok := types.Endpoint(leg.Endpoint.Type)
	if !ok || output.Sink == nil {
		return true
	}

	sink := output.Sink(leg.Endpoint.Config)
	return sink.HasState || sink.Repeat == route.RepeatByName || sink.Repeat == route.RepeatByTruncation
}

// findLeasedStep describes a step that has effects outside the outputs, or returns "".
func findLeasedStep(spec *route.Spec, types route.Types, isListener bool) string {
	steps := slices.Clone(spec.Input.Middlewares)
	for _, leg := range spec.Outputs() {
		steps = append(steps, leg.Middlewares()...)
	}

	for _, step := range steps {
		t, ok := types.Middleware(step.Type)
		if !ok {
			return step.Type + " is not known"
		}

		switch c := t.Capabilities(step.Config); {
		case t.IsHandler:
			return "no fence covers the effects of the handler " + step.Type
		case c.Remembers && !c.Stateful && c.Shape != route.ShapeHold:
			return step.Type + " keeps its state in a store"
		case c.CallsOut && !isListener:
			return "no fence covers the requests of " + step.Type
		}
	}

	return ""
}

// Explain says in one sentence what a route does in an outage of etcd.
func Explain(spec *route.Spec, types route.Types) string {
	mode, why := ModeOf(spec, types)
	if mode == Waits {
		return "waits, because " + why
	}

	text := fmt.Sprintf("continues for up to %.0f minutes", Limit.Minutes())
	if mode == Listens {
		return text
	}

	return text + ", but waits before it changes a table, deletes a file or writes to a dlq elsewhere"
}
