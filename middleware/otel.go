package middleware

import (
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

func otelType() connectors.MiddlewareType {
	t := writeRuleType("otel", route.MiddlewareCapabilities{}, func() any { return new(OtelConfig) })
	t.Input = true
	return connectors.MiddlewareType{MiddlewareType: t, ConfigureWrites: func(any, *connectors.WritePolicy) {}}
}

// OtelConfig has no keys.
type OtelConfig struct{}

// Summary implements route.Summarizer.
func (*OtelConfig) Summary() string {
	return "Accepted for compatibility, without effect: mqb exports no traces. The metadata `traceparent` passes unchanged, as in mq-bridge without a collector."
}

// Remarks warns that there are no traces.
func (*OtelConfig) Remarks(route.Side) []string {
	return []string{"has no effect, because mqb exports no traces (use the middleware metrics to measure calls)"}
}
