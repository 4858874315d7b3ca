// Package memory is the "memory" endpoint: named topics inside this node. A topic exists
// while an endpoint uses it or it holds records. All records are lost when the process
// ends, so positions are not durable.
package memory

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

// Config is the configuration of the endpoint.
type Config struct {
	Topic    string `yaml:"topic" doc:"Name of the topic on this node"`
	URL      string `yaml:"url" names:"url" doc:"The topic as a URL, memory://name, or only its name. ipc://name or ipc:///path connects two processes on one machine."`
	Capacity int    `yaml:"capacity" default:"100" doc:"Maximum number of unread records in the topic; writers wait when it is full"`
	// EnableNack keeps records in the topic until they are settled.
	EnableNack    bool `yaml:"enable_nack" doc:"Keep records until they are written, so that the next run reads them again after a failure"`
	Partitions    int  `yaml:"partitions" default:"1" doc:"Partitions of the topic on each node; records with the same key go to the same partition"`
	SubscribeMode bool `yaml:"subscribe_mode" doc:"Every route that reads the topic gets each record that is written while it runs; set it on the inputs and the outputs"`

	RequestReply   bool          `yaml:"request_reply" default:"false" doc:"Output: wait for the answers of the route that reads the topic."`
	RequestTimeout time.Duration `yaml:"request_timeout_ms" default:"30000" min:"1ms" doc:"Output: how long to wait for an answer."`
}

// FromScalar reads `memory: name`.
func (c *Config) FromScalar(s string) error {
	c.URL = s
	return nil
}

// Validate returns all errors of the configuration.
func (c *Config) Validate(route.Side) []error {
	var errs []error
	if _, err := c.topicName(); err != nil && c.socketPath() == "" {
		errs = append(errs, err)
	}

	if c.Capacity < 1 {
		errs = append(errs, fmt.Errorf("capacity: %d is less than 1", c.Capacity))
	}

	if c.Partitions < 1 || c.Partitions > maxPartitions {
		errs = append(errs, fmt.Errorf("partitions: %d is not between 1 and %d", c.Partitions, maxPartitions))
	}

	route.NewRefuser(&errs)(c.SubscribeMode && (c.EnableNack || c.RequestReply || c.Partitions > 1 || c.socketPath() != ""),
		"subscribe_mode", "cannot be used with enable_nack, request_reply, partitions or ipc://", "use a fanout with one topic for each reader")
	return errs
}

const maxPartitions = 1024

func (c *Config) topicName() (string, error) {
	fromURL := c.URL
	if scheme, rest, ok := strings.Cut(c.URL, "://"); ok {
		if scheme != "memory" {
			return "", fmt.Errorf("url: unknown scheme %s:// (use memory://)", scheme)
		}

		fromURL = rest
	}

	switch {
	case c.Topic == "" && fromURL == "":
		return "", errors.New("topic: missing")
	case c.Topic == "":
		return fromURL, nil
	case fromURL != "" && fromURL != c.Topic:
		return "", fmt.Errorf("url: names topic %q, but topic says %q", fromURL, c.Topic)
	}

	return c.Topic, nil
}

// Type is the endpoint type.
func Type() connectors.Type {
	const why = "a memory topic is lost when its process ends"
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name:      "memory",
			NewConfig: func() any { return new(Config) },
			Inputs: []route.Example{
				{YAML: `memory: {topic: a}`},
				{Title: "`enable_nack` or `ipc://`", YAML: `memory: {topic: a, enable_nack: true}`},
			},
			Outputs: []route.Example{
				{YAML: `memory: {topic: b}`},
				{Title: "`ipc://`", YAML: `memory: {url: "ipc://b"}`},
			},
			Source: func(config any) route.SourceCapabilities {
				resume := route.ResumeNever // reading a record removes it
				if c := config.(*Config); c.EnableNack || c.socketPath() != "" {
					resume = route.ResumeByRedelivery
				}

				return route.SourceCapabilities{Resume: resume, EndsItself: true, Locality: route.EveryNode, IgnoresPartitions: "each node reads its own topic", Why: why}
			},
			Sink: func(config any) route.SinkCapabilities {
				if config.(*Config).socketPath() != "" {
					return route.SinkCapabilities{Durable: true, Transient: true, Locality: route.NodeLocal, Why: "the reading process may get a message again after a crash"}
				}

				return route.SinkCapabilities{Answers: config.(*Config).RequestReply, Transient: true, Locality: route.EveryNode, Why: why}
			},
			URIs: []route.URI{{Scheme: "memory", Host: "topic", Path: "topic"}},
		},
		NewSource: func(config any, site connectors.Site) (connectors.Source, error) {
			if path := config.(*Config).socketPath(); path != "" {
				return &socketSource{path: path, node: site.Env.Node, capacity: config.(*Config).Capacity}, nil
			}

			topic, err := openTopic(config.(*Config), site)
			if err != nil {
				return nil, err
			}

			return &source{topic: topic, node: site.Env.Node, keepUntilSettled: config.(*Config).EnableNack}, nil
		},
		NewSink: func(config any, site connectors.Site) (connectors.Sink, error) {
			if path := config.(*Config).socketPath(); path != "" {
				return socketSink{path: path}, nil
			}

			topic, err := openTopic(config.(*Config), site)
			if err != nil {
				return nil, err
			}

			s := &sink{topic: topic}
			if c := config.(*Config); c.RequestReply {
				s.answerTimeout = c.RequestTimeout
			}

			return s, nil
		},
	}
}

func openTopic(c *Config, site connectors.Site) (*topic, error) {
	spec := site.Spec
	name, err := c.topicName()
	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: memory: %w", spec.Name, err), "")
	}

	t, err := nodeTopics.In(site.Env.Scope).open(name, c.Capacity, c.Partitions)
	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: memory: %w", spec.Name, err), "")
	}

	if err := t.setMode(c.SubscribeMode); err != nil {
		t.close()
		return nil, connectors.Permanent(fmt.Errorf("route %s: memory: %w", spec.Name, err), "set it on all inputs and outputs of the topic, or on none")
	}

	return t, nil
}
