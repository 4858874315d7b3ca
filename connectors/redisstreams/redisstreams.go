// Package redisstreams has the endpoints for Redis and Valkey: "redis_streams", and "redis_keys", which shares its client.
//
// Consumers of a group share the entries of a stream. An entry stays with the group until the
// output has it (package delivery).
//
// redis_keys writes with a script, which changes keys only while the route's fence names the writer.
package redisstreams

import (
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/connectors/internal/undivided"
	dial "github.com/mqbridge/mqb/internal/dial/redis"
	"github.com/mqbridge/mqb/route"
)

// Config is the endpoint as written in a spec.
type Config struct {
	URL      string         `yaml:"url" names:"address" required:"true" doc:"The server and its database: redis://host:6379/0, or rediss:// for TLS. Commas separate several nodes of a cluster, or several Sentinels. A request may take 10 s, unless you add ?write_timeout=30s."`
	Username string         `yaml:"username" doc:"The user to log in as, instead of the one in url."`
	Password string         `yaml:"password" secret:"true" doc:"The password."`
	TLS      connectors.TLS `yaml:"tls" doc:"TLS settings."`

	MasterSet        string `yaml:"master_set" doc:"The name under which Sentinels monitor the primary, such as mymaster. url then names the Sentinels. The store of deduplication takes master_set and sentinel_password as parameters of its URL."`
	SentinelUsername string `yaml:"sentinel_username" doc:"The user of the Sentinels. username and password are for the primary."`
	SentinelPassword string `yaml:"sentinel_password" secret:"true" doc:"The password of the Sentinels."`

	Stream string `yaml:"stream" template:"output" doc:"The stream. The default is the name of the route. On an output it may be a template, such as orders:${payload:country}."`

	Group             string        `yaml:"group" doc:"Input: the consumer group, which is created if it doesn't exist. The default is mq-bridge- and the name of the stream."`
	ConsumerName      string        `yaml:"consumer_name" doc:"Accepted for compatibility, without effect: each partition is a consumer of its own."`
	SubscriberMode    bool          `yaml:"subscriber_mode" default:"false" doc:"Input: read a copy of all entries that are added while the route runs, without a group."`
	NoGroup           bool          `yaml:"no_group" default:"false" doc:"Input: read the stream like a log, from its oldest entry or from a time. The route keeps the position, and acknowledges nothing."`
	ReadFromStart     bool          `yaml:"read_from_start" default:"false" doc:"Input: a new group begins with the oldest entry, and not after the newest."`
	RedeliveryTimeout time.Duration `yaml:"redelivery_timeout_ms" default:"60000" min:"0s" doc:"Input: take over entries that another consumer of the group has held for this long. 0 turns this off."`
	BufferSize        int           `yaml:"internal_buffer_size" default:"128" min:"1" max:"100000" doc:"Input: how many entries to request at first. Later requests grow to batch_size of the route, and shrink to about 4 MiB if entries are large."`
	BlockTime         time.Duration `yaml:"block_ms" default:"5000" min:"1ms" max:"10s" doc:"Input: how long one request waits for entries."`

	MaxLen     int64 `yaml:"maxlen" min:"1" doc:"Output: delete the oldest entries beyond this number. The default keeps all."`
	ApproxTrim bool  `yaml:"approx_trim" default:"true" doc:"Output: let the server keep slightly more than maxlen, which is much faster."`

	Headers         *destination.Templates `yaml:"headers" template:"true" doc:"Output: more fields for each entry, as names with templates. They replace metadata with the same name."`
	MaxDestinations int                    `yaml:"max_destinations" default:"1000" min:"0" doc:"Output: how many streams a template may name on one node. A record that names one more is bad. 0 means no limit."`
	AssumeDurable   bool                   `yaml:"assume_durable" default:"false" doc:"Output: trust that the server keeps what it has acknowledged, for example a managed one that has no CONFIG command."`
}

// Summary implements route.Summarizer.
func (*Config) Summary() string {
	return "An entry has the payload in the field `payload`, the message id in `mqb_message_id`, and each metadata entry in a field of its own. " +
		"If an entry has no field `payload`, the payload is a JSON object of all its fields. " +
		"In it, a repeated field is a list, and a value that isn't UTF-8 is an object with the field `base64`.\n\n" +
		"Redis is safe only with `appendonly yes` and `appendfsync always`. Otherwise a crash of the server loses entries that it has acknowledged, and mqb logs a warning.\n\n" +
		"[Redis Streams](../../../guides/brokers.md#redis-streams) explains Cluster, Sentinel, managed servers and rights.\n\n" +
		"A record is bad if the name of its stream has more than 1,024 bytes, or belongs to a key of another type. After other errors, such as `OOM`, `LOADING` or " +
		"`CLUSTERDOWN`, records wait. If a server answers that it has become a replica, mqb connects to `url` again, so a name that follows the primary needs " +
		"no Sentinels. After a failover, an input may get acknowledged entries again.\n\n" +
		"A faithful copy adds neither `payload` nor `mqb_message_id`, unless a step has changed the entry. A name that isn't UTF-8 appears in the JSON as " +
		"`base64:` and its encoding."
}

// Type is the endpoint type.
func Type() connectors.Type {
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name:      "redis_streams",
			Title:     "Redis",
			NewConfig: func() any { return new(Config) },
			Inputs: []route.Example{
				{YAML: `redis_streams: {url: "redis://h:6379", stream: a}`},
				{Title: "`subscriber_mode`", YAML: `redis_streams: {url: "redis://h:6379", stream: a, subscriber_mode: true}`},
				{Title: "`no_group`", YAML: `redis_streams: {url: "redis://h:6379", stream: a, no_group: true}`},
			},
			Outputs: []route.Example{{YAML: `redis_streams: {url: "redis://h:6379", stream: b}`}},
			Source: func(config any) route.SourceCapabilities {
				if config.(*Config).NoGroup {
					return logCapabilities
				}

				if config.(*Config).SubscriberMode {
					return route.SourceCapabilities{
						Locality: route.Shared, Faithful: true, IgnoresPartitions: undivided.Subscriber,
						Why: "subscriber_mode gets only what is added while the route runs", TimeHint: timeHint,
					}
				}

				var start string
				if !config.(*Config).ReadFromStart {
					start = "with new entries, unless its group exists; read_from_start: true reads all"
				}

				return route.SourceCapabilities{
					Start:          start,
					Resume:         route.ResumeByRedelivery,
					StableIdentity: true,
					Faithful:       true,
					Locality:       route.Shared,
					Condition:      "the stream isn't trimmed or deleted before its entries are read",
					Why:            "a consumer group has no position: it delivers unacknowledged entries again",
					TimeHint:       timeHint,
				}
			},
			Sink: func(any) route.SinkCapabilities {
				return route.SinkCapabilities{Durable: true, Faithful: true, Locality: route.Shared, Why: "a stream stores a repeated entry twice", Raise: "an output that recognizes a repeated write"}
			},
			URIs: []route.URI{{Scheme: "redis", Driver: true}, {Scheme: "rediss", Driver: true}},
			// More connections to one stream don't make it faster: use partitions of the route.
			Reserved: []string{"reader_connections=*", "shared=*"},
		},
		Manual: connectors.Manual{Guide: "brokers.md", TestedAgainst: "Redis 7.0, also as a cluster and with Sentinels"},
		NewSource: func(config any, site connectors.Site) (connectors.Source, error) {
			if c := config.(*Config); c.NoGroup {
				return &logSource{newClient(c, site)}, nil
			} else if c.SubscriberMode {
				return &subscriberSource{newClient(c, site)}, nil
			}

			return &source{newClient(config.(*Config), site), site.Env.ConsumerID}, nil
		},
		NewSink: func(config any, site connectors.Site) (connectors.Sink, error) {
			s, err := newSink(config.(*Config), site)
			if err != nil {
				return nil, err
			}

			return s, nil
		},
		Diagnose: dial.Diagnose,
	}
}
