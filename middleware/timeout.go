package middleware

import (
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

func timeoutType() connectors.MiddlewareType {
	return connectors.MiddlewareType{
		MiddlewareType: writeRuleType("timeout", route.MiddlewareCapabilities{OnDLQ: true}, func() any { return new(TimeoutConfig) }),
		ConfigureWrites: func(config any, s *connectors.WritePolicy) {
			d := config.(*TimeoutConfig).Timeout
			if s.Retry != nil { // a record passes it before retry
				s.Timeout = d
			} else {
				s.AttemptTimeout = d
			}
		},
	}
}

// TimeoutConfig configures timeout.
type TimeoutConfig struct {
	Timeout time.Duration `yaml:"timeout_ms" required:"true" min:"1ms" max:"24h" doc:"Maximum time of a write."`
}

// Summary implements route.Summarizer.
func (*TimeoutConfig) Summary() string {
	return "Limits the time of a write. A write that takes longer fails with a temporary error. In `steps`, list `timeout` after `retry` to limit each attempt, or before it to limit all attempts together. If a commit takes longer, the route restarts and checks whether the commit succeeded."
}
