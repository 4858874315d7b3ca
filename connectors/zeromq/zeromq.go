// Package zeromq is the "zeromq" endpoint. It speaks ZMTP 3.0, the protocol of ZeroMQ, over TCP.
//
// ZeroMQ has no acknowledgements, so messages in flight don't survive a lost connection or a crash.
package zeromq

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/connectors/internal/undivided"
	"github.com/mqbridge/mqb/route"
)

// Config is the endpoint as written in a spec.
type Config struct {
	URL        string `yaml:"url" names:"nothing" required:"true" doc:"The address to connect to or to listen on: tcp://host:5555. With bind, tcp://*:5555 is all addresses of the machine."`
	SocketType string `yaml:"socket_type" names:"nothing" enum:"pull|sub|rep|push|pub|req" doc:"Input: pull (the default), sub or rep, which answers requests. Output: push (the default), pub or req, which sends requests."`
	Bind       bool   `yaml:"bind" default:"false" doc:"Listen on url instead of connecting to it."`
	Topic      string `yaml:"topic" template:"output" doc:"With sub: read only topics that begin with this text. With pub: the topic to publish to, which may be a template such as orders.${payload:country}."`
	Format     string `yaml:"format" default:"raw_framed" enum:"raw_framed|raw|json" doc:"The wire format. raw_framed: a frame of JSON with the metadata, and a frame with the payload. raw: only the payload. json: an array with one JSON object, which has both. An input reads additional payload frames as messages of their own."`

	RequestTimeout time.Duration `yaml:"request_timeout_ms" default:"30000" min:"1ms" doc:"With req and rep: the timeout for a request and its response."`
	BufferSize     int           `yaml:"internal_buffer_size" default:"128" min:"1" max:"1000000" doc:"Input: maximum number of messages that wait for the route. Then senders have to wait."`
	SourceMetadata bool          `yaml:"source_metadata" default:"false" doc:"Input: with sub, add the metadata mqb.src.zeromq_topic."`

	Headers         *destination.Templates `yaml:"headers" template:"true" doc:"Output: metadata to add, by name. The values are templates. They replace metadata with the same name."`
	MaxDestinations int                    `yaml:"max_destinations" default:"0" min:"0" doc:"Output: how many different topics a template may give on one node. A message for one more is a bad record. 0 means no limit."`
}

// Summary implements route.Summarizer.
func (*Config) Summary() string {
	return "ZeroMQ has no acknowledgements: messages in flight are lost when a connection or a process ends, so a route is at-most-once. " +
		"It has no security either: **everybody who reaches the address can read or send messages**. Use it on loopback or in a private network.\n\n" +
		"mqb answers heartbeats but sends none, because a peer with a full queue can't answer them. TCP keep-alive detects a dead peer after about 150 s on an idle connection. With data in flight, Linux needs about 15 minutes. A frozen peer or proxy looks like an idle one until its buffers are full.\n\n" +
		"Metadata travels as JSON. An entry that isn't UTF-8 is left out and counted, except for a message id, which is sent in hexadecimal.\n\n" +
		"- `push` spreads messages over all connected peers, and waits for one. A peer that stops reading stops the route.\n" +
		"- `pub` reaches only current subscribers. It disconnects one that reads nothing for 10 s.\n" +
		"- `rep` always answers with a JSON array, as in mq-bridge: the reply of the route (see `response`), or nothing. " +
		"A reply with the metadata `http_status_code` 422 says that the message was refused, and 503 that the caller should try again."
}

// kind is the socket type, in the spelling of the protocol.
func (c *Config) kind(side route.Side) string {
	switch {
	case c.SocketType != "":
		return strings.ToUpper(c.SocketType)
	case side == route.Input:
		return kindPull
	}

	return kindPush
}

// address is host:port. An empty host means all addresses.
func (c *Config) address() (string, error) {
	address := c.URL
	if scheme, rest, found := strings.Cut(c.URL, "://"); found {
		if scheme != "tcp" {
			return "", fmt.Errorf("%s:// is not supported", scheme)
		}

		address = rest
	}

	host, port, err := net.SplitHostPort(address)
	if err != nil || port == "" || host == "" || strings.ContainsAny(address, "/@? ") || host == "*" && !c.Bind {
		return "", errors.New("is not an address")
	}

	if host == "*" {
		host = ""
	}

	return net.JoinHostPort(host, port), nil
}

// Validate reports every mistake in the endpoint.
func (c *Config) Validate(side route.Side) (errs []error) {
	if _, err := c.address(); err != nil {
		errs = append(errs, &route.ConfigError{Field: "url", Msg: err.Error(), Hint: "such as tcp://127.0.0.1:5555"})
	}

	kind := c.kind(side)
	switch isInput := kind == kindPull || kind == kindSub || kind == kindRep; {
	case isInput && side == route.Output:
		errs = append(errs, &route.ConfigError{Field: "socket_type", Msg: c.SocketType + " is for inputs", Hint: "push, pub or req"})
	case !isInput && side == route.Input:
		errs = append(errs, &route.ConfigError{Field: "socket_type", Msg: c.SocketType + " is for outputs", Hint: "pull, sub or rep"})
	case c.Topic != "" && kind != kindSub && kind != kindPub:
		errs = append(errs, &route.ConfigError{Field: "topic", Msg: strings.ToLower(kind) + " sockets have no topics", Hint: "remove it, or use sub and pub"})
	}

	return append(errs, c.validateTemplates(side)...)
}

// compileTopic compiles the topic of an output. ZeroMQ has neither wildcards nor levels.
func (c *Config) compileTopic() (*destination.Template, error) {
	return destination.Compile("topic", c.Topic, destination.Rule{})
}

func (c *Config) validateTemplates(side route.Side) (errs []error) {
	topic, topicErr := c.compileTopic()
	_, headersErr := destination.CompileHeaders(c.Headers)
	if side == route.Input {
		topic, topicErr = nil, destination.RefuseTemplate("topic", c.Topic)
	}

	errs = slices.DeleteFunc([]error{topicErr, headersErr}, func(err error) bool { return err == nil })
	refuse := route.NewTextRefuser(&errs)
	refuse(len(c.Headers.Map()) > 0 && side == route.Input, "headers: only an output has this setting")
	refuse(len(c.Headers.Map()) > 0 && c.Format == formatRaw, "headers: format raw has no metadata (remove it, or choose another format)")
	refuse(c.MaxDestinations > 0 && (topic == nil || topic.IsFixed()), "max_destinations: has no effect without a template in the topic of an output (remove it)")

	return errs
}

// The defaults of Config, which tell whether a setting was given.
const (
	defaultRequestTimeout = 30 * time.Second
	defaultBufferSize     = 128
)

// Remarks lists risks, and accepted settings that have no effect.
func (c *Config) Remarks(side route.Side) []string {
	remarks, kind := c.addressRemarks(), c.kind(side)
	if c.RequestTimeout != defaultRequestTimeout && kind != kindReq && kind != kindRep {
		remarks = append(remarks, "request_timeout_ms has no effect: only req and rep sockets have requests")
	}

	if c.BufferSize != defaultBufferSize && side == route.Output {
		remarks = append(remarks, "internal_buffer_size has no effect on an output: messages wait in the input")
	}

	if c.SourceMetadata && kind != kindSub {
		remarks = append(remarks, "source_metadata has no effect: only sub sockets have a topic to add")
	}

	return remarks
}

// addressRemarks warns about an address that others can reach.
func (c *Config) addressRemarks() []string {
	address, _ := c.address()
	host, _, _ := net.SplitHostPort(address)
	if ip, err := netip.ParseAddr(host); host == "localhost" || err == nil && ip.IsLoopback() {
		return nil
	}

	if c.Bind {
		return []string{"zeromq has no security, so everybody who reaches " + c.URL + " can read or send messages (listen on 127.0.0.1, or let only trusted machines reach the port)"}
	}

	return []string{"zeromq has no security, so everybody on the way to " + c.URL + " can read and change messages (use a private network or a tunnel)"}
}

// Type is the endpoint type.
func Type() connectors.Type {
	const why = "zeromq has no acknowledgements"
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name:      "zeromq",
			Title:     "ZeroMQ",
			NewConfig: func() any { return new(Config) },
			Inputs:    []route.Example{{YAML: `zeromq: {url: "tcp://127.0.0.1:5555", bind: true}`}},
			Outputs:   []route.Example{{YAML: `zeromq: {url: "tcp://127.0.0.1:5556"}`}},
			Source: func(config any) route.SourceCapabilities {
				c := config.(*Config)
				capabilities := route.SourceCapabilities{Locality: route.Shared, Callers: c.kind(route.Input) == kindRep, Why: why}
				if c.Bind {
					capabilities.Locality, capabilities.IgnoresPartitions = route.EveryNode, undivided.Listener
				} else if c.kind(route.Input) == kindSub {
					capabilities.IgnoresPartitions = undivided.Subscriber
				}

				return capabilities
			},
			Sink: func(config any) route.SinkCapabilities {
				answers := config.(*Config).kind(route.Output) == kindReq
				return route.SinkCapabilities{Answers: answers, Faithful: true, Locality: route.Shared, Why: why, Raise: "an output that acknowledges, such as nats or amqp"}
			},
			URIs:     []route.URI{{Scheme: "zeromq", Host: "url", Path: "topic"}},
			Reserved: []string{"backend=*"},
		},
		Manual:    connectors.Manual{Guide: "brokers.md", TestedAgainst: "libzmq, through pyzmq 27.3"},
		NewSource: newSource,
		NewSink:   newSink,
	}
}
