// Package kafka reads and writes Kafka topics.
//
// Each Kafka partition is a partition of the route. The scheduler of mqb assigns them,
// without a consumer group. Offsets are stored in the checkpoint record. If a group is
// configured, they are also committed to it, for tools that show the lag. Only
// committed transactions are read (read_committed).
//
// The output uses an idempotent producer with acks=all. The position is stored after
// the records, so the route is at-least-once. With transactions, both are written together.
//
// The runs of a route on one node share their connections: readers in lanes.go, writers in producers.go, and
// transactions in tx_session.go. Readers have two connections to each broker, and acquire memory before they fetch.
//
// # Order after failures
//
// A refused batch also fails the messages after it. They are sent again in halves, in order, to find the bad
// one. After a failed try, the same producer continues under a later epoch, so brokers refuse late messages of
// that try. A cancelled write, a restart or a topic that was created again needs a new producer. A late batch
// may then arrive after its repeat.
//
// With compression, only the broker knows whether a record fits. So the writer sends at most the topic's limit
// at a time, and a larger record alone. A faithful copy compresses such a record even if no codec is set.
// It tries gzip and then zstd, unless producer_options has compression.type or message.max.bytes.
//
// # Shared producers
//
// With transactions, the runs of a route on a node share six producers. Moving a partition doesn't disturb the others.
// If one is taken from a frozen node, or its position is changed, the runs that shared its producer start again. They
// lose and repeat nothing.
//
// If a partition of the target is unavailable, the other runs wait up to 15 seconds, and then start again with another
// producer. If a transaction has already reached that partition, all runs of its producer may wait until it is back.
//
// The runs of an output share a few transactional ids, and one transaction commits for several of them. A claim would
// end them all. So a run that ends first removes the id from its record. It writes the record that it last committed,
// never one that it has read.
//
// # Brokers that fail
//
// A broker that has lost its controller still answers reads as the leader. An input can't write to its topic to find
// that out. So it asks a second broker whether the first is still in the cluster, and names the leader's epoch when
// it asks for offsets.
//
// Every 15 seconds, an input asks two brokers which ones lead its partitions. So it soon leaves a broker that has lost
// its controller. While it reaches only one of several brokers, it retries instead of reporting a gap.
//
// A frozen broker still accepts connections. Once it has left one unanswered for 4 seconds, it gets only half a second
// to answer new ones, so that there is time for other brokers. That lasts until it answers, or for 30 seconds.
//
// # Mirrors
//
// A faithful copy adds nothing to a record. So an output asks its input for the settings of a topic, a backup stores
// them with its messages, and a mirror marks its topics in the target to stop one in the opposite direction.
//
// With groups, a header has each record's offset in the source, and a binary search over these headers translates a
// group's offset. No map is stored, since each transaction marker, compaction and filter would break its runs. The
// search needs order. So the checkpoint record has the range of source offsets that was copied once and in order,
// with a random id that the header repeats. Offsets are committed under a transactional id for each group, which a
// hand-over takes.
package kafka

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/destination"
	dial "github.com/mqbridge/mqb/internal/dial/kafka"
	"github.com/mqbridge/mqb/route"
)

// Config is the configuration of the endpoint.
type Config struct {
	URL   string `yaml:"url" alias:"brokers" names:"address" required:"true" doc:"Bootstrap brokers: host:port, separated by commas."`
	Topic string `yaml:"topic" template:"output" commas:"true" required:"true" doc:"Name of the topic. An input also takes a list, names with commas, or a regular expression that begins with ^. An output may choose it for each message with a template, such as orders.${metadata:aggregate_type}. A message is bad if a value is missing, or if its topic is invalid, internal or the input of the route."`

	ClientID         string         `yaml:"client_id" doc:"Client id for the logs and quotas of the brokers. The default is mqb."`
	ConnectTimeout   time.Duration  `yaml:"connect_timeout" doc:"Maximum time for one attempt to connect." default:"5s"`
	Username         string         `yaml:"username" doc:"User name for SASL, which uses TLS unless the options set security.protocol to sasl_plaintext. The option sasl.mechanism selects PLAIN (default), SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or AWS_MSK_IAM. For AWS_MSK_IAM, it is the access key id, and the default is the AWS identity of the node. The region comes from the broker's name, or else from AWS_REGION."`
	Password         string         `yaml:"password" secret:"true" doc:"Password for SASL, or the secret key for AWS_MSK_IAM."`
	Token            string         `yaml:"token" secret:"true" doc:"Token for OAUTHBEARER, or the session token for AWS_MSK_IAM. To get tokens from an identity provider, use the options sasl.oauthbearer.* instead."`
	TokenFile        string         `yaml:"token_file" names:"file" doc:"File with a token for OAUTHBEARER. It is read for each login, so another program may renew it."`
	TLS              connectors.TLS `yaml:"tls" doc:"TLS settings."`
	ClientProperties string         `yaml:"client_properties" names:"file" doc:"A client.properties file on the node. mqb takes its login, TLS stores and client.id, unless the route sets them. It logs the other keys, which have no effect."`

	// GroupID is the group whose offsets the first start uses, and to which offsets are
	// committed.
	GroupID         string      `yaml:"group_id" doc:"Inputs: the consumer group. The first start resumes at the committed offsets of the group, or at the earliest record if there are none. Progress is committed to the group. Without a group, the first start reads only new records. A reset or a start time overrides its offsets."`
	SourceMetadata  bool        `yaml:"source_metadata" doc:"Inputs: add the metadata mqb.src.topic, mqb.src.partition, mqb.src.offset and mqb.src.timestamp. The first three also have the names of mq-bridge, such as mqb.src.kafka_topic. With several topics or faithful_copy, mqb.src.topic is always there." default:"false"`
	ConsumerOptions [][2]string `yaml:"consumer_options" names:"options" doc:"Inputs: a list of [name, value] pairs with the names of librdkafka: auto.offset.reset, isolation.level, security.protocol, sasl.*, ssl.*. An identity provider also takes sasl.oauthbearer.scope, sasl.oauthbearer.refresh.token, sasl.oauthbearer.token.params (such as audience=a&resource=b), sasl.oauthbearer.extensions (such as logicalCluster=lkc-1,identityPoolId=pool-1) and https.ca.location."`

	PartitionKey    string                 `yaml:"partition_key" template:"true" doc:"Outputs: the record key: the name of a metadata field, or a template such as ${payload:customer}. A message without a value of the template is bad. The default is the original key of the message, else its id, or no key with faithful_copy."`
	PartitionBy     string                 `yaml:"partition_by" template:"true" doc:"Outputs: a template that chooses the partition in place of the key, such as ${payload:customer}. Records with the same text share a partition, and keep their keys. A message without a value is bad, and so is a tombstone if the template reads the payload. The records of a key stay in order only while their text stays the same. Not with faithful_copy."`
	Headers         *destination.Templates `yaml:"headers" template:"true" doc:"Outputs: headers to set, by name. A value may be a template such as ${payload:tenant}. It replaces metadata with the same name."`
	MaxDestinations int                    `yaml:"max_destinations" min:"0" default:"1000" doc:"Outputs: the number of topics that a template may choose on one node. A message for one more is bad. 0 means no limit. With like_source, the default is no limit."`
	CreateTopic     *bool                  `yaml:"create_topic" default:"true" doc:"Outputs: create the topic if it does not exist. With false, the route waits for it, but a message is bad if a template has chosen the topic and other topics exist."`
	Partitions      *int32                 `yaml:"partitions" min:"1" doc:"Outputs: number of partitions if the topic is created. The default is 6, or that of the source in a faithful copy."`
	LikeSource      *bool                  `yaml:"like_source" doc:"Outputs, with faithful_copy: a new topic compacts and deletes like its source, a topic gets the partitions that its source gains, and a mirror in the opposite direction is refused. Without it, a new topic only gets the settings that keep or accept more. The default is true with groups or follow_settings, with an input of several topics, and in a restore."`
	FollowSettings  bool                   `yaml:"follow_settings" default:"false" doc:"Outputs, with faithful_copy from Kafka: change the settings of a topic when they differ from those of its source, within 30 seconds. A shorter retention in the source then deletes records in the target too. With like_source: false, a topic only follows changes that keep or accept more. The user needs AlterConfigs."`
	Transactions    bool                   `yaml:"transactions" default:"false" doc:"Outputs: write records and position in one transaction, exactly once. Consumers need isolation.level: read_committed. The user needs access to positions_topic, and to transactional ids that begin with transactional_id_prefix. Kafka 4.3 and 4.4.0 can lose the end of a transaction when a broker restarts (KAFKA-20734), so use 4.2 or a version with the fix."`
	Groups          []string               `yaml:"groups" scalar:"true" doc:"Outputs: the consumer groups of the input that follow into this cluster, by name or with *. It needs faithful_copy and transactions, and adds a header to each record. mqbctl groups shows the groups, and hands one over."`
	DelayedAck      bool                   `yaml:"delayed_ack" default:"false" doc:"Outputs: accepted for compatibility, without effect. The position always waits for the brokers to confirm the records."`
	ProducerOptions [][2]string            `yaml:"producer_options" names:"options" doc:"Outputs: a list of [name, value] pairs with the names of librdkafka: acks, enable.idempotence, compression.type, compression.level, message.max.bytes, max.in.flight, retries, request.timeout.ms, delivery.timeout.ms, partitioner, security.protocol, sasl.*, ssl.*. The route is at-most-once unless acks is all."`

	PositionsTopic        string `yaml:"positions_topic" doc:"Outputs with transactions: the topic of the positions, which routes may share. The default is __mqb_positions. A route cannot keep its position if this changes."`
	TransactionalIDPrefix string `yaml:"transactional_id_prefix" doc:"Outputs with transactions: the beginning of all transactional ids. The default is mqb-. A route cannot keep its position if this changes."`
}

// Summary implements route.Summarizer.
func (*Config) Summary() string {
	return "Metadata becomes headers, and the message id the header `mq_bridge.message_id`. Tombstones and repeated headers are kept. " +
		"A record may have 64 MiB before compression. [Kafka](../../../guides/kafka.md) explains logins and faithful copies.\n\n" +
		"| The brokers answer | The output |\n" +
		"|---|---|\n" +
		"| a record is too large or invalid | refuses that record |\n" +
		"| a batch is too large | sends smaller ones |\n" +
		"| no leader, too few replicas, a disk error, the node's clock is too far off | waits |\n" +
		"| nothing within `delivery.timeout.ms` plus `request.timeout.ms` (40 s) | waits, with a new connection |\n" +
		"| wrong credentials, a missing permission | stops the partition, and retries every minute |\n\n" +
		"Without `faithful_copy`, a record has the time of the write, and a null header becomes empty. Dead letters are always written that way. A faithful copy " +
		"drops and counts headers with mqb's own names, such as `mqb.src.*`."
}

// Validate reports all errors of the configuration.
func (c *Config) Validate(side route.Side) []error {
	s, errs := c.settings(side)
	if _, err := s.dial.Brokers(); err != nil {
		errs = append(errs, fmt.Errorf("url: %w", err))
	}

	errs = append(errs, s.dial.ValidateSecurity()...)
	if s.oauthMethod != "" && (s.oauthMethod == "oidc") != (s.dial.OAuth.TokenURL != "") {
		errs = append(errs, errors.New("sasl.oauthbearer.method: must be oidc with sasl.oauthbearer.token.endpoint.url, and default without it"))
	}

	errs = append(errs, c.validateDestination(side)...)
	errs = append(errs, c.validateGroups(side)...)
	errs = append(errs, c.validateStateNames(side)...)
	if c.Transactions && !s.isIdempotent() {
		errs = append(errs, errors.New("transactions: need an idempotent producer: remove acks and enable.idempotence from producer_options"))
	}

	if c.ConnectTimeout < 0 {
		errs = append(errs, fmt.Errorf("connect_timeout: %v is negative", c.ConnectTimeout))
	}

	return errs
}

// NeededFields implements route.FieldNeeder. A template needs no warning, since a message without its value is bad.
func (c *Config) NeededFields() []route.NeededField {
	if strings.Contains(c.PartitionKey, "${") {
		return nil
	}

	return route.NeededMetadata(c.PartitionKey)
}

// Remarks lists accepted options that have no effect.
func (c *Config) Remarks(side route.Side) (remarks []string) {
	if c.DelayedAck {
		// In mq-bridge, the input then continues before the brokers answer.
		remarks = append(remarks, "delayed_ack has no effect: the position follows the brokers' answers, so that nothing counts as written that they do not have; batches are sent as a whole without it")
	}

	if side == route.Output && c.Partitions != nil && !c.createsTopic() {
		remarks = append(remarks, "partitions has no effect with create_topic: false")
	}

	s, _ := c.settings(side)
	remarks = append(remarks, s.remarks()...)
	if len(s.unused) > 0 {
		why := "a batch of the route is sent at once and as a whole"
		if side == route.Input {
			why = "fetches find their size, and no consumer group is joined"
		}

		remarks = append(remarks, fmt.Sprintf("options without effect: %s: %s", strings.Join(s.unused, ", "), why))
	}

	if keys := c.keysOfOtherSide(side); keys != nil {
		remarks = append(remarks, fmt.Sprintf("keys without effect on an %s: %s", side, strings.Join(keys, ", ")))
	}

	return remarks
}

// keysOfOtherSide lists configured keys that only the other side supports.
func (c *Config) keysOfOtherSide(side route.Side) (keys []string) {
	add := func(key string, given bool) {
		if given {
			keys = append(keys, key)
		}
	}
	if side == route.Output {
		add("group_id", c.GroupID != "")
		add("source_metadata", c.SourceMetadata)
		add("consumer_options", len(c.ConsumerOptions) > 0)
		return keys
	}

	add("partition_key", c.PartitionKey != "")
	add("partition_by", c.PartitionBy != "")
	add("create_topic", !c.createsTopic())
	add("partitions", c.Partitions != nil)
	add("transactions", c.Transactions)
	add("delayed_ack", c.DelayedAck)
	add("producer_options", len(c.ProducerOptions) > 0)
	return keys
}

func (c *Config) createsTopic() bool { return c.CreateTopic == nil || *c.CreateTopic }

// settings combines keys and options.
func (c *Config) settings(side route.Side) (settings, []error) {
	s := settings{
		dial: dial.Config{
			URL: c.URL, ClientID: c.ClientID, DialTimeout: c.ConnectTimeout, TLS: c.TLS, Username: c.Username, Password: c.Password,
			Token: c.Token, OAuth: dial.OAuth{TokenFile: c.TokenFile}, PropertiesFile: c.ClientProperties,
		},
		acks: kgo.AllISRAcks(), retries: -1, request: requestTimeout, delivery: deliveryTimeout, isolation: kgo.ReadCommitted(),
	}
	if side == route.Output {
		errs := s.readOptions("producer_options", c.ProducerOptions, producerOptions, unusedByProducer)
		return s, append(errs, s.validate()...)
	}

	return s, s.readOptions("consumer_options", c.ConsumerOptions, consumerOptions, unusedByConsumer)
}

// startsAtEnd reports whether a new input always skips the existing records. With a group, its offsets decide.
func (c *Config) startsAtEnd() bool {
	parsed, _ := c.settings(route.Input) // validation reports the errors
	return c.GroupID == "" && parsed.first != "earliest"
}

// defaultPartitions is the number of partitions of a new topic.
const defaultPartitions = 6

// Type is the endpoint type.
func Type() connectors.Type {
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name:      "kafka",
			Title:     "Kafka",
			NewConfig: func() any { return new(Config) },
			Inputs:    []route.Example{{YAML: `kafka: {url: "b:9092", topic: t, group_id: g}`}},
			Outputs: []route.Example{
				{YAML: `kafka: {url: "b:9092", topic: u}`},
				{Title: "`transactions`", YAML: `kafka: {url: "b:9092", topic: u, transactions: true}`},
			},
			Source: func(config any) route.SourceCapabilities {
				return route.SourceCapabilities{
					StartsAtEnd:      config.(*Config).startsAtEnd(),
					StartsAtGroup:    config.(*Config).GroupID != "",
					StableIdentity:   true,
					Resume:           route.ResumeAtPosition,
					NumberedPosition: true,
					Timed:            true,
					Faithful:         true,
					Previewable:      true,
					Locality:         route.Shared,
				}
			},
			Sink:     sinkCapabilities,
			URIs:     []route.URI{{Scheme: "kafka", Host: "url", Path: "topic"}},
			Reserved: []string{"shared=*"},
		},
		Manual: connectors.Manual{
			Guide:         "kafka.md",
			TestedAgainst: "Kafka 4.2. The identity provider of OAUTHBEARER is a stand-in, and MSK IAM is tested only against a published signature",
		},
		NewSource: func(config any, site connectors.Site) (connectors.Source, error) {
			return newSource(config.(*Config), site.Spec)
		},
		NewSink: func(config any, site connectors.Site) (connectors.Sink, error) {
			// A dead letter needs its id, and with an old timestamp it might expire at once.
			spec := *site.Spec
			spec.FaithfulCopy = spec.FaithfulCopy && site.Leg != connectors.LegDeadLetters
			sink, err := newSink(config.(*Config), &spec)
			if err == nil && sink.config.Transactions && site.Leg != "" && site.Leg != connectors.LegDeadLetters {
				return newTransactionSink(sink), nil
			}

			return sink, err
		},
		Diagnose: dial.Diagnose,
		OwnState: ownState,
	}
}
