package assembly

import (
	"cmp"
	"fmt"
	"log/slog"
	"reflect"
	"slices"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/tracing"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// traceOutput describes an output for its spans. It returns nil if no step on the way there asks for traces.
func (b *runtimeBuilder) traceOutput(leg route.OutputLeg, name string) *tracing.Endpoint {
	spec := b.rt.Spec
	steps := slices.Concat(spec.Input.Middlewares, leg.Middlewares())
	if outbox := spec.Outbox; outbox != nil {
		steps = slices.Concat(steps, outbox.Intake.Input.Middlewares, outbox.Drainer.Output.Middlewares)
	}

	var output *tracing.Endpoint
	for i, m := range steps {
		step, ok := m.Config.(tracing.Step[connectors.Site])
		if !ok {
			continue
		}

		if b.traceStep == nil || step.HasSettings() {
			b.traceStep = &steps[i]
		}

		// A promised part must get the same bytes from any node, whatever that node samples.
		output = describeEndpoint(spec, leg.Endpoint)
		output.Output, output.Propagates = name, b.cfg.Registry.DeclaredOutput(leg).Sink.Repeat != route.RepeatByName
	}

	return output
}

// destinationKeys are the keys that name where an endpoint reads or writes, the most specific first.
var destinationKeys = []string{"topic", "subject", "queue", "stream", "exchange", "table", "collection", "index"}

func describeEndpoint(spec *route.Spec, e *route.Endpoint) *tracing.Endpoint {
	described := &tracing.Endpoint{System: e.Type}
	config := reflect.Indirect(reflect.ValueOf(e.Config))
	if config.Kind() != reflect.Struct {
		return described
	}

	values := map[string]string{}
	for _, field := range reflect.VisibleFields(config.Type()) {
		if value, err := config.FieldByIndexErr(field.Index); err == nil && value.Kind() == reflect.String {
			values[field.Tag.Get("yaml")] = value.String()
		}
	}

	for _, key := range destinationKeys {
		described.Destination = cmp.Or(described.Destination, values[key])
	}

	described.Destination = spec.MaskText(described.Destination)

	return described
}

// openTracer starts the tracer of the route, if traceOutput has found a step for it.
func (b *runtimeBuilder) openTracer() (err error) {
	if b.traceStep == nil {
		return nil
	}

	spec := b.rt.Spec
	log := cmp.Or(b.cfg.Log, slog.Default()).With("route", spec.Name)
	if b.rt.tracer, err = b.traceStep.Config.(tracing.Step[connectors.Site]).OpenTracer(connectors.Site{Spec: spec, Env: b.cfg.Env}, log); err != nil {
		return connectors.Permanent(fmt.Errorf("%s: %w", b.traceStep.Type, err), "")
	}

	return nil
}

// BeginTrace returns nil if the route exports no traces.
func (rt *Runtime) BeginTrace(claim *connectors.Claim, source route.SourceCapabilities) *tracing.Run {
	if rt.tracer == nil {
		return nil
	}

	var identity message.Identity
	if source.Resume == route.ResumeAtPosition && source.StableIdentity && !source.Renumbers {
		identity = claim.Identity()
	}

	origin := tracing.Origin{Route: claim.Route, Partition: rt.Spec.MaskText(claim.Partition.ID), Epoch: claim.Epoch}

	return rt.tracer.Begin(origin, describeEndpoint(rt.Spec, &rt.Spec.Input), identity)
}

// flushTraces closes a tracer in the background, so that no restart or hand-off waits for a collector.
func (rs *Pool) flushTraces(tracer *tracing.Tracer) {
	if tracer == nil {
		return
	}

	done := make(chan struct{})
	rs.flushes.Store(tracer, done)
	go func() {
		tracer.Close()
		rs.flushes.Delete(tracer)
		close(done)
	}()
}

// AwaitFlushes waits until the runtimes that are closed have exported their last spans.
func (rs *Pool) AwaitFlushes() {
	for _, done := range rs.flushes.Range {
		<-done.(chan struct{})
	}
}
