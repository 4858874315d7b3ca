// Package websocket is the "websocket" endpoint. As an input it is a server, whose clients send
// messages and get the answers of the route. As an output it is a client.
//
// The protocol has no acknowledgements, so messages in flight don't survive a lost connection.
package websocket

import (
	"errors"
	"net/url"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/connectors/internal/undivided"
	"github.com/mqbridge/mqb/connectors/listen"
	"github.com/mqbridge/mqb/internal/lists"
	"github.com/mqbridge/mqb/route"
)

// Config is the endpoint as written in a spec.
type Config struct {
	URL         string         `yaml:"url" names:"nothing" required:"true" doc:"Input: the address to listen on, such as 0.0.0.0:9000. Output: the server, such as wss://host/events."`
	Path        string         `yaml:"path" names:"nothing" doc:"Input: the exact path of the clients. Without it, the route gets all clients that no other route gets."`
	BasicAuth   []string       `yaml:"basic_auth" secret:"true" doc:"[user, password]. Input: what clients must send. Output: what to send."`
	BearerToken []string       `yaml:"bearer_token" min:"1" scalar:"true" secret:"true" doc:"Input: the token that clients must send, or a list of such tokens. Output: the token to send."`
	TLS         connectors.TLS `yaml:"tls" doc:"TLS settings."`

	MaxConnections int `yaml:"max_connections" default:"10000" min:"1" doc:"Input: maximum number of open connections to the address."`
	QueueCapacity  int `yaml:"routed_queue_capacity" default:"100" min:"1" doc:"Input: maximum number of messages that wait for the route. Then clients have to wait."`

	// inputKeys are the keys that the route has set, and that only an input uses.
	inputKeys []string
}

var _ route.KeyNoter = (*Config)(nil)

// NoteKey notes that the route has set a key.
func (c *Config) NoteKey(key string) {
	if key == "path" || key == "max_connections" || key == "routed_queue_capacity" {
		c.inputKeys = append(c.inputKeys, key)
	}
}

// Remarks lists accepted settings that have no effect.
func (c *Config) Remarks(side route.Side) []string {
	if side == route.Input {
		return nil
	}

	return lists.Map(c.inputKeys, func(key string) string { return key + " has no effect on an output" })
}

// Summary implements route.Summarizer.
func (*Config) Summary() string {
	return "A message is a text or binary frame. A client of an input gets the answers of the route (see `response`). The protocol has no acknowledgements: if a connection breaks, messages in flight are lost. " +
		"A route that ends closes its connections, and the clients have to connect again."
}

// Validate reports every mistake in the endpoint.
func (c *Config) Validate(side route.Side) (errs []error) {
	refuse := route.NewRefuser(&errs)
	refuse(len(c.BasicAuth) != 0 && len(c.BasicAuth) != 2, "basic_auth", "is not a user and a password", "[user, password]")
	refuse(destination.RefuseTemplate("", c.URL) != nil, "url", "takes no template", "an output has one connection; use a switch for several")
	refuse(destination.RefuseTemplate("", c.Path) != nil, "path", "takes no template", "use a fixed path")
	errs = append(errs, listen.ValidateTokens(side, c.BearerToken, c.BasicAuth)...)
	if side == route.Input {
		_, _, err := listen.ParseAddress(c.URL)
		refuse(err != nil, "url", "is not an address to listen on", "such as 0.0.0.0:9000")
		return append(errs, c.TLS.ValidateServer()...)
	}

	target, err := c.target()
	refuse(err != nil, "url", "is not the URL of a server", "such as wss://host/events")
	refuse(err == nil && target.Scheme == "ws" && c.TLS.Required, "url", "begins with ws://, but tls.required is set", "wss://, or remove tls.required")
	return append(errs, c.TLS.Validate()...)
}

// target returns the URL of an output. Its errors quote the URL, so don't show them.
func (c *Config) target() (*url.URL, error) {
	u, err := url.Parse(c.TLS.WithScheme("ws", c.URL))
	if err != nil || u.Scheme != "ws" && u.Scheme != "wss" || u.Hostname() == "" {
		return nil, errors.New("not a websocket URL")
	}

	return u, nil
}

// Type is the endpoint type.
func Type() connectors.Type {
	const why = "websocket has no acknowledgements"
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name:      "websocket",
			Title:     "WebSocket",
			NewConfig: func() any { return new(Config) },
			Inputs:    []route.Example{{YAML: `websocket: {url: "0.0.0.0:9000"}`}},
			Outputs:   []route.Example{{YAML: `websocket: {url: "wss://h/events"}`}},
			Source: func(any) route.SourceCapabilities {
				return route.SourceCapabilities{Locality: route.EveryNode, IgnoresPartitions: undivided.Listener, Why: why}
			},
			Sink: func(any) route.SinkCapabilities {
				return route.SinkCapabilities{Locality: route.Shared, Why: why, Raise: "an output that acknowledges, such as http"}
			},
			URIs:     []route.URI{{Scheme: "ws", Driver: true}, {Scheme: "wss", Driver: true}},
			Reserved: []string{"backlog=4096", "execution_mode=auto|routed", "message_id_header=message-id", "shared=*"},
		},
		Manual:    connectors.Manual{Guide: "http.md", TestedAgainst: "real clients and servers of coder/websocket"},
		NewSource: newSource,
		NewSink: func(config any, site connectors.Site) (connectors.Sink, error) {
			return &sink{config: config.(*Config), spec: site.Spec}, nil
		},
	}
}
