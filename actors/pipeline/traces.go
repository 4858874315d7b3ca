package pipeline

import "github.com/mqbridge/mqb/internal/tracing"

// The types behind Config.Trace. A node sets them up for a route with the middleware otel.
type (
	// Tracer exports the spans of one route.
	Tracer = tracing.Tracer
	// TraceOrigin describes a run in its spans.
	TraceOrigin = tracing.Origin
	// TraceEndpoint describes an input or an output in its spans.
	TraceEndpoint = tracing.Endpoint
	// TraceRun holds the open spans of one run. A nil TraceRun does nothing.
	TraceRun = tracing.Run
	// TraceOutput makes the spans of one output in a run.
	TraceOutput = tracing.Output
	// TraceOutcome says how a record has left the route.
	TraceOutcome = tracing.Outcome
)
