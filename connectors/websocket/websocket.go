// Package websocket is the "websocket" endpoint. As an input it is a server, whose clients send
// messages and get the answers of the route, or the client of a feed. As an output it is a client.
//
// The protocol has no acknowledgements, so messages in flight don't survive a lost connection.
package websocket

import (
	"cmp"
	"errors"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/connectors/internal/undivided"
	"github.com/mqbridge/mqb/connectors/listen"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/route"
)

// Config is the endpoint as written in a spec.
type Config struct {
	URL         string         `yaml:"url" names:"nothing" doc:"Input: the address to listen on, such as 0.0.0.0:9000. Output: the server, such as wss://host/events. It is required, except with connect."`
	Path        string         `yaml:"path" names:"nothing" doc:"Input with url: the exact path of the clients. Without it, the route gets all clients that no other route gets."`
	BasicAuth   []string       `yaml:"basic_auth" secret:"true" doc:"[user, password]. Input with url: what clients must send. Otherwise: what to send."`
	BearerToken []string       `yaml:"bearer_token" min:"1" scalar:"true" secret:"true" doc:"Input with url: the token that clients must send, or a list of such tokens. Otherwise: the token to send."`
	TLS         connectors.TLS `yaml:"tls" doc:"TLS settings."`

	MaxConnections int `yaml:"max_connections" default:"10000" min:"1" doc:"Input with url: maximum number of open connections to the address."`
	QueueCapacity  int `yaml:"routed_queue_capacity" default:"100" min:"1" doc:"Input: maximum number of messages that wait for the route. Then their senders have to wait."`

	Connect         string            `yaml:"connect" names:"nothing" reference:"true" doc:"Input: the URL of a feed to read, such as wss://host/trades. It replaces url. The pause before a new connection doubles from 1 to 30 seconds, or follows Retry-After. Redirects aren't followed."`
	OpeningMessages []string          `yaml:"opening_messages" scalar:"true" secret:"true" doc:"With connect: texts to send at the start of each connection, such as a login and a subscription. mqb doesn't wait for answers. They may have references to secrets, but logins that sign the current time aren't supported."`
	CustomHeaders   map[string]string `yaml:"custom_headers" secret:"true" doc:"With connect: headers of the handshake, such as Origin or Sec-WebSocket-Protocol."`
	PingInterval    time.Duration     `yaml:"ping_interval" default:"20s" min:"10ms" doc:"With connect: the time between two pings. If nothing arrives between them, mqb connects again."`
	PingMessage     string            `yaml:"ping_message" doc:"With connect: a text to send with each ping, for servers that want one."`

	// inputKeys are the keys that the route has set, and that only an input uses. feedKeys need connect.
	inputKeys, feedKeys []string
}

var _ route.KeyNoter = (*Config)(nil)

// NoteKey notes that the route has set a key.
func (c *Config) NoteKey(key string) {
	switch key {
	case "path", "max_connections", "routed_queue_capacity":
		c.inputKeys = append(c.inputKeys, key)
	case "opening_messages", "custom_headers", "ping_interval", "ping_message":
		c.feedKeys = append(c.feedKeys, key)
	}
}

// connectHint is part of the errors of a listener.
const connectHint = "url always listens; to read a feed, use connect instead"

// looksLikeFeed reports whether the url of an input has a scheme and the name of one machine.
func (c *Config) looksLikeFeed() bool {
	u, err := url.Parse(c.URL)
	return err == nil && u.Hostname() != "" && !net.ParseIP(u.Hostname()).IsUnspecified()
}

// Remarks lists accepted settings that have no effect, or another one than it seems.
func (c *Config) Remarks(side route.Side) []string {
	switch {
	case side == route.Output:
		return lists.Map(c.inputKeys, func(key string) string { return key + " has no effect on an output" })
	case strings.HasPrefix(c.URL, "wss://") && !c.TLS.Given():
		return []string{"url begins with wss://, but the route listens without TLS, since tls has no certificate (" + connectHint + ")"}
	case c.looksLikeFeed():
		return []string{"the route waits for clients (" + connectHint + "; to end this warning, write url as host:port)"}
	}

	return nil
}

// Summary implements route.Summarizer.
func (*Config) Summary() string {
	return "A message is a text or binary frame. The protocol has no acknowledgements: if a connection breaks, messages in flight are lost.\n\n" +
		"An input with `url` listens, and its clients get the answers of the route (see `response`). A route that ends closes its connections, and the clients have to connect again.\n\n" +
		"An input with `connect` [reads a feed](../../../guides/http.md#read-a-websocket-feed) on one node, and connects again if the connection ends."
}

// Validate reports every mistake in the endpoint.
func (c *Config) Validate(side route.Side) (errs []error) {
	refuse := route.NewRefuser(&errs)
	refuse(len(c.BasicAuth) != 0 && len(c.BasicAuth) != 2, "basic_auth", "is not a user and a password", "[user, password]")
	refuse(destination.RefuseTemplate("", c.URL) != nil, "url", "takes no template", "an output has one connection; use a switch for several")
	refuse(destination.RefuseTemplate("", c.Path) != nil, "path", "takes no template", "use a fixed path")

	if c.Connect != "" {
		refuse(side == route.Output, "connect", "is only for an input", "an output connects to its url")
		return slices.Concat(errs, c.validateFeed(), c.validateClient("connect"))
	}

	for _, key := range c.feedKeys {
		refuse(true, key, "is only for an input with connect", "remove it")
	}

	switch {
	case c.URL == "" && side == route.Input:
		refuse(true, "url", "is required", "the address to listen on, such as 0.0.0.0:9000; to read a feed, use connect instead")
	case c.URL == "":
		refuse(true, "url", "is required", "the server, such as wss://host/events")
	case side == route.Input:
		_, _, err := listen.ParseAddress(c.URL)
		refuse(err != nil, "url", "is not an address to listen on", "such as 0.0.0.0:9000; "+connectHint)
		errs = append(errs, listen.ValidateTokens(side, c.BearerToken, c.BasicAuth)...)

		for _, err := range c.TLS.ValidateServer() {
			errs = append(errs, fault.WithHint(err, connectHint))
		}
	default:
		errs = append(errs, c.validateClient("url")...)
	}

	return errs
}

func (c *Config) validateFeed() (errs []error) {
	refuse := route.NewRefuser(&errs)
	refuse(c.URL != "", "url", "cannot be combined with connect", "url listens, and connect reads a feed: keep one of them")
	refuse(slices.Contains(c.inputKeys, "path"), "path", "is only for an input with url", "put the path into connect")
	refuse(slices.Contains(c.inputKeys, "max_connections"), "max_connections", "is only for an input with url", "a feed has one connection")

	for name, value := range c.CustomHeaders {
		refuse(!httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value), "custom_headers", "has an invalid name or value", "remove spaces from names, and line ends from values")
		refuse(strings.EqualFold(name, "Authorization") && len(c.BasicAuth)+len(c.BearerToken) > 0, "custom_headers", "has Authorization, which basic_auth or bearer_token sets", "keep one of them")
	}

	return errs
}

// validateClient checks an endpoint that connects to the URL in a key.
func (c *Config) validateClient(key string) (errs []error) {
	refuse := route.NewRefuser(&errs)
	target, err := c.target()
	refuse(err != nil, key, "is not the URL of a server", "such as wss://host/events")
	refuse(err == nil && target.Scheme == "ws" && c.TLS.Required, key, "begins with ws://, but tls.required is set", "wss://, or remove tls.required")

	return slices.Concat(errs, listen.ValidateTokens(route.Output, c.BearerToken, c.BasicAuth), c.TLS.Validate())
}

// target returns the URL of an output or a feed.
func (c *Config) target() (*url.URL, error) {
	u, err := url.Parse(c.TLS.WithScheme("ws", cmp.Or(c.Connect, c.URL)))
	if err == nil && c.Connect != "" && u.Scheme == "https" {
		u.Scheme = "wss" // such is the placeholder of a secret URL that hasn't been read
	}

	if err != nil || u.Scheme != "ws" && u.Scheme != "wss" || u.Hostname() == "" {
		return nil, errors.New("not a websocket URL")
	}

	return u, nil
}

// header returns the headers of a handshake.
func (c *Config) header() http.Header {
	request := http.Request{Header: http.Header{}}
	for name, value := range c.CustomHeaders {
		request.Header.Set(name, value)
	}

	if len(c.BasicAuth) == 2 {
		request.SetBasicAuth(c.BasicAuth[0], c.BasicAuth[1])
	}

	if len(c.BearerToken) > 0 {
		request.Header.Set("Authorization", "Bearer "+c.BearerToken[0])
	}

	return request.Header
}

// Type is the endpoint type.
func Type() connectors.Type {
	const why = "websocket has no acknowledgements"
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name:      "websocket",
			Title:     "WebSocket",
			NewConfig: func() any { return new(Config) },
			Inputs:    []route.Example{{YAML: `websocket: {url: "0.0.0.0:9000"}`}, {Title: "a feed", YAML: `websocket: {connect: "wss://h/trades"}`}},
			Outputs:   []route.Example{{YAML: `websocket: {url: "wss://h/events"}`}},
			Source: func(config any) route.SourceCapabilities {
				if config.(*Config).Connect != "" {
					return route.SourceCapabilities{Locality: route.Shared, IgnoresPartitions: undivided.Subscriber, Why: "a feed has no acknowledgements and no position to resume at"}
				}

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
			return &sink{server{config.(*Config), site.Spec}}, nil
		},
	}
}
