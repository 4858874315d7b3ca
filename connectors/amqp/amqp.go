// Package amqp is the "amqp" endpoint: queues and exchanges of RabbitMQ, over AMQP 0-9-1.
//
// A queue has no positions. A message stays in it until the output has it (package delivery).
// The output waits for the server to confirm each message.
package amqp

import (
	"strings"

	"github.com/rabbitmq/amqp091-go"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

// Config is the endpoint as written in a spec.
type Config struct {
	URL      string         `yaml:"url" names:"address" required:"true" doc:"The server and its virtual host: amqp://host:5672/%2f, or amqps:// for TLS. %2f is the virtual host /."`
	Username string         `yaml:"username" doc:"The user to log in as, instead of the one in url."`
	Password string         `yaml:"password" secret:"true" doc:"The password of username."`
	TLS      connectors.TLS `yaml:"tls" doc:"TLS settings."`

	Queue          string `yaml:"queue" doc:"The queue to read or write. It is created if it doesn't exist. With exchange, an output uses the name as the routing key."`
	Exchange       string `yaml:"exchange" doc:"Output: the exchange to publish to. It must exist, with a binding. Input: the exchange of subscribe_mode."`
	NoPersistence  bool   `yaml:"no_persistence" default:"false" doc:"Keep messages only in the server's memory. They are lost when it restarts."`
	NoDeclareQueue bool   `yaml:"no_declare_queue" default:"false" doc:"Output: don't create a missing queue."`
	DelayedAck     bool   `yaml:"delayed_ack" default:"false" doc:"Output: accepted for compatibility, without effect. The input always waits for the server to confirm the messages."`

	PrefetchCount  int  `yaml:"prefetch_count" default:"500" min:"1" max:"65535" doc:"Input: maximum number of unacknowledged messages. They are in the memory of the node, so lower it for huge messages."`
	SubscribeMode  bool `yaml:"subscribe_mode" default:"false" doc:"Input: read a copy of everything that is published to a fanout exchange while the route runs."`
	SourceMetadata bool `yaml:"source_metadata" default:"false" doc:"Input: add the metadata mqb.src.amqp_exchange and mqb.src.amqp_routing_key."`
}

// Summary implements route.Summarizer.
func (*Config) Summary() string {
	return "Metadata becomes headers. The message id, `correlation_id` and `reply_to` become properties."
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
	refuse(len(c.Queue) > maxShortString, "queue: longer than 255 bytes")
	refuse(c.SubscribeMode && side == route.Output, "subscribe_mode: is for inputs (name an exchange to publish to)")
	refuse(c.Password != "" && c.Username == "", "username: missing, but there is a password")

	return append(errs, c.TLS.Validate()...)
}

// Remarks lists accepted settings that have no effect.
func (c *Config) Remarks(side route.Side) (remarks []string) {
	if c.DelayedAck {
		remarks = append(remarks, "delayed_ack has no effect: the input waits for the server to confirm each message")
	}

	if side == route.Input && c.Exchange != "" && !c.SubscribeMode {
		remarks = append(remarks, "exchange has no effect on an input without subscribe_mode: bind the queue to it on the server")
	}

	return remarks
}

// Type is the endpoint type.
func Type() connectors.Type {
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name:      "amqp",
			NewConfig: func() any { return new(Config) },
			Inputs: []route.Example{
				{YAML: `amqp: {url: "amqp://h:5672/%2f", queue: a}`},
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
		NewSource: func(config any, site connectors.Site) (connectors.Source, error) {
			return &source{client{config: config.(*Config), spec: site.Spec}}, nil
		},
		NewSink: func(config any, site connectors.Site) (connectors.Sink, error) {
			c := &client{config: config.(*Config), spec: site.Spec}
			return &connectors.ConnectionSink[*connection]{Connect: c.connectOutput, Disconnect: (*connection).close, OpenWriter: c.openWriter}, nil
		},
	}
}

func sourceCapabilities(config any) route.SourceCapabilities {
	c := config.(*Config)
	switch {
	case c.SubscribeMode:
		return route.SourceCapabilities{Windowed: true, Locality: route.Shared, Why: "subscribe_mode gets only what is published while the route runs"}
	case c.NoPersistence:
		return route.SourceCapabilities{Windowed: true, Locality: route.Shared, Why: "no_persistence: a restart of the server loses the queue"}
	}

	return route.SourceCapabilities{
		Resume:    route.ResumeByRedelivery,
		Locality:  route.Shared,
		Condition: "crashes don't return a message more often than the delivery limit of its queue allows (20 times for a quorum queue of RabbitMQ 4)",
		Why:       "a queue has no positions: it delivers unacknowledged messages again",
	}
}

func sinkCapabilities(config any) route.SinkCapabilities {
	if config.(*Config).NoPersistence {
		return route.SinkCapabilities{Locality: route.Shared, Why: "no_persistence: a restart of the server loses messages", Raise: "no_persistence: false"}
	}

	return route.SinkCapabilities{Durable: true, Locality: route.Shared, Why: "RabbitMQ stores a repeated message twice", Raise: "an output that recognizes a repeated write"}
}
