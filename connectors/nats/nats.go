// Package nats is the "nats" endpoint: a JetStream stream, or core NATS with
// no_jetstream.
//
// A stream is read like a log. The position is a stream sequence in the checkpoint
// record, so the server keeps no durable consumer and gets no acknowledgements.
// Core NATS stores nothing, so neither side can repeat what a crash lost.
package nats

import (
	"net/url"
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
	URL         string `yaml:"url" names:"address" required:"true" doc:"Servers to try, comma separated: nats://host:4222, or tls://host:4222."`
	Stream      string `yaml:"stream" doc:"The JetStream stream. The default is the one that takes the subject. An output creates a missing stream, for its subject and for all that begin with the name of the stream and a dot. Its default name is the first word of the subject."`
	Subject     string `yaml:"subject" template:"output" doc:"Output: where to publish. It may be a template, such as orders.${payload:region}; a record whose subject no stream takes is refused. Input: what to read, with wildcards if you like; the default is the whole stream. Without JetStream, a record with a forbidden subject waits for the permission."`
	Domain      string `yaml:"domain" doc:"The JetStream domain of the stream, if the server in url has another one, as a leaf node does."`
	NoJetStream bool   `yaml:"no_jetstream" default:"false" doc:"Use core NATS. It stores nothing: a message reaches only current subscribers."`

	Username        string         `yaml:"username" doc:"The user to log in as."`
	Password        string         `yaml:"password" secret:"true" doc:"The password of username."`
	Token           string         `yaml:"token" secret:"true" doc:"A token to log in with, instead of username and password."`
	CredentialsFile string         `yaml:"credentials_file" names:"file" doc:"A .creds file with the JWT and the seed of a user, for a server in operator mode. Each new connection reads it again."`
	NKeyFile        string         `yaml:"nkey_file" names:"file" doc:"A file with the NKey seed of a user. Each new connection reads it again."`
	NKeySeed        string         `yaml:"nkey_seed" secret:"true" doc:"The NKey seed of a user, which begins with SU."`
	TLS             connectors.TLS `yaml:"tls" doc:"TLS settings."`

	RequestReply   bool          `yaml:"request_reply" default:"false" doc:"Output: send each message as a request; its answer goes to the caller of the route. Input: reply to requests. Needs no_jetstream."`
	RequestTimeout time.Duration `yaml:"request_timeout_ms" default:"30000" min:"1ms" doc:"With request_reply: the timeout for a request and its response."`

	Consumer       string `yaml:"consumer" doc:"Input: read the stream like a queue, through a durable consumer of this name, which the first run creates. All clients that use the name share the messages, and so do the partitions of the route. Needed for a stream with the retention workqueue or interest. Push consumers, and those with headers_only or priority groups, are refused."`
	SubscriberMode bool   `yaml:"subscriber_mode" default:"false" doc:"Input: get all messages, and share them with no other reader. Every route without consumer does that."`
	DeliverPolicy  string `yaml:"deliver_policy" default:"all" enum:"all|new|last|last_per_subject" doc:"Input: where the first start begins: at the oldest message, after the newest, at the newest, or at the newest of each subject. last_per_subject needs consumer and subject."`
	PrefetchCount  int    `yaml:"prefetch_count" default:"10000" min:"1" doc:"Input: maximum number of messages of a stream to request at once, or to hold unacknowledged with consumer. Large messages are limited to about 20 MiB."`
	SourceMetadata bool   `yaml:"source_metadata" default:"false" doc:"Input: add the metadata mqb.src.nats_subject and mqb.src.nats_stream_sequence."`

	Deduplicate       bool                   `yaml:"deduplicate" default:"false" doc:"Output: send message ids, so that the stream drops repeats. This makes the route effectively-once."`
	Headers           *destination.Templates `yaml:"headers" template:"true" doc:"Output: headers to set, as templates by name. They replace metadata with the same name, and may instruct the stream, as Nats-TTL does."`
	MaxDestinations   int                    `yaml:"max_destinations" default:"0" min:"0" doc:"Output: maximum number of subjects that a template may give on one node. Records with further subjects are refused. 0 means no limit."`
	DelayedAck        bool                   `yaml:"delayed_ack" default:"false" doc:"Output: accepted for compatibility, without effect. The input always waits for the server to confirm the messages."`
	DuplicateWindow   time.Duration          `yaml:"duplicate_window" default:"2m" min:"100ms" doc:"Output: how long the stream must remember message ids. Choose more than your longest outage."`
	StreamMaxMessages int64                  `yaml:"stream_max_messages" default:"1000000" min:"1" doc:"Output: maximum number of messages in a stream that the route creates. The oldest are deleted first."`
	StreamMaxBytes    route.Bytes            `yaml:"stream_max_bytes" default:"1GB" min:"1" doc:"Output: maximum number of bytes in a stream that the route creates. The oldest messages are deleted first."`

	isPreview bool // see ForPreview
}

// Summary implements route.Summarizer.
func (*Config) Summary() string {
	return "A stream is read like a log and needs the limits retention, which is the default. With `consumer` it is read like a queue. Metadata becomes headers, in which a line break becomes a space.\n\n" +
		"[NATS](../../../guides/brokers.md#nats) explains full streams, key-value buckets and the order of messages.\n\n" +
		"With `request_reply`, an input is a service: its callers get the answer of the route (see `response` and `request`), or an empty one when the message is written. " +
		"The header `Nats-Service-Error-Code` is 422 if the message was refused, and 503 if the caller should try again. An output waits after 401, 408, 429, 502 to 504 and 507, as long as `Retry-After` says. It retries other codes from 500 on, and the rest refuse the message. " +
		"Its requests have a `Nats-Msg-Id` that stays the same when a message is sent again.\n\n" +
		"Single messages or subjects that are deleted from a stream are skipped without a gap. A mirror with a filter, like a key-value bucket, lacks sequences " +
		"although nothing was lost. There, missing ones are a gap only if the stream is full, or if they may have reached `max_age`. A `consumer` with a " +
		"filter warns only if messages were waiting for it, and never on a work queue or an interest stream.\n\n" +
		"A faithful copy drops and counts header values with a line break, or with a space at one end. If a different message of the target has the same " +
		"`Nats-Msg-Id`, the copy is stored without it, and later messages of its subject may repeat."
}

// Validate reports every mistake in the endpoint.
func (c *Config) Validate(side route.Side) (errs []error) {
	refuse := route.NewTextRefuser(&errs)
	for server := range strings.SplitSeq(c.URL, ",") {
		u, err := parseServer(strings.TrimSpace(server))
		refuse(err != nil || u.Hostname() == "", "url: not a list of servers such as nats://host:4222")
		if err == nil && u.User != nil {
			_, complete := u.User.Password()
			refuse(!complete, "url: has a token or only a user name (use the keys token, or username and password)")
		}
	}

	refuse(c.Stream == "" && c.Subject == "" && side == route.Input, "stream: missing (name a stream or a subject)")
	refuse(strings.ContainsAny(c.Stream, ".*>/\\ \t\r\n"), "stream: a name has no spaces and none of . * > / \\")
	refuse(c.Subject == "" && (c.NoJetStream || side == route.Output), "subject: missing")
	refuse(strings.ContainsAny(c.Consumer, ".*>/\\ \t\r\n"), "consumer: a name has no spaces and none of . * > / \\")
	refuse(c.Consumer != "" && c.NoJetStream, "consumer: only JetStream has consumers (remove no_jetstream)")
	refuse(c.Consumer != "" && c.SubscriberMode, "subscriber_mode: the readers of a consumer share its messages (remove one of the two keys)")
	refuse(c.DeliverPolicy == "last_per_subject" && (c.Consumer == "" || c.Subject == ""), "deliver_policy: only the server can track the last message of each subject (set consumer and subject)")
	refuse(c.Deduplicate && c.NoJetStream, "deduplicate: only JetStream drops repeats (remove no_jetstream)")
	refuse(c.RequestReply && !c.NoJetStream, "request_reply: a stream does not pass on answers (set no_jetstream: true)")
	refuse(c.Token != "" && c.Username != "", "token: there is a username too (keep one of them)")
	refuse(strings.ContainsAny(c.Domain, ".*> \t\r\n"), "domain: a name has no spaces and none of . * >")
	refuse(c.Domain != "" && c.NoJetStream, "domain: only JetStream has domains (remove no_jetstream)")

	return slices.Concat(errs, c.validateDestinations(side), c.validateKeys(), c.TLS.Validate())
}

// validateDestinations checks subject and headers, and that no other setting has a template.
func (c *Config) validateDestinations(side route.Side) (errs []error) {
	fixed := [][2]string{{"stream", c.Stream}, {"domain", c.Domain}, {"consumer", c.Consumer}}
	subject := c.Subject
	if side == route.Input {
		fixed = append(fixed, [2]string{"subject", c.Subject})
	} else {
		var compiled templates
		if compiled, errs = c.compileTemplates(); compiled.subject == nil {
			return errs
		}

		subject = compiled.subject.Fixed()
	}

	for _, setting := range fixed {
		if err := destination.RefuseTemplate(setting[0], setting[1]); err != nil {
			errs = append(errs, err)
		}
	}

	refuse := route.NewTextRefuser(&errs)
	refuse(strings.ContainsAny(subject, " \t\r\n"), "subject: contains a space")
	refuse(strings.ContainsAny(subject, "*>") && side == route.Output, "subject: an output cannot publish to a wildcard")
	refuse(side == route.Input && len(c.Headers.Map()) > 0, "headers: only an output sets headers (remove the key)")
	refuse(c.MaxDestinations > 0 && (side == route.Input || subject == c.Subject), "max_destinations: only a template in the subject of an output has several (remove the key)")

	return errs
}

// Remarks lists accepted settings that have no effect.
func (c *Config) Remarks(side route.Side) (remarks []string) {
	var defaults Config
	route.SetDefaults(&defaults)

	isInput, isOutput := side == route.Input, side == route.Output
	readsStream, writesStream := isInput && !c.NoJetStream, isOutput && !c.NoJetStream
	for _, setting := range []struct {
		name             string
		isSet, hasEffect bool
		where            string
	}{
		{"stream", c.Stream != "", !c.NoJetStream, "with JetStream"},
		{"password", c.Password != "", c.Username != "", "with username"},
		{"request_timeout_ms", c.RequestTimeout != defaults.RequestTimeout, c.RequestReply, "with request_reply"},
		{"consumer", c.Consumer != "", isInput, "on an input"},
		{"subscriber_mode", c.SubscriberMode, isInput, "on an input"},
		{"source_metadata", c.SourceMetadata, isInput, "on an input"},
		{"deliver_policy", c.DeliverPolicy != defaults.DeliverPolicy, readsStream, "on an input with JetStream"},
		{"prefetch_count", c.PrefetchCount != defaults.PrefetchCount, readsStream, "on an input with JetStream"},
		{"deduplicate", c.Deduplicate, isOutput, "on an output"},
		{"duplicate_window", c.DuplicateWindow != defaults.DuplicateWindow, writesStream, "on an output with JetStream"},
		{"stream_max_messages", c.StreamMaxMessages != defaults.StreamMaxMessages, writesStream, "on an output with JetStream"},
		{"stream_max_bytes", c.StreamMaxBytes != defaults.StreamMaxBytes, writesStream, "on an output with JetStream"},
	} {
		if setting.isSet && !setting.hasEffect {
			remarks = append(remarks, setting.name+" has no effect: it works only "+setting.where)
		}
	}

	if c.DelayedAck {
		remarks = append(remarks, "delayed_ack has no effect: the input waits for the server to confirm each message")
	}

	return remarks
}

// parseServer reads the address of a server. Its errors quote the address, so don't show them.
func parseServer(address string) (*url.URL, error) {
	if !strings.Contains(address, "://") {
		address = "nats://" + address
	}

	return url.Parse(address)
}

// Type is the endpoint type.
func Type() connectors.Type {
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name:      "nats",
			Title:     "NATS",
			NewConfig: func() any { return new(Config) },
			Inputs: []route.Example{
				{Title: "JetStream", YAML: `nats: {url: "nats://h:4222", stream: s}`},
				{Title: "`consumer`", YAML: `nats: {url: "nats://h:4222", stream: s, consumer: c}`},
				{Title: "`no_jetstream`", YAML: `nats: {url: "nats://h:4222", subject: a, no_jetstream: true}`},
				{Title: "`request_reply`", YAML: `nats: {url: "nats://h:4222", subject: a, no_jetstream: true, request_reply: true}`},
			},
			Outputs: []route.Example{
				{YAML: `nats: {url: "nats://h:4222", stream: s, subject: b}`},
				{Title: "`deduplicate`", YAML: `nats: {url: "nats://h:4222", stream: s, subject: b, deduplicate: true}`},
				{Title: "`request_reply`", YAML: `nats: {url: "nats://h:4222", subject: b, no_jetstream: true, request_reply: true}`},
			},
			Source:   sourceCapabilities,
			Sink:     sinkCapabilities,
			URIs:     []route.URI{{Scheme: "nats", Host: "url", Path: "subject"}},
			Reserved: []string{"shared=*"},
		},
		Manual: connectors.Manual{Guide: "brokers.md", TestedAgainst: "NATS 2.15"},
		NewSource: func(config any, site connectors.Site) (connectors.Source, error) {
			if c := config.(*Config); c.Consumer != "" {
				return &queueSource{client{config: c, spec: site.Spec}}, nil
			}

			return &source{client{config: config.(*Config), spec: site.Spec}}, nil
		},
		NewSink: func(config any, site connectors.Site) (connectors.Sink, error) {
			return newSink(config.(*Config), site)
		},
		Diagnose: diagnose,
	}
}

func sourceCapabilities(config any) route.SourceCapabilities {
	c := config.(*Config)
	if c.RequestReply {
		return route.SourceCapabilities{
			Resume: route.ResumeByRedelivery, Callers: true, Faithful: true, Locality: route.Shared, IgnoresPartitions: "one subscriber answers all requests",
			Why:       "only callers can send a request again",
			Condition: "callers send a request again if they get no answer, or the error 503",
		}
	}

	if c.NoJetStream {
		return route.SourceCapabilities{
			Faithful: true, Locality: route.Shared, IgnoresPartitions: undivided.Subscriber,
			Why: "core NATS stores nothing that could be read again",
		}
	}

	if c.Consumer != "" {
		return route.SourceCapabilities{
			StableIdentity: true, Resume: route.ResumeByRedelivery, Start: c.describeStart(), Faithful: true, Locality: route.Shared,
			Why:      "a consumer has no positions: it delivers unacknowledged messages again",
			TimeHint: "remove consumer, to read the stream like a log",
		}
	}

	return route.SourceCapabilities{
		StableIdentity: true, Resume: route.ResumeAtPosition, NumberedPosition: true, Start: c.describeStart(),
		Timed: true, Previewable: true, Faithful: true, Locality: route.Shared,
	}
}

// describeStart returns route.SourceCapabilities.Start for an input with JetStream.
func (c *Config) describeStart() string {
	start, skips := map[string]string{
		"new":              "with new messages",
		"last":             "at the newest message",
		"last_per_subject": "at the newest message of each subject",
	}[c.DeliverPolicy]
	if !skips {
		return ""
	}

	if c.Consumer != "" {
		start += ", unless its consumer exists"
	}

	return start + "; deliver_policy: all reads all"
}

func sinkCapabilities(config any) route.SinkCapabilities {
	c := config.(*Config)
	capabilities := route.SinkCapabilities{Answers: c.RequestReply, Durable: !c.NoJetStream, Faithful: true, Locality: route.Shared}

	switch {
	case c.RequestReply:
		capabilities.Durable = true // the service has answered
		capabilities.Why = "each request has a Nats-Msg-Id, but not every service uses it"
	case c.NoJetStream:
		capabilities.Why = "core NATS stores nothing: a message reaches only current subscribers"
		capabilities.Raise = "a JetStream stream"
	case c.Deduplicate:
		capabilities.Repeat = route.RepeatByKey
		capabilities.Window = c.DuplicateWindow.String()
		capabilities.Why = "the stream drops a message whose id it remembers"
	default:
		capabilities.Why = "without message ids, a repeat is another message"
		capabilities.Raise = "deduplicate: true"
	}

	return capabilities
}
