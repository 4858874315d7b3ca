package middleware

import (
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

func dlqType() connectors.MiddlewareType {
	return connectors.MiddlewareType{
		MiddlewareType:  writeRuleType("dlq", route.MiddlewareCapabilities{}, func() any { return new(DLQConfig) }),
		ConfigureWrites: func(config any, s *connectors.WritePolicy) { s.DeadLetters = config.(*DLQConfig).DeadLetters() },
	}
}

// DLQConfig configures dlq.
type DLQConfig struct {
	Endpoint route.Endpoint `yaml:"endpoint" required:"true" doc:"The output for dead letters, for example {kafka: {url: \"broker:9092\", topic: failed}}."`
}

// DeadLetters implements route.DeadLetterer.
func (c *DLQConfig) DeadLetters() *route.Endpoint { return &c.Endpoint }

// letterSteps lists the middlewares of this package that process the letters of a dlq.
func letterSteps() (names []string) {
	for _, t := range Types() {
		if c := t.Capabilities(t.NewConfig()); c.OnDLQ && !c.WriteRule {
			names = append(names, t.Name)
		}
	}

	return names
}

// Validate checks the configuration.
func (c *DLQConfig) Validate(route.Side) (errs []error) {
	for _, m := range c.Endpoint.Middlewares {
		if !m.Capabilities().OnDLQ {
			errs = append(errs, &route.ConfigError{Field: "endpoint", Msg: m.Type + " cannot process dead letters", Hint: "use one of " + strings.Join(letterSteps(), ", ")})
		}
	}

	return errs
}

// Remarks warns about middlewares without an effect, and about a format that can't keep all letters.
func (c *DLQConfig) Remarks(route.Side) (remarks []string) {
	if output, ok := c.Endpoint.Config.(route.CSVReporter); ok && output.IsCSV() {
		remarks = append(remarks, "csv doesn't keep the reason of a dead letter, and a letter that doesn't fit the columns stops the route (use format: normal)")
	}

	for _, m := range c.Endpoint.Middlewares {
		if m.Capabilities().WriteRule {
			remarks = append(remarks, m.Type+" has no effect on a dlq: the route retries until its dead letters are stored")
		}
	}

	return remarks
}

// Summary implements route.Summarizer.
func (*DLQConfig) Summary() string {
	return "Sends records that cannot be read, transformed or written to another output, and sets `on_error: dlq`. The position moves past a record only after its dead letter is stored. Connection errors do not create dead letters: the route retries until the system is back.\n\n" +
		"A dead letter has the payload and metadata of the record, and the reason in `mqb.dlq.error`. `mqb.dlq.route`, `.partition`, `.ordinal` and `.place` say where it came from. Its `mqb.id` stays the same if it is sent again, so you can remove duplicates. As in mq-bridge, it also has `mq_bridge.dlq.error`, `.route` and `.timestamp_ms`. In files, SQL and Kafka, `mqb.dlq.entry` names the step that refused the record, and `mqb.dlq.details` has its key and the types of a row. If a script refused it, `mqb.dlq.peers` lists the scripts by their names or checksums. [`mqbctl dlq`](../../operation/bad-records.md#replay-dead-letters) lists and replays these letters.\n\n" +
		"The endpoint may have its own steps: `" + strings.Join(letterSteps(), "`, `") + "`. If one of them refuses a dead letter, the route stops before that record. Letters that a `filter` removes still count as dead-lettered."
}
