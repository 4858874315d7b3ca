// Package grpc is the "grpc" endpoint. It calls the method of a service, or serves one, and needs
// only the descriptors of the service. Without a method, it speaks the protocol mqbridge.Bridge,
// by which bridges pass messages on to each other.
package grpc

import (
	"cmp"
	"errors"
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/connectors/internal/undivided"
	"github.com/mqbridge/mqb/connectors/listen"
	"github.com/mqbridge/mqb/route"
)

// Config is the endpoint as written in a spec.
type Config struct {
	URL        string         `yaml:"url" names:"nothing" required:"true" doc:"The server: http://host:50051, or https:// for TLS. With server_mode: the address to listen on, such as 0.0.0.0:50051."`
	ServerMode bool           `yaml:"server_mode" default:"false" doc:"Input: be the server, instead of calling one."`
	Topic      string         `yaml:"topic" template:"output" doc:"The topic of the Bridge protocol. An output takes a template. The default is the topic named default. With server_mode, the default is every topic."`
	ConsumerID string         `yaml:"consumer_id" doc:"Input: the name of a subscription of the Bridge protocol. By default, it is derived from the route."`
	TLS        connectors.TLS `yaml:"tls" doc:"TLS settings."`

	ServiceName        string            `yaml:"service_name" doc:"The service of the method, with its package: shop.v1.Catalog."`
	MethodName         string            `yaml:"method_name" doc:"The method to call. With server_mode: the unary method to serve."`
	DescriptorSetPath  string            `yaml:"descriptor_set_path" names:"file" doc:"The description of the service: a file made by protoc --include_imports --descriptor_set_out."`
	DescriptorSetBytes []int             `yaml:"descriptor_set_bytes" doc:"The content of such a file, as a list of numbers."`
	Reflection         bool              `yaml:"reflection" default:"false" doc:"Ask the server for the description of the service."`
	Request            any               `yaml:"request" template:"literal" doc:"Input: the request, as JSON. The default is an empty one."`
	Metadata           map[string]string `yaml:"metadata" doc:"Metadata of each call of a method."`
	BinaryMetadata     map[string][]int  `yaml:"binary_metadata" doc:"Metadata whose values are lists of bytes. The names end in -bin."`
	BadRecordCodes     []string          `yaml:"bad_record_codes" doc:"Output: statuses that always mean a bad record, such as [NOT_FOUND]. It is refused at once, even if no other one passes."`
	BearerToken        string            `yaml:"bearer_token" secret:"true" doc:"A token for the server. Needs TLS. With server_mode: the token that clients must send. An empty one admits everybody, with a warning."`
	APIKey             string            `yaml:"api_key" secret:"true" doc:"A key for the service. Needs TLS."`
	APIKeyName         string            `yaml:"api_key_name" default:"x-api-key" doc:"The metadata key that carries api_key."`

	Timeout        time.Duration `yaml:"timeout_ms" default:"0" min:"0s" doc:"The default of connect_timeout_ms and request_timeout_ms."`
	ConnectTimeout time.Duration `yaml:"connect_timeout_ms" default:"0" min:"0s" doc:"Maximum time to connect. 0 means 20 seconds."`
	RequestTimeout time.Duration `yaml:"request_timeout_ms" default:"0" min:"0s" doc:"Maximum time for a call, or for each acknowledgement of the Bridge protocol. 0 means 1 minute, and 30 seconds with server_mode. For the stream of an input: until its first answer, and 0 means no limit."`
	IdleTimeout    time.Duration `yaml:"idle_stream_timeout_ms" default:"0" min:"0s" doc:"Input: call again if a stream sends nothing for this time. 0 means never."`
	OverallTimeout time.Duration `yaml:"overall_timeout_ms" default:"0" min:"0s" doc:"Maximum time for a stream of an input, which then stops with an error, or for a batch of the Bridge protocol. 0 means no limit."`

	MaxDecoding       route.Bytes   `yaml:"max_decoding_message_size" default:"4MiB" min:"1" doc:"The largest message to receive."`
	MaxEncoding       route.Bytes   `yaml:"max_encoding_message_size" default:"0" min:"0" doc:"The largest message to send. 0 means no limit."`
	KeepaliveInterval time.Duration `yaml:"http2_keepalive_interval_ms" default:"0" min:"0s" doc:"Client: the time between two pings, at least 10 seconds. 0 means no pings."`
	KeepaliveTimeout  time.Duration `yaml:"http2_keepalive_timeout_ms" default:"20000" min:"1ms" doc:"Client: how long to wait for the answer to a ping."`

	// given are the keys that the route has set.
	given []string
	// hasEmptyToken: bearer_token is written without a value. lostToken: a variable should have given one.
	hasEmptyToken, lostToken bool

	// waitsForever: requests have no timeout, as in the first release.
	waitsForever bool
}

var (
	_ route.EmptyKeyNoter = (*Config)(nil)
	_ route.KeyNoter      = (*Config)(nil)
)

// Summary implements route.Summarizer.
func (*Config) Summary() string {
	return "**With `service_name` and `method_name`**, an input calls a unary or server-streaming method once, and each response is a record. " +
		"An output calls a unary method for each message, or a client-streaming one for each batch. With `server_mode`, an input serves a unary method, and its callers get the answer of the route (see `response`). " +
		"Payloads are the JSON form of the messages. Messages with the same key keep their order. A client stream that fails is split, to find its bad message.\n\n" +
		"| Status | The message |\n|---|---|\n| `INVALID_ARGUMENT`, `ALREADY_EXISTS`, `OUT_OF_RANGE`, a message above the server's size limit | is refused |\n" +
		"| `NOT_FOUND`, `FAILED_PRECONDITION` | waits; if other records pass, it is refused |\n" +
		"| `PERMISSION_DENIED`, `ABORTED`, `UNKNOWN`, `INTERNAL`, `DATA_LOSS` | waits; if other records pass, it goes to the dlq after the attempts of `retry` (in a client stream: it is refused) |\n" +
		"| others, and all with `RetryInfo` | waits for the service |\n\n" +
		"If no other record passes, a message of the second and third rows waits without end. To refuse it at once, list its status in `bad_record_codes`.\n\n" +
		"**Without them**, it speaks the protocol `mqbridge.Bridge`, which mq-bridge speaks, too. An output publishes messages to a `topic`, and they are acknowledged when the other route has written them. " +
		"An input subscribes to a topic, or receives what others publish (`server_mode`). mqb's own server doesn't accept subscribers."
}

// callsMethod reports whether the endpoint uses a service's method instead of the Bridge protocol.
func (c *Config) callsMethod() bool {
	return c.MethodName != "" || c.ServiceName != "" || c.DescriptorSetPath != "" || c.DescriptorSetBytes != nil || c.Reflection
}

// Validate reports every mistake in the endpoint.
func (c *Config) Validate(side route.Side) (errs []error) {
	refuse := route.NewRefuser(&errs)
	if c.callsMethod() {
		refuse(c.ServiceName == "", "service_name", "is missing", "such as shop.v1.Catalog")
		refuse(c.MethodName == "", "method_name", "is missing", "such as GetItem")
		refuse(c.DescriptorSetPath == "" && c.DescriptorSetBytes == nil && !c.Reflection, "descriptor_set_path", "is missing", "a file made by protoc, or reflection: true")
		refuse(c.Topic != "", "topic", "has no meaning for a method", "remove it")
	} else {
		refuse(c.Request != nil, "request", "needs service_name and method_name", "")
	}

	refuse(slices.ContainsFunc(c.DescriptorSetBytes, isNoByte), "descriptor_set_bytes", "has a number that is not a byte", "0 to 255")
	refuse(c.Request != nil && (side == route.Output || c.ServerMode), "request", "is only for an input that calls a method", "remove it")
	refuse(c.ServerMode && side == route.Output, "server_mode", "is only for an input", "remove it")

	refuse(c.BadRecordCodes != nil && side == route.Input, "bad_record_codes", "is only for an output", "remove it")

	doubtful := slices.Sorted(maps.Values(doubtfulCodes))
	isUnknown := func(name string) bool { return !slices.Contains(doubtful, name) }
	refuse(slices.ContainsFunc(c.BadRecordCodes, isUnknown), "bad_record_codes", "has a status that leaves no doubt, or an unknown one", "choose from "+strings.Join(doubtful, ", "))

	errs = append(errs, c.validateTemplates(side)...)

	if c.ServerMode {
		_, _, err := listen.ParseAddress(c.URL)
		refuse(err != nil, "url", "is not an address to listen on", "such as 0.0.0.0:50051")
		refuse(c.Reflection, "reflection", "needs a server to ask", "descriptor_set_path")
		refuse(c.hasHeaders(), "metadata", "and api_key are only for a client", "admit clients with bearer_token or tls.ca_file")
		refuse(c.lostToken, "bearer_token", "comes from an empty variable, so every client would be admitted", "set the variable, or remove the key")
		errs = append(errs, listen.ValidateTokens(side, c.tokens(), nil)...)
		return append(errs, c.TLS.ValidateServer()...)
	}

	target, err := c.target()
	refuse(err != nil, "url", "is not a server", "such as http://host:50051")
	refuse(err == nil && c.TLS.Required && target.Scheme == "http", "url", "begins with http://, but tls.required is set", "https://, or remove tls.required")
	refuse(err == nil && target.Scheme == "http" && c.hasCredentials(), "url", "has no TLS, so others could read the credentials", "https://")
	refuse(!c.callsMethod() && c.hasHeaders(), "metadata", "and api_key need service_name and method_name", "the Bridge protocol has bearer_token and client certificates")
	return append(append(errs, c.validateMetadata()...), c.TLS.Validate()...)
}

// validateTemplates refuses templates, except in the topic of an output. It quotes no value that may be secret.
func (c *Config) validateTemplates(side route.Side) (errs []error) {
	refuse := route.NewRefuser(&errs)
	hasToken := func(texts ...string) bool { return destination.RefuseTemplate("", strings.Join(texts, " ")) != nil }

	const fixedOnly, hint = "takes no template", "use a fixed value"
	refuse(hasToken(slices.Collect(maps.Values(c.Metadata))...), "metadata", fixedOnly, hint)
	refuse(hasToken(c.BearerToken), "bearer_token", fixedOnly, hint)
	refuse(hasToken(c.APIKey), "api_key", fixedOnly, hint)
	refuse(hasToken(c.ConsumerID), "consumer_id", fixedOnly, hint)
	refuse(hasToken(c.ServiceName), "service_name", fixedOnly, hint)
	refuse(hasToken(c.MethodName), "method_name", fixedOnly, hint)
	refuse(side == route.Input && hasToken(c.Topic), "topic", "takes a template only on an output", hint)

	if _, err := c.compileTopic(); err != nil && side == route.Output {
		errs = append(errs, err)
	}

	return errs
}

func (c *Config) compileTopic() (*destination.Template, error) {
	return destination.Compile("topic", cmp.Or(c.Topic, defaultTopic), destination.Rule{})
}

// NoteKey notes that the route has set a key.
func (c *Config) NoteKey(key string) { c.given = append(c.given, key) }

// NoteEmptyKey notes that the route has a key without a value.
func (c *Config) NoteEmptyKey(key string, isVariable bool) {
	if key == "bearer_token" {
		c.hasEmptyToken, c.lostToken = true, isVariable
	}
}

// Remarks lists accepted settings that have no effect.
func (c *Config) Remarks(side route.Side) (remarks []string) {
	mode, unused := "on an input that subscribes", []string{"max_encoding_message_size"}
	switch {
	case c.ServerMode:
		mode, unused = "with server_mode", append(unused, "consumer_id", "connect_timeout_ms", "idle_stream_timeout_ms", "overall_timeout_ms", "http2_keepalive_interval_ms", "http2_keepalive_timeout_ms")
	case side == route.Input && c.callsMethod():
		mode, unused = "on an input that calls a method", append(unused, "consumer_id")
	case side == route.Output && c.callsMethod():
		mode, unused = "on an output that calls a method", []string{"consumer_id", "idle_stream_timeout_ms", "overall_timeout_ms"}
	case side == route.Output:
		mode, unused = "on an output", []string{"consumer_id", "idle_stream_timeout_ms"}
	}

	for _, key := range c.given {
		if slices.Contains(unused, key) {
			remarks = append(remarks, key+" has no effect "+mode)
		}
	}

	if c.ServerMode && c.hasEmptyToken {
		remarks = append(remarks, "bearer_token is empty, so it has no effect: every client is admitted")
	}

	return remarks
}

func isNoByte(n int) bool { return n < 0 || n > 255 }

func (c *Config) validateMetadata() (errs []error) {
	wrong := func(field, name string) {
		errs = append(errs, &route.ConfigError{Field: field, Msg: "has a name or a value that gRPC doesn't allow: " + name, Hint: "lower-case names; only those of binary_metadata end in -bin"})
	}

	for _, name := range slices.Sorted(maps.Keys(c.Metadata)) {
		if !isMetadataName(name) || strings.HasSuffix(name, "-bin") || !httpguts.ValidHeaderFieldValue(c.Metadata[name]) {
			wrong("metadata", name)
		}
	}

	for _, name := range slices.Sorted(maps.Keys(c.BinaryMetadata)) {
		if !isMetadataName(name) || !strings.HasSuffix(name, "-bin") || slices.ContainsFunc(c.BinaryMetadata[name], isNoByte) {
			wrong("binary_metadata", name)
		}
	}

	if !isMetadataName(c.APIKeyName) || !httpguts.ValidHeaderFieldValue(c.APIKey) {
		wrong("api_key_name", c.APIKeyName)
	}

	if !httpguts.ValidHeaderFieldValue(c.BearerToken) {
		wrong("bearer_token", "")
	}

	return errs
}

func isMetadataName(name string) bool {
	return httpguts.ValidHeaderFieldName(name) && !strings.HasPrefix(strings.ToLower(name), "grpc-")
}

func (c *Config) hasHeaders() bool {
	return len(c.Metadata)+len(c.BinaryMetadata) > 0 || c.APIKey != ""
}

// tokens returns the bearer tokens that a server accepts.
func (c *Config) tokens() []string {
	if c.BearerToken == "" {
		return nil
	}

	return []string{c.BearerToken}
}

// hasCredentials reports whether a call has something that others must not read.
func (c *Config) hasCredentials() bool {
	isCredential := func(name string) bool {
		name = strings.TrimSuffix(strings.ToLower(name), "-bin")
		return name == "authorization" || name == strings.TrimSuffix(strings.ToLower(c.APIKeyName), "-bin")
	}

	names := slices.AppendSeq(slices.Collect(maps.Keys(c.Metadata)), maps.Keys(c.BinaryMetadata))
	return c.BearerToken != "" || c.APIKey != "" || slices.ContainsFunc(names, isCredential)
}

// target returns the URL of a server, with its port. Its errors quote the URL, so don't show them.
func (c *Config) target() (*url.URL, error) {
	u, err := url.Parse(c.TLS.WithScheme("http", c.URL))
	if err != nil {
		return nil, err
	}

	ports := map[string]string{"http": "80", "https": "443"}
	u.Scheme = strings.Replace(u.Scheme, "grpc", "http", 1)
	if ports[u.Scheme] == "" || u.Hostname() == "" || u.User != nil || u.Path != "" && u.Path != "/" {
		return nil, errors.New("not the URL of a gRPC server")
	}

	if u.Port() == "" {
		u.Host = net.JoinHostPort(u.Hostname(), ports[u.Scheme])
	}

	return u, nil
}

// connectTimeout returns the longest time to connect.
func (c *Config) connectTimeout() time.Duration {
	return cmp.Or(c.ConnectTimeout, c.Timeout, 20*time.Second)
}

// requestTimeout returns the longest time for a call, or 0.
func (c *Config) requestTimeout() time.Duration { return cmp.Or(c.RequestTimeout, c.Timeout) }

// callTimeout returns the longest time for a call that isn't an endless stream. The default is above that of
// a server, so that its answer arrives first.
func (c *Config) callTimeout() time.Duration {
	if c.waitsForever {
		return 0
	}

	return cmp.Or(c.requestTimeout(), 2*answerTimeout)
}

// Type is the endpoint type.
func Type() connectors.Type {
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name:      "grpc",
			Title:     "gRPC",
			NewConfig: func() any { return new(Config) },
			Inputs: []route.Example{
				{Title: "`server_mode`", YAML: `grpc: {url: "0.0.0.0:50051", server_mode: true, topic: orders}`},
				{Title: "a subscription", YAML: `grpc: {url: "http://h:50051", topic: orders}`},
				{Title: "a method", YAML: `grpc: {url: "https://h", reflection: true, service_name: shop.v1.Events, method_name: Tail}`},
			},
			Outputs: []route.Example{
				{YAML: `grpc: {url: "http://h:50051", topic: orders}`},
				{Title: "a method", YAML: `grpc: {url: "https://h", reflection: true, service_name: shop.v1.Catalog, method_name: PutItem}`},
			},
			Source:   sourceCapabilities,
			Sink:     sinkCapabilities,
			URIs:     []route.URI{{Scheme: "grpc", Driver: true}, {Scheme: "grpcs", Driver: true}},
			Reserved: []string{"concurrency_limit_per_connection", "initial_connection_window_size", "initial_stream_window_size", "server_streaming=true|false", "shared=*"},
		},
		Manual: connectors.Manual{Guide: "http.md", TestedAgainst: "real clients and servers of grpc-go"},
		NewSource: func(config any, site connectors.Site) (connectors.Source, error) {
			c := config.(*Config)
			if c.ServerMode {
				return newServerSource(c, site)
			}

			client, err := newClient(c, site.Spec)
			return &clientSource{client}, err
		},
		NewSink: func(config any, site connectors.Site) (connectors.Sink, error) {
			return newSink(config.(*Config), site)
		},
	}
}

func sourceCapabilities(config any) route.SourceCapabilities {
	c := config.(*Config)
	switch {
	case c.ServerMode:
		return route.SourceCapabilities{
			Resume: route.ResumeByRedelivery, Callers: true, Locality: route.EveryNode, IgnoresPartitions: undivided.Listener,
			Why:       "only clients can send a message again",
			Condition: "clients send a message again if they get no answer, or an error",
		}
	case c.callsMethod():
		return route.SourceCapabilities{Locality: route.Shared, IgnoresPartitions: undivided.Subscriber, Why: "a method has no acknowledgements and no position to resume at"}
	}

	return route.SourceCapabilities{Locality: route.Shared, IgnoresPartitions: undivided.Subscriber, Why: "the server keeps nothing for a subscriber that is away"}
}

func sinkCapabilities(config any) route.SinkCapabilities {
	capabilities := route.SinkCapabilities{
		Answers: true, Durable: true, Locality: route.Shared,
		Why: "the service can't recognize a message that is sent again",
	}
	if !config.(*Config).callsMethod() {
		capabilities.Why = "each message has an id that stays the same, but not every receiver uses it"
	}

	return capabilities
}
