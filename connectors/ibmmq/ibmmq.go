// Package ibmmq is the "ibmmq" endpoint: queues and topics of IBM MQ.
//
// It uses an AMQP channel of the queue manager, which speaks AMQP 1.0, because IBM's own protocol
// needs IBM's client library. A queue has no positions. A message stays in it until the output has
// it (package delivery).
package ibmmq

import (
	"cmp"
	"errors"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/connectors/internal/undivided"
	"github.com/mqbridge/mqb/internal/dial/tlsconfig"
	"github.com/mqbridge/mqb/route"
)

// Config is the endpoint as written in a spec.
type Config struct {
	URL      string    `yaml:"url" names:"nothing" required:"true" doc:"The AMQP channel: host:5672, or amqps://host:5672 for TLS. host(5672) works too. Separate several addresses with commas; the first one that answers is used."`
	Username string    `yaml:"username" doc:"The user to log in as."`
	Password string    `yaml:"password" secret:"true" doc:"The password of username."`
	TLS      tlsConfig `yaml:"tls" doc:"TLS settings."`

	Queue string `yaml:"queue" template:"output" doc:"The queue to read or write. It must exist. An output may use a template, such as ORDERS.${payload:country}."`
	Topic string `yaml:"topic" template:"output" doc:"The topic to read or write, instead of a queue. An output may use a template. An input gets only what is published while the route runs. To get everything, let a subscription of the queue manager fill a queue, and read that."`

	BufferSize int `yaml:"internal_buffer_size" default:"100" min:"1" max:"65535" doc:"Input: maximum number of unacknowledged messages. They are in the memory of the node."`

	Headers         *destination.Templates `yaml:"headers" template:"true" doc:"Output: properties to add, by name. The values are templates. They replace metadata with the same name."`
	MaxDestinations int                    `yaml:"max_destinations" default:"1000" min:"1" doc:"Output: how many different queues or topics a template may give on one node. Each needs a link. A message for one more is a bad record."`

	QueueManager    string `yaml:"queue_manager" doc:"Accepted for compatibility, without effect: an AMQP channel belongs to one queue manager."`
	Channel         string `yaml:"channel" doc:"Accepted for compatibility, without effect: the port in url decides which AMQP channel is used."`
	MaxMessageSize  int64  `yaml:"max_message_size" doc:"Accepted for compatibility, without effect: max_record_bytes limits the messages of a route."`
	WaitTimeout     int64  `yaml:"wait_timeout_ms" doc:"Accepted for compatibility, without effect: the queue manager sends messages when they arrive."`
	NoStatusInquiry bool   `yaml:"disable_status_inq" default:"false" doc:"Accepted for compatibility, without effect."`
}

// tlsConfig adds what IBM's client needs.
type tlsConfig struct {
	tlsconfig.Config
	CipherSpec string `yaml:"cipher_spec" doc:"Asks for TLS, like required. The two sides choose the cipher."`
}

// Summary implements route.Summarizer.
func (*Config) Summary() string {
	return "It connects to an **AMQP channel** of the queue manager, without IBM's client library. IBM MQ 9.2.1 or newer has them for queues, on AIX, Linux and Windows. " +
		"To start one: `START SERVICE(SYSTEM.AMQP.SERVICE)`, `ALTER CHANNEL(SYSTEM.DEF.AMQP) CHLTYPE(AMQP) MCAUSER('app')`, `START CHANNEL(SYSTEM.DEF.AMQP)`. " +
		"Its port is usually 5672, while 1414 is for IBM's client.\n\n" +
		"The tests run on Apache Artemis, which speaks the same protocol. **Nobody has tested this endpoint on IBM MQ yet.**\n\n" +
		"A payload that is UTF-8 travels as text, and others as bytes. Metadata becomes message properties. Entries whose names IBM MQ doesn't accept go into the property `mqb_metadata` as JSON.\n\n" +
		"If a template names a queue or topic that is missing or forbidden, its record is bad while others pass. If none passes, the route waits. A record that names the route's own input is bad.\n\n" +
		"`faithful_copy` keeps persistence, priority, expiry, all standard properties, and the types of ids, application properties and the body. It adds no message id. " +
		"A copy of a message that isn't persistent is lost when its queue manager restarts. " +
		"Annotations and the footer are left out and counted, since IBM MQ doesn't take them. A symbol among the values becomes a string, and is counted too.\n\n" +
		"An input reads maps, lists and arrays as JSON. In them, bytes are base64, and keys, UUIDs, times, NaN and infinity are strings. A described type is an object with `descriptor` and `value`.\n\n" +
		"An input can't decode a few AMQP types, such as `char`, decimals and binary map keys. Such a message is a bad record. A dlq gets the whole message in its AMQP encoding."
}

// defaultPort is the port of a new AMQP channel, with or without TLS.
const defaultPort = "5672"

// The defaults of Config, which tell whether a setting was given.
const (
	defaultBufferSize      = 100
	defaultMaxDestinations = 1000
)

var errAddress = errors.New("url: not an address such as mq.example.com:5672 (username and password have their own keys)")

// addresses returns host and port of each address in url, and whether one asks for TLS.
func (c *Config) addresses() (out []string, secure bool, err error) {
	for text := range strings.SplitSeq(c.URL, ",") {
		text = strings.TrimSpace(text)
		if scheme, rest, found := strings.Cut(text, "://"); found {
			if scheme != "amqp" && scheme != "amqps" {
				return nil, false, errAddress
			}

			secure = secure || scheme == "amqps"
			text = strings.TrimSuffix(rest, "/")
		}

		// IBM's client writes host(port).
		if host, port, found := strings.Cut(text, "("); found && strings.HasSuffix(port, ")") {
			text = host + ":" + strings.TrimSuffix(port, ")")
		}

		address, err := url.Parse("amqp://" + text)
		if err != nil || address.Hostname() == "" || address.Host != text {
			return nil, false, errAddress
		}

		port := cmp.Or(address.Port(), defaultPort)
		out = append(out, net.JoinHostPort(address.Hostname(), port))
	}

	return out, secure, nil
}

// Validate reports every mistake in the endpoint.
func (c *Config) Validate(side route.Side) (errs []error) {
	refuse := route.NewTextRefuser(&errs)
	if _, _, err := c.addresses(); err != nil {
		errs = append(errs, err)
	}

	refuse(c.Queue == "" && c.Topic == "", "queue: missing (or name a topic)")
	refuse(c.Queue != "" && c.Topic != "", "topic: can't be combined with queue")
	refuse(c.Password != "" && c.Username == "", "username: missing, but there is a password")
	refuse(side == route.Input && len(c.Headers.Map()) > 0, "headers: only an output has this setting")

	target, targetErr := c.compileTarget(nil)
	_, headersErr := destination.CompileHeaders(c.Headers)
	if side == route.Input {
		target, targetErr = nil, destination.RefuseTemplate(c.target())
	}

	hasLimit := c.MaxDestinations > 0 && c.MaxDestinations != defaultMaxDestinations
	refuse(hasLimit && (target == nil || target.IsFixed()), "max_destinations: has no effect without a template in the queue or topic of an output (remove it)")
	errs = append(append(errs, targetErr, headersErr), c.TLS.Validate()...)

	return slices.DeleteFunc(errs, func(err error) bool { return err == nil })
}

// Remarks says what is different from IBM's client.
func (c *Config) Remarks(side route.Side) (remarks []string) {
	if side == route.Output && c.BufferSize != defaultBufferSize {
		remarks = append(remarks, "ibmmq: internal_buffer_size has no effect on an output: messages wait in the input")
	}

	var unused []string
	for _, key := range []struct {
		name  string
		given bool
	}{
		{"queue_manager", c.QueueManager != ""}, {"channel", c.Channel != ""}, {"max_message_size", c.MaxMessageSize != 0},
		{"wait_timeout_ms", c.WaitTimeout != 0}, {"disable_status_inq", c.NoStatusInquiry},
	} {
		if key.given {
			unused = append(unused, key.name)
		}
	}

	if len(unused) > 0 {
		remarks = append(remarks, "ibmmq: no effect: "+strings.Join(unused, ", ")+" (they are for IBM's client; this endpoint uses the AMQP channel that listens at url)")
	}

	addresses, _, _ := c.addresses()
	for _, address := range addresses {
		if strings.HasSuffix(address, ":1414") {
			return append(remarks, "ibmmq: port 1414 is usually for IBM's client (start an AMQP channel, and use its port, such as 5672)")
		}
	}

	return remarks
}

// Type is the endpoint type.
func Type() connectors.Type {
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name:      "ibmmq",
			Title:     "IBM MQ",
			NewConfig: func() any { return new(Config) },
			Inputs: []route.Example{
				{YAML: `ibmmq: {url: "h:5672", queue: A}`},
				{Title: "`topic`", YAML: `ibmmq: {url: "h:5672", topic: a}`},
			},
			Outputs: []route.Example{{YAML: `ibmmq: {url: "h:5672", queue: B}`}},
			Source:  sourceCapabilities,
			Sink: func(any) route.SinkCapabilities {
				return route.SinkCapabilities{Durable: true, Faithful: true, Locality: route.Shared, Why: "IBM MQ stores a repeated message twice", Raise: "an output that recognizes a repeated write"}
			},
			URIs: []route.URI{{Scheme: "ibmmq", Host: "url", Path: "queue"}},
		},
		Manual: connectors.Manual{Guide: "brokers.md", TestedAgainst: "a stand-in, not against IBM MQ: Artemis 2.57, which also speaks AMQP 1.0"},
		NewSource: func(config any, site connectors.Site) (connectors.Source, error) {
			return &source{client{config: config.(*Config), spec: site.Spec}}, nil
		},
		NewSink:  newSink,
		Diagnose: diagnose,
	}
}

func sourceCapabilities(config any) route.SourceCapabilities {
	if config.(*Config).Topic != "" {
		return route.SourceCapabilities{
			Windowed: true, Faithful: true, Locality: route.Shared, IgnoresPartitions: undivided.Subscriber,
			Why: "a topic has only what is published while the route runs",
		}
	}

	return route.SourceCapabilities{
		Resume:    route.ResumeByRedelivery,
		Locality:  route.Shared,
		Faithful:  true,
		Condition: "messages are persistent, and crashes don't return a message more often than the backout threshold of its queue allows",
		Why:       "a queue has no positions: it delivers unacknowledged messages again",
	}
}
