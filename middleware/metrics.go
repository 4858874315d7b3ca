package middleware

import (
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

func metricsType() connectors.MiddlewareType {
	t := writeRuleType("metrics", route.MiddlewareCapabilities{OnDLQ: true}, func() any { return new(MetricsConfig) })
	t.Input = true
	return connectors.MiddlewareType{
		MiddlewareType: t,
		ConfigureWrites: func(config any, s *connectors.WritePolicy) {
			if config.(*MetricsConfig).side == route.Input {
				s.MeasureInput = true
			} else {
				s.MeasureOutput = true
			}
		},
	}
}

// MetricsConfig has no keys.
type MetricsConfig struct{ side route.Side }

// Summary implements route.Summarizer.
func (*MetricsConfig) Summary() string {
	return "Measures each call to the endpoint, by route, partition and side. `/metrics` then has `mqb_endpoint_messages_total{result=\"ok\"|\"failed\"}`, `mqb_endpoint_errors_total` for calls that failed completely, and the histogram `mqb_endpoint_call_seconds`.\n\n" +
		"A call on an input is one read, with the time that it waits for data. A call on an output is one attempt to write, commit or publish. You do not need this step to count records: see `mqb_records_total`."
}

// Validate checks the configuration.
func (c *MetricsConfig) Validate(side route.Side) []error {
	c.side = side
	return nil
}
