// Package mqtt is the "mqtt" endpoint: topics of a broker that speaks MQTT 5 or 3.1.1.
//
// The input has a session at the broker, which keeps a message until the output has it (package
// delivery). The output waits for the broker to acknowledge each message. What isn't acknowledged is
// only in the memory of the client, so the input must keep it.
package mqtt

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

// Config is the endpoint as written in a spec.
type Config struct {
	URL      string         `yaml:"url" names:"address" required:"true" doc:"The broker: mqtt://host:1883, or mqtts://host:8883 for TLS."`
	Username string         `yaml:"username" doc:"The user to log in as, instead of the one in url."`
	Password string         `yaml:"password" secret:"true" doc:"The password of username."`
	TLS      connectors.TLS `yaml:"tls" doc:"TLS settings."`
	Protocol string         `yaml:"protocol" default:"v5" enum:"v5|v3|V5|V3" doc:"MQTT 5 or 3.1.1. Messages of 3.1.1 have no metadata."`

	Topic            string `yaml:"topic" required:"true" doc:"The topic. An input may use the wildcards + and #."`
	QoS              int    `yaml:"qos" default:"1" min:"0" max:"2" doc:"0: messages may get lost. 1 and 2: they are acknowledged."`
	ClientID         string `yaml:"client_id" doc:"Input: the name of the session, which no other client may use. Change it together with the topic, and only then. The default is derived from the route and the topic. Output: a prefix for the client id."`
	KeepAliveSeconds int    `yaml:"keep_alive_seconds" default:"20" min:"1" max:"65535" doc:"How often to check an idle connection."`

	CleanSession   bool `yaml:"clean_session" default:"false" doc:"Input: read only what is published while the route runs."`
	SessionExpiry  int  `yaml:"session_expiry_interval" default:"86400" min:"0" max:"4294967295" doc:"Input: for how many seconds the broker keeps the session, with its messages, while the route doesn't run. With MQTT 3.1.1, the broker decides."`
	MaxInflight    int  `yaml:"max_inflight" default:"100" min:"1" max:"65535" doc:"Input: maximum number of unacknowledged messages."`
	QueueCapacity  int  `yaml:"queue_capacity" default:"100" min:"1" max:"1000000" doc:"Input: how many messages with QoS 0 wait in memory. More are dropped if the route reads nothing for 2 s."`
	DelayedAck     bool `yaml:"delayed_ack" default:"false" doc:"Input: acknowledge messages when they arrive, so that a crash loses them."`
	SourceMetadata bool `yaml:"source_metadata" default:"false" doc:"Input: add the topic of each message as metadata mqb.src.mqtt_topic."`
}

// Summary implements route.Summarizer.
func (*Config) Summary() string {
	return "With `partitions`, the consumers share a subscription. The broker keeps messages for each of them, so the number can only be raised, and only from 2 or more. For other changes, start a second route and then delete the first. " +
		"Mosquitto 2.0 forgets shared subscriptions when it restarts, and drops what is published before a consumer is back. Without `partitions`, it keeps the messages. Metadata becomes user properties, except for `correlation_id` and `reply_to`, which have MQTT properties of their own."
}

// schemes maps each URL scheme to whether it uses TLS.
var schemes = map[string]bool{"mqtt": false, "tcp": false, "mqtts": true, "ssl": true, "tls": true}

// server is the broker that a configuration names.
type server struct {
	address            string
	secure             bool
	username, password string
}

func (c *Config) server() (s server, err error) {
	address := c.URL
	if !strings.Contains(address, "://") {
		address = "mqtt://" + address
	}

	u, err := url.Parse(address)
	if err != nil {
		return s, err
	}

	secure, known := schemes[u.Scheme]
	if !known || u.Hostname() == "" || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" {
		return s, errors.New("not an address")
	}

	s = server{secure: secure || c.TLS.Given(), username: c.Username, password: c.Password}
	if s.username == "" {
		s.username = u.User.Username()
		s.password, _ = u.User.Password()
	}

	port := u.Port()
	switch {
	case port == "" && s.secure:
		port = "8883"
	case port == "":
		port = "1883"
	}

	s.address = net.JoinHostPort(u.Hostname(), port)
	return s, nil
}

func (c *Config) isVersion3() bool { return strings.EqualFold(c.Protocol, "v3") }

// Validate reports every mistake in the endpoint.
func (c *Config) Validate(side route.Side) (errs []error) {
	refuse := route.NewTextRefuser(&errs)
	_, err := c.server()
	refuse(err != nil, "url: not an address such as mqtt://host:1883 (in a user name and a password, write special characters as %XX)")
	refuse(side == route.Output && strings.ContainsAny(c.Topic, "+#"), "topic: an output cannot publish to a wildcard")
	refuse(strings.Contains(strings.TrimSuffix(c.Topic, "#"), "#"), "topic: # must be the last character")
	refuse(side == route.Input && slices.ContainsFunc(strings.Split(c.Topic, "/"), func(level string) bool { return len(level) > 1 && strings.ContainsAny(level, "+#") }),
		"topic: a wildcard must be a whole level, as in sensors/+/temperature")
	refuse(c.Password != "" && c.Username == "", "username: missing, but there is a password")
	return append(errs, c.TLS.Validate()...)
}

// Remarks lists accepted settings that have no effect.
func (c *Config) Remarks(side route.Side) (remarks []string) {
	if side == route.Output && c.DelayedAck {
		remarks = append(remarks, "delayed_ack has no effect on an output: the input waits for the broker to acknowledge each message")
	}

	return remarks
}

// Type is the endpoint type.
func Type() connectors.Type {
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name:      "mqtt",
			NewConfig: func() any { return new(Config) },
			Inputs: []route.Example{
				{YAML: `mqtt: {url: "mqtt://h", topic: a/#}`},
				{Title: "`qos: 0`, `clean_session`", YAML: `mqtt: {url: "mqtt://h", topic: a/#, qos: 0}`},
				{Title: "`delayed_ack`", YAML: `mqtt: {url: "mqtt://h", topic: a/#, delayed_ack: true}`},
			},
			Outputs: []route.Example{
				{YAML: `mqtt: {url: "mqtt://h", topic: b}`},
				{Title: "`qos: 0`", YAML: `mqtt: {url: "mqtt://h", topic: b, qos: 0}`},
			},
			Source: sourceCapabilities,
			Sink:   sinkCapabilities,
			URIs:   []route.URI{{Scheme: "mqtt", Driver: true, Path: "topic"}, {Scheme: "mqtts", Driver: true, Path: "topic"}},
		},
		NewSource: func(config any, site connectors.Site) (connectors.Source, error) {
			return &source{client{config: config.(*Config), spec: site.Spec}, site.Env.ConsumerID}, nil
		},
		NewSink: func(config any, site connectors.Site) (connectors.Sink, error) {
			c := &client{config: config.(*Config), spec: site.Spec}
			return &connectors.ConnectionSink[*connection]{Connect: c.connectOutput, Disconnect: (*connection).close, OpenWriter: c.openWriter}, nil
		},
	}
}

func sourceCapabilities(config any) route.SourceCapabilities {
	c := config.(*Config)
	capabilities := route.SourceCapabilities{Windowed: c.QoS > 0 && !c.DelayedAck, Locality: route.Shared}
	broker, _ := c.server()
	capabilities.Sessions = !c.CleanSession && (c.SessionExpiry > 0 || c.isVersion3())
	capabilities.Subscription = broker.address + "/" + c.Topic
	if c.ClientID != "" {
		capabilities.SessionName = broker.address + "/" + c.ClientID
	}

	switch {
	case c.DelayedAck:
		capabilities.SettlesEarly, capabilities.Why = "delayed_ack: true", "delayed_ack acknowledges messages when they arrive"
	case c.QoS == 0:
		capabilities.Why = "the broker doesn't keep messages with QoS 0"
	case c.CleanSession:
		capabilities.Why = "clean_session: the broker forgets the messages when the route stops"
	case c.SessionExpiry == 0 && !c.isVersion3():
		capabilities.Why = "session_expiry_interval: 0 makes the broker forget the messages when the route stops"
	default:
		capabilities.Resume = route.ResumeByRedelivery
		capabilities.Why = "MQTT has no positions: the broker delivers unacknowledged messages again"
		capabilities.Condition = "the broker keeps all messages while the route doesn't run: see session_expiry_interval, and the limit of its queues (1000 messages in Mosquitto)"
	}

	return capabilities
}

func sinkCapabilities(config any) route.SinkCapabilities {
	if config.(*Config).QoS == 0 {
		return route.SinkCapabilities{Locality: route.Shared, Why: "the broker doesn't acknowledge messages with QoS 0", Raise: "qos: 1"}
	}

	return route.SinkCapabilities{
		Durable: true, NonDurableEgress: true, Locality: route.Shared,
		Condition: "the broker stores messages on its disk before it acknowledges them (Mosquitto stores them every 30 minutes)",
		Why:       "MQTT has no message ids that would tell a repeated message", Raise: "an output that recognizes a repeated write",
	}
}

// wrapError adds the operation, the class and a hint to an error.
func (c *client) wrapError(operation string, err error) error {
	err = fmt.Errorf("route %s: mqtt: %s: %w", c.spec.Name, operation, err)
	if refused, ok := errors.AsType[*refusal](err); ok {
		if remedy, ok := remedies[refused.code]; ok {
			return &connectors.Error{Class: remedy.class, Err: err, Hint: remedy.hint}
		}

		return &connectors.Error{Class: connectors.ClassRetryable, Err: err}
	}

	if errors.Is(err, errMetadata) {
		return &connectors.Error{Class: connectors.ClassData, Err: err, Hint: "metadata must be text in UTF-8 of at most 65535 bytes, without control characters such as line breaks; reply_to must have no wildcard"}
	}

	if errors.Is(err, context.Canceled) {
		return err
	}

	return connectors.Connection(err)
}
