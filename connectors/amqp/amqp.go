// Package amqp is the "amqp" endpoint: queues and exchanges of RabbitMQ, over AMQP 0-9-1.
//
// A queue has no positions. A message stays in it until the output has it (package delivery).
// A stream is a log, and its offset is the position. The output waits for the server to confirm each message.
package amqp

import (
	"strings"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/connectors/internal/undivided"
	"github.com/mqbridge/mqb/route"
)

// defaultPrefetch is the default of Config.PrefetchCount.
const defaultPrefetch = 500

// Config is the endpoint as written in a spec.
type Config struct {
	URL      string         `yaml:"url" names:"address" required:"true" doc:"The server and its virtual host: amqp://host:5672/%2f, or amqps:// for TLS. %2f is the virtual host /."`
	Username string         `yaml:"username" doc:"The user to log in as, instead of the one in url."`
	Password string         `yaml:"password" secret:"true" doc:"The password of username."`
	TLS      connectors.TLS `yaml:"tls" doc:"TLS settings."`

	Queue          string `yaml:"queue" template:"output" doc:"The queue to read or write. It is created if it doesn't exist. With exchange, an output uses the name as the routing key. On an output, it may be a template."`
	Stream         bool   `yaml:"stream" default:"false" doc:"The queue is a stream. An input reads it as a log from its oldest message, with the offset as the position. An output creates a missing queue as a stream. The server may drop headers that are lists or tables. Without this key, an input still recognizes a stream, but has the guarantee of a queue and reads with one partition. An input shows no lag, and cannot start at a time. It stops if the stream is replaced, or if retention deletes unread messages."`
	Exchange       string `yaml:"exchange" template:"output" doc:"Output: the exchange to publish to. It must exist, with a binding, and may be a template. Input: the exchange of subscribe_mode."`
	NoPersistence  bool   `yaml:"no_persistence" default:"false" doc:"Keep messages only in the server's memory. They are lost when it restarts."`
	NoDeclareQueue bool   `yaml:"no_declare_queue" default:"false" doc:"Output: don't create a missing queue."`
	DelayedAck     bool   `yaml:"delayed_ack" default:"false" doc:"Output: accepted for compatibility, without effect. The input always waits for the server to confirm the messages."`

	RoutingKey      string                 `yaml:"routing_key" template:"true" doc:"Output: the routing key for exchange, instead of queue. It may be a template, such as orders.${payload:country}. To tell a missing binding from an unmatched header, the user needs the right to configure the exchange. Without it, both may make dead letters."`
	Headers         *destination.Templates `yaml:"headers" template:"true" doc:"Output: headers to add, by name. The values are templates. They replace metadata with the same name."`
	MaxDestinations *int                   `yaml:"max_destinations" min:"0" doc:"Output: how many different names a template may give on one node. A message for one more is a bad record. 0 means no limit. The default is 1,000 for queues and exchanges, and no limit for routing keys."`

	ConsumerTimeout time.Duration `yaml:"consumer_timeout" min:"100ms" doc:"Input: how long the server waits for an acknowledgement, usually 30m. With it, the prefetch begins at 1 and grows as far as the speed of the route allows. Without it, the route learns the limit from the first timeout. Each change of the prefetch replaces the consumer, so a single active consumer loses its turn."`

	PrefetchCount  int  `yaml:"prefetch_count" default:"500" min:"1" max:"65535" doc:"Input: maximum number of unacknowledged messages. They are in the memory of the node, so lower it for huge messages."`
	SubscribeMode  bool `yaml:"subscribe_mode" default:"false" doc:"Input: read a copy of everything that is published to a fanout exchange while the route runs."`
	SourceMetadata bool `yaml:"source_metadata" default:"false" doc:"Input: add the metadata mqb.src.amqp_exchange and mqb.src.amqp_routing_key, and mqb.src.amqp_offset from a stream."`
}

// Summary implements route.Summarizer.
func (*Config) Summary() string {
	return "Metadata becomes headers. The message id, `correlation_id` and `reply_to` become properties. With `faithful_copy`, " +
		"the other properties and the types of headers are kept too. [RabbitMQ](../../../guides/brokers.md#rabbitmq) explains streams, routing and slow routes.\n\n" +
		"| Cause | The message |\n" +
		"|---|---|\n" +
		"| too large, or invalid properties | is a bad record |\n" +
		"| no binding or exchange for the result of a template, or no match in a headers exchange | is retried, and may become a dead letter |\n" +
		"| no binding for a fixed routing key | waits |\n" +
		"| a full queue, an alarm, missing rights, no answer for 10 s | waits |\n\n" +
		"A faithful copy drops and counts what AMQP has no place for: a key, milliseconds, and repeats of a header. An empty property and priority 0 count as " +
		"absent, and a header that a step changes becomes text. To keep the `user_id` of another user, the output's user needs the tag `impersonator` and the " +
		"right to write to `amq.default`.\n\n" +
		"A replaced stream is recognized by a checksum of the last message that was read. After a part or an offset that you have set, only a shorter stream is " +
		"noticed. A gap of one offset may be just the server's own entry at the start of a segment."
}

// address is the URL for the client library.
func (c *Config) address() string {
	address := c.URL
	if rest, ok := strings.CutPrefix(address, "rabbitmq"); ok {
		address = "amqp" + rest
	}

	if rest, ok := strings.CutPrefix(address, "amqp://"); ok && c.TLS.Given() {
		address = "amqps://" + rest
	}

	return address
}

// exchange is the exchange of subscribe_mode.
func (c *Config) exchange() string {
	if c.Exchange == "" {
		return c.Queue
	}

	return c.Exchange
}

// Validate reports every mistake in the endpoint.
func (c *Config) Validate(side route.Side) (errs []error) {
	refuse := route.NewTextRefuser(&errs)
	_, err := amqp091.ParseURI(c.address())
	refuse(err != nil, "url: not an address such as amqp://host:5672/%2f (in a user name and a password, write special characters as %XX)")
	refuse(c.Queue == "" && (c.Exchange == "" || side == route.Input && !c.SubscribeMode), "queue: missing (set the key queue; the path of url is a virtual host)")
	refuse(len(c.Queue) > maxShortString && !isTemplate(c.Queue), "queue: longer than 255 bytes")
	refuse(c.Stream && c.SubscribeMode, "stream: subscribe_mode has a temporary queue, which can't be a stream (remove one of the two keys)")
	refuse(c.Stream && c.NoPersistence, "no_persistence: a stream is always on the disk (remove the key)")
	refuse(c.SubscribeMode && side == route.Output, "subscribe_mode: is for inputs (name an exchange to publish to)")
	refuse(c.Password != "" && c.Username == "", "username: missing, but there is a password")

	if side == route.Input {
		errs = append(errs, c.validateInput()...)
	} else {
		errs = append(errs, c.validateOutput()...)
	}

	return append(errs, c.TLS.Validate()...)
}

func (c *Config) validateInput() (errs []error) {
	refuse := route.NewTextRefuser(&errs)
	refuse(c.RoutingKey != "", "routing_key: is for outputs (bind the queue on the server)")
	refuse(len(c.Headers.Map()) > 0, "headers: is for outputs")
	refuse(c.MaxDestinations != nil, "max_destinations: is for outputs")
	refuse(c.Stream && c.ConsumerTimeout != 0, "consumer_timeout: a stream doesn't need it, since it resumes at its position (remove the key)")

	for _, err := range []error{destination.RefuseTemplate("queue", c.Queue), destination.RefuseTemplate("exchange", c.Exchange)} {
		if err != nil {
			errs = append(errs, err)
		}
	}

	return errs
}

func (c *Config) validateOutput() (errs []error) {
	refuse := route.NewTextRefuser(&errs)
	refuse(c.ConsumerTimeout != 0, "consumer_timeout: is for inputs")
	refuse(c.RoutingKey != "" && c.Exchange == "", "routing_key: needs exchange (to write to a queue directly, use only queue)")
	refuse(c.RoutingKey != "" && c.Exchange != "" && c.Queue != "", "routing_key: queue is the routing key already (remove one of the two keys)")
	refuse(len(c.RoutingKey) > maxShortString && !isTemplate(c.RoutingKey), "routing_key: longer than 255 bytes")
	refuse(c.Stream && !c.createsQueues(), "stream: has no effect on an output that creates no queue (remove the key)")
	refuse(c.MaxDestinations != nil && !isTemplate(c.Exchange) && !isTemplate(c.Queue) && !isTemplate(c.RoutingKey),
		"max_destinations: has no effect without a template in queue, exchange or routing_key (remove the key)")

	for _, name := range deliveryHeaders {
		_, isSet := c.Headers.Map()[name]
		refuse(isSet, "headers: "+name+" is never sent, since the server would act on it (choose another name)")
	}

	_, mistakes := compileTargets(c, nil)
	return append(errs, mistakes...)
}

// createsQueues reports whether an output creates missing queues. With an exchange, a template in queue
// gives only routing keys.
func (c *Config) createsQueues() bool {
	return c.Queue != "" && !c.NoDeclareQueue && (c.Exchange == "" || !isTemplate(c.Queue))
}

// Remarks lists accepted settings that have no effect.
func (c *Config) Remarks(side route.Side) (remarks []string) {
	isInput := side == route.Input
	remark := func(applies bool, text string) {
		if applies {
			remarks = append(remarks, text)
		}
	}

	remark(c.DelayedAck, "delayed_ack has no effect: the input waits for the server to confirm each message")
	remark(isInput && c.Exchange != "" && !c.SubscribeMode, "exchange has no effect on an input without subscribe_mode: bind the queue to it on the server")
	remark(isInput && c.NoDeclareQueue, "no_declare_queue has no effect on an input")
	remark(c.SubscribeMode && c.Exchange != "" && c.Queue != "", "queue has no effect with subscribe_mode and exchange: the server names the queue")
	remark(c.SubscribeMode && c.NoPersistence, "no_persistence has no effect with subscribe_mode: its queue is always temporary")
	remark(!isInput && c.PrefetchCount != defaultPrefetch, "prefetch_count has no effect on an output")
	remark(!isInput && c.SourceMetadata, "source_metadata has no effect on an output")

	return remarks
}

// Type is the endpoint type.
func Type() connectors.Type {
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name:      "amqp",
			Title:     "AMQP",
			NewConfig: func() any { return new(Config) },
			Inputs: []route.Example{
				{YAML: `amqp: {url: "amqp://h:5672/%2f", queue: a}`},
				{Title: "`stream`", YAML: `amqp: {url: "amqp://h:5672/%2f", queue: a, stream: true}`},
				{Title: "`subscribe_mode`", YAML: `amqp: {url: "amqp://h:5672/%2f", exchange: a, subscribe_mode: true}`},
			},
			Outputs: []route.Example{
				{YAML: `amqp: {url: "amqp://h:5672/%2f", queue: b}`},
				{Title: "`no_persistence`", YAML: `amqp: {url: "amqp://h:5672/%2f", queue: b, no_persistence: true}`},
			},
			Source: sourceCapabilities,
			Sink:   sinkCapabilities,
			URIs: []route.URI{
				{Scheme: "amqp", Driver: true}, {Scheme: "amqps", Driver: true}, {Scheme: "rabbitmq", Driver: true}, {Scheme: "rabbitmqs", Driver: true},
			},
		},
		Manual: connectors.Manual{Guide: "brokers.md", TestedAgainst: "RabbitMQ 3.10"},
		NewSource: func(config any, site connectors.Site) (connectors.Source, error) {
			c := client{config: config.(*Config), spec: site.Spec}
			if c.config.Stream {
				return &streamSource{c}, nil
			}

			return &source{client: c, lessons: timeoutLessons.In(site.Env.Scope)}, nil
		},
		NewSink: func(config any, site connectors.Site) (connectors.Sink, error) {
			targets, errs := compileTargets(config.(*Config), destination.InputConfig(site.Spec))
			if len(errs) > 0 {
				return nil, connectors.Permanent(errs[0], "")
			}

			s := &sink{client{config: config.(*Config), spec: site.Spec}, targets}
			return &connectors.ConnectionSink[*connection]{Connect: s.connectOutput, Disconnect: (*connection).close, OpenWriter: s.openWriter}, nil
		},
		Diagnose: diagnose,
	}
}

func sourceCapabilities(config any) route.SourceCapabilities {
	c := config.(*Config)
	switch {
	case c.Stream:
		return route.SourceCapabilities{Resume: route.ResumeAtPosition, StableIdentity: true, NumberedPosition: true, Previewable: true, Faithful: true, Locality: route.Shared}
	case c.SubscribeMode:
		return route.SourceCapabilities{
			Windowed: true, Faithful: true, Locality: route.Shared, IgnoresPartitions: undivided.Subscriber,
			Why: "subscribe_mode gets only what is published while the route runs",
		}
	case c.NoPersistence:
		return route.SourceCapabilities{Windowed: true, Faithful: true, Locality: route.Shared, Why: "no_persistence: a restart of the server loses the queue"}
	}

	return route.SourceCapabilities{
		Resume:    route.ResumeByRedelivery,
		Faithful:  true,
		Locality:  route.Shared,
		Condition: "crashes don't return a message more often than the delivery limit of its queue allows (20 times for a quorum queue of RabbitMQ 4)",
		Why:       "a queue has no positions: it delivers unacknowledged messages again",
	}
}

func sinkCapabilities(config any) route.SinkCapabilities {
	if config.(*Config).NoPersistence {
		return route.SinkCapabilities{Faithful: true, Locality: route.Shared, Why: "no_persistence: a restart of the server loses messages", Raise: "no_persistence: false"}
	}

	return route.SinkCapabilities{Durable: true, Faithful: true, Locality: route.Shared, Why: "RabbitMQ stores a repeated message twice", Raise: "an output that recognizes a repeated write"}
}
