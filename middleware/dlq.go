package middleware

import (
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

func dlqType() connectors.MiddlewareType {
	return connectors.MiddlewareType{
		MiddlewareType:  writeRuleType("dlq", func() any { return new(DLQConfig) }),
		ConfigureWrites: func(config any, s *connectors.WritePolicy) { s.DeadLetters = config.(*DLQConfig).DeadLetters() },
	}
}

// DLQConfig configures dlq.
type DLQConfig struct {
	Endpoint route.Endpoint `yaml:"endpoint" required:"true" doc:"The output for dead letters, for example {kafka: {url: \"broker:9092\", topic: failed}}."`
}

// DeadLetters implements route.DeadLetterer.
func (c *DLQConfig) DeadLetters() *route.Endpoint { return &c.Endpoint }

// Validate checks the configuration.
func (c *DLQConfig) Validate(route.Side) []error {
	if len(c.Endpoint.Middlewares) > 0 {
		return []error{&route.ConfigError{Field: "endpoint", Msg: "middlewares of a dlq's endpoint are not supported yet", Hint: "a dead letter is written as its record was"}}
	}

	return nil
}

// Summary implements route.Summarizer.
func (*DLQConfig) Summary() string {
	return "Sends records that cannot be read, transformed or written to another output, and sets `on_error: dlq`. The position moves past a record only after its dead letter is stored. Connection errors do not create dead letters: the route retries until the system is back.\n\n" +
		"A dead letter has the payload and metadata of the record, and the reason in `mqb.dlq.error`. `mqb.dlq.route`, `.partition`, `.ordinal` and `.place` say where it came from, and `.timestamp_ms` when it was written. Its `mqb.id` stays the same if it is sent again, so you can remove duplicates."
}
