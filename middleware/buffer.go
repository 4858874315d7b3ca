package middleware

import (
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

func bufferType() connectors.MiddlewareType {
	t := connectors.MiddlewareType{
		MiddlewareType: writeRuleType("buffer", route.MiddlewareCapabilities{OnDLQ: true}, func() any { return new(BufferConfig) }),
		ConfigureWrites: func(config any, s *connectors.WritePolicy) {
			c := config.(*BufferConfig)
			s.Buffer = &connectors.Buffer{Messages: c.MaxMessages, Delay: c.MaxDelay}
		},
	}
	t.Input = true
	return t
}

// BufferConfig configures buffer.
type BufferConfig struct {
	MaxMessages int           `yaml:"max_messages" default:"1024" min:"1" max:"1000000" doc:"Write when this many messages are waiting. A write may contain one more batch. The limit is 16384 if the output has a dlq."`
	MaxDelay    time.Duration `yaml:"max_delay_ms" default:"20" min:"0ms" max:"1h" doc:"Maximum time that a message waits."`
}

// Summary implements route.Summarizer.
func (*BufferConfig) Summary() string {
	return "Collects messages for fewer, larger writes. SQL outputs collect up to 16,384 rows or 20 ms by default, and `buffer` changes both limits. For files, use `roll` instead."
}
