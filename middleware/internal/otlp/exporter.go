// Package otlp sends spans to a collector, over HTTP or gRPC.
//
// It uses OpenTelemetry's message types, but not its exporters. Those read the variables and files of the
// process themselves, past the access rules, and would send the node's credentials to any route's endpoint.
package otlp

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	collectorpb "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	resourcepb "go.opentelemetry.io/proto/otlp/resource/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/tracing"
)

type (
	exportRequest  = collectorpb.ExportTraceServiceRequest
	exportResponse = collectorpb.ExportTraceServiceResponse
)

// transport is a protocol. Its errors leave out what the collector says, which may quote a header.
type transport interface {
	send(ctx context.Context, request *exportRequest) (*exportResponse, error)
	Close()
}

type exporter struct {
	transport
	resource *resourcepb.Resource
	host     string
	timeout  time.Duration
}

// Open starts a tracer that connects within the access rules of the site.
func (s *Settings) Open(site connectors.Site, log *slog.Logger) (*tracing.Tracer, error) {
	open := openHTTP
	if s.protocol == protocolGRPC {
		open = openGRPC
	}

	transport, err := open(s, site)
	if err != nil {
		return nil, err
	}

	s.tls.WarnInsecure(log, "otel")
	s.resource["service.instance.id"] = cmp.Or(s.resource["service.instance.id"], site.Env.Node)

	var resource attributes
	for _, key := range slices.Sorted(maps.Keys(s.resource)) {
		resource.addText(validText(key), s.resource[key])
	}

	return tracing.New(&exporter{transport, &resourcepb.Resource{Attributes: resource}, s.endpoint.Host, s.timeout}, s.Tracer, log), nil
}

// Export implements tracing.Exporter.
func (e *exporter) Export(ctx context.Context, spans []*tracing.Span) error {
	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()

	scope := &tracepb.ScopeSpans{Scope: &commonpb.InstrumentationScope{Name: "mqb"}, Spans: lists.Map(spans, encodeSpan)}
	response, err := e.send(ctx, &exportRequest{ResourceSpans: []*tracepb.ResourceSpans{{Resource: e.resource, ScopeSpans: []*tracepb.ScopeSpans{scope}}}})
	if rejected := response.GetPartialSuccess().GetRejectedSpans(); rejected > 0 {
		err = fmt.Errorf("%w: %d of %d", tracing.ErrRejected, rejected, len(spans))
	}

	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return fmt.Errorf("%s: no answer in time", e.host)
	}

	return fmt.Errorf("%s: %w", e.host, err)
}

// encodeSpan follows the semantic conventions for messaging.
func encodeSpan(span *tracing.Span) *tracepb.Span {
	operation, kind := "send", tracepb.Span_SPAN_KIND_PRODUCER
	if span.Endpoint.Output == "" {
		operation, kind = "process", tracepb.Span_SPAN_KIND_CONSUMER
	}

	out := &tracepb.Span{
		TraceId: span.Parent.TraceID[:], SpanId: span.ID[:], TraceState: validText(span.State), Kind: kind,
		Name:              validText(operation + " " + cmp.Or(span.Endpoint.Destination, span.Endpoint.System)),
		StartTimeUnixNano: uint64(span.Start.UnixNano()),
		EndTimeUnixNano:   uint64(span.Start.Add(span.End.Sub(span.Start)).UnixNano()), // by the monotonic clock
		Attributes:        attributesOf(span, operation),
	}
	if !span.Parent.IsRoot() {
		out.ParentSpanId = span.Parent.SpanID[:]
	}

	if span.ErrorClass != "" {
		out.Status = &tracepb.Status{Code: tracepb.Status_STATUS_CODE_ERROR, Message: string(span.Outcome) + ": " + span.ErrorClass + " error"}
	}

	return out
}

func attributesOf(span *tracing.Span, operation string) attributes {
	destinationKey := "messaging.destination.name"
	if strings.Contains(span.Endpoint.Destination, "${") {
		destinationKey = "messaging.destination.template"
	}

	list := make(attributes, 0, 12)
	list.addText("messaging.system", span.Endpoint.System)
	list.addText("messaging.operation.name", operation)
	list.addText("messaging.operation.type", operation)
	list.addText(destinationKey, span.Endpoint.Destination)
	list.addText("mqb.route", span.Route)
	list.addText("mqb.partition", span.Partition)
	list.addNumber("mqb.epoch", int64(span.Epoch))
	list.addNumber("mqb.ordinal", span.Ordinal)
	list.addText("mqb.output", span.Endpoint.Output)
	list.addText("mqb.outcome", string(span.Outcome))
	list.addText("mqb.dlq.entry", span.RefusedBy)
	list.addText("error.type", span.ErrorClass)

	if span.Messages > 1 {
		list.addNumber("messaging.batch.message_count", int64(span.Messages))
	}

	if span.FailedAttempts > 0 {
		list.addNumber("mqb.failed_attempts", int64(span.FailedAttempts))
	}

	return list
}

type attributes []*commonpb.KeyValue

// addText leaves out an empty value.
func (a *attributes) addText(key, value string) {
	if value != "" {
		*a = append(*a, &commonpb.KeyValue{Key: key, Value: &commonpb.AnyValue{Value: &commonpb.AnyValue_StringValue{StringValue: validText(value)}}})
	}
}

func (a *attributes) addNumber(key string, value int64) {
	*a = append(*a, &commonpb.KeyValue{Key: key, Value: &commonpb.AnyValue{Value: &commonpb.AnyValue_IntValue{IntValue: value}}})
}

// validText keeps one odd file name or tracestate from failing a whole request.
func validText(text string) string { return strings.ToValidUTF8(text, "\ufffd") }
