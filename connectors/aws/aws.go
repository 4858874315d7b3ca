// Package aws is the "aws" endpoint: queues of Amazon SQS, and topics of Amazon SNS as outputs.
//
// A queue has no positions. It hides a received message from others for a while, and the input
// extends that time until the output has the message (package delivery).
package aws

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/route"
)

// Config is the endpoint as written in a spec.
type Config struct {
	QueueURL     string `yaml:"queue_url" template:"output" names:"address" doc:"The queue to read or write: https://sqs.REGION.amazonaws.com/ACCOUNT/NAME. On an output, NAME may be a template, such as orders-${payload:tenant}."`
	TopicARN     string `yaml:"topic_arn" template:"true" doc:"Output: the SNS topic to publish to. Its name may be a template. To read a topic, subscribe a queue to it."`
	Region       string `yaml:"region" doc:"The AWS region. The default is the one in queue_url or topic_arn."`
	EndpointURL  string `yaml:"endpoint_url" names:"address" doc:"Address of another server with the same protocol, such as http://localhost:4566. The default is AWS, or the server in queue_url."`
	AccessKey    string `yaml:"access_key" secret:"true" doc:"The access key id. The default is the identity of the node: AWS_ACCESS_KEY_ID, the shared configuration, or the role of the machine."`
	SecretKey    string `yaml:"secret_key" secret:"true" doc:"The secret of access_key."`
	SessionToken string `yaml:"session_token" secret:"true" doc:"The session token of temporary credentials."`

	MaxMessages     int32 `yaml:"max_messages" default:"10" min:"1" max:"10" doc:"Input: maximum number of messages to request at once."`
	WaitTimeSeconds int32 `yaml:"wait_time_seconds" default:"20" min:"0" max:"20" doc:"Input: how long one request waits for messages. Short waits cost more requests."`

	BinaryPayload  bool   `yaml:"binary_payload_mode" default:"false" doc:"Output: encode payloads as base64, because messages can only contain text. The attribute aws_binary_encoded tells readers, and the input decodes them."`
	MessageGroupID string `yaml:"message_group_id" template:"true" doc:"Output: template for the message group, such as ${payload:customer}. A FIFO queue keeps the order within a group. The default is the key of the message, else one group for the route. An invalid value is replaced by its hash. Up to 80 groups at once get one message at a time. Messages without a key, or with a fixed group, are sent ten at a time."`

	DeduplicationID string                 `yaml:"message_deduplication_id" template:"true" doc:"Output, FIFO: template for the id by which AWS drops repeats for five minutes, such as ${payload:event_id}. The default is an id of the record. A missing value makes a bad record, and an invalid one is replaced by its hash. A faithful copy gives each message a new id, since producers may reuse one after five minutes, and AWS would drop such messages of a backlog. To keep unique ids, set ${metadata:mqb.src.copy.aws.deduplication_id}."`
	Headers         *destination.Templates `yaml:"headers" template:"true" doc:"Output: more message attributes. Values may be templates, such as {tenant: \"${payload:tenant}\"}. They replace metadata with the same name."`
	MaxDestinations int                    `yaml:"max_destinations" min:"0" doc:"Output: how many queues or topics a template may name on a node. A record for one more is a bad record. The default is no limit, since mqb creates none."`

	// silence replaces answerTimeout in tests.
	silence time.Duration
}

// Summary implements route.Summarizer.
func (*Config) Summary() string {
	return "Metadata becomes message attributes. Entries that AWS doesn't accept, or that exceed its limit of ten, go into the attribute `mqb_metadata` as JSON.\n\n" +
		"With `faithful_copy`, a message keeps its body, its attributes with their types, its group and its trace header. Headers that are empty, repeated or beyond ten, or that have names such as `a:b`, are then dropped and counted. See [SQS and SNS](../../../guides/brokers.md#sqs-and-sns).\n\n" +
		"The visibility timeout of the queue says how soon the messages of a dead node are redelivered. While a node works on messages, it extends the time. More `partitions` read faster.\n\n" +
		"An input needs the permissions `sqs:ReceiveMessage`, `sqs:DeleteMessage` and `sqs:ChangeMessageVisibility`; an output needs `sqs:SendMessage` or `sns:Publish`.\n\n" +
		"| AWS answers | The messages |\n" +
		"|---|---|\n" +
		"| throttled, denied, KMS key disabled, server error | wait, for at least `Retry-After` |\n" +
		"| no result, a wrong checksum, or nothing for 10 s | are sent again, so they may repeat |\n" +
		"| the request is too large | are split |\n" +
		"| a message is invalid | that one is a bad record |\n" +
		"| a parameter is invalid | are split; one that fails while others pass is a bad record |\n\n" +
		"A template can't change the server, the region or the account. The route waits for a missing or forbidden queue that has taken messages before."
}

// awsHost matches the hosts of queue URLs, new and old.
var awsHost = regexp.MustCompile(`^(?:[a-z0-9-]+\.)?(?:sqs\.([a-z0-9-]+)|([a-z0-9-]+)\.queue|queue)\.(?:vpce\.)?amazonaws\.`)

// queueURL adds the scheme that the URI of a copy doesn't have.
func (c *Config) queueURL() string {
	if c.QueueURL == "" || strings.Contains(c.QueueURL, "://") {
		return c.QueueURL
	}

	return "https://" + c.QueueURL
}

// endpoint is the address of a server other than AWS, or "".
func (c *Config) endpoint() string {
	if c.EndpointURL != "" || c.QueueURL == "" {
		return c.EndpointURL
	}

	queue, err := url.Parse(c.queueURL())
	if err != nil || awsHost.MatchString(queue.Host) {
		return ""
	}

	return queue.Scheme + "://" + queue.Host
}

// region is "" if only the environment can know it.
func (c *Config) region() string {
	region := c.Region
	if queue, err := url.Parse(c.queueURL()); err == nil && region == "" {
		if match := awsHost.FindStringSubmatch(queue.Host); match != nil {
			region = cmp.Or(match[1], match[2], "us-east-1")
		}
	}

	if parts := strings.SplitN(c.TopicARN, ":", 6); region == "" && len(parts) == 6 {
		region = parts[3]
	}

	if region == "" && c.endpoint() != "" {
		return "us-east-1" // Signatures contain a region, and other servers accept any.
	}

	return region
}

// Validate reports every mistake in the endpoint.
func (c *Config) Validate(side route.Side) (errs []error) {
	refuse := route.NewTextRefuser(&errs)
	for _, setting := range [][2]string{{"region", c.Region}, {"endpoint_url", c.EndpointURL}} {
		refuse(destination.RefuseTemplate("", setting[1]) != nil, setting[0]+": is a template, which this setting doesn't take (use a fixed value)")
	}

	queue, err := url.Parse(c.queueURL())
	refuse(c.QueueURL != "" && (err != nil || queue.Host == "" || len(queue.Path) < 2 || queue.User != nil),
		"queue_url: not an address such as https://sqs.us-east-1.amazonaws.com/123456789012/orders")
	refuse(c.TopicARN != "" && !c.hasAddressTemplate() && !isTopic(c.TopicARN), "topic_arn: not a topic such as arn:aws:sns:us-east-1:123456789012:events")

	if side == route.Input {
		refuse(c.TopicARN != "", "topic_arn: is for outputs (subscribe a queue to the topic, and read that with queue_url)")
		refuse(c.QueueURL == "" && c.TopicARN == "", "queue_url: missing")
	} else {
		refuse(c.QueueURL == "" && c.TopicARN == "", "queue_url: missing (or name a topic with topic_arn)")
		refuse(c.QueueURL != "" && c.TopicARN != "", "topic_arn: can't be combined with queue_url (write to both with fanout)")
	}

	endpoint, err := url.Parse(c.EndpointURL)
	refuse(c.EndpointURL != "" && (err != nil || endpoint.Scheme != "http" && endpoint.Scheme != "https" || endpoint.Host == "" || endpoint.User != nil),
		"endpoint_url: not an address such as http://localhost:4566")
	refuse((c.AccessKey == "") != (c.SecretKey == ""), "access_key: needs secret_key, and the other way round")
	refuse(c.SessionToken != "" && c.AccessKey == "", "session_token: needs access_key and secret_key")
	if _, err := route.CompileTemplate(c.MessageGroupID); err != nil {
		errs = append(errs, fmt.Errorf("message_group_id: %w", err))
	}

	if len(errs) > 0 {
		return errs // a template in an address with a password must not be quoted
	}

	if side == route.Output {
		return c.validateTemplates()
	}

	refuse(destination.RefuseTemplate("", c.QueueURL) != nil, "queue_url: is a template, which an input doesn't take (name one queue)")
	refuse(c.DeduplicationID != "", "message_deduplication_id: is for outputs (remove it)")
	refuse(len(c.Headers.Map()) > 0, "headers: is for outputs (remove it)")
	refuse(c.MaxDestinations > 0, "max_destinations: is for outputs (remove it)")
	return errs
}

// validateTemplates checks the settings of an output that may differ by record.
func (c *Config) validateTemplates() (errs []error) {
	refuse := route.NewTextRefuser(&errs)
	address, err := c.compileAddress(nil)
	if err != nil {
		errs = append(errs, err)
	} else if c.TopicARN != "" {
		refuse(!isTopic(address.Fixed()+"x"), "topic_arn: not a topic such as arn:aws:sns:us-east-1:123456789012:events")
	}

	refuse(c.MaxDestinations > 0 && !c.hasAddressTemplate(), "max_destinations: needs a template in queue_url or topic_arn (remove it)")

	if id, err := destination.Compile("message_deduplication_id", c.DeduplicationID, destination.Rule{}); err != nil {
		errs = append(errs, err)
	} else if c.DeduplicationID != "" {
		refuse(id.IsFixed(), "message_deduplication_id: is the same for all messages, so AWS would drop them (use a template such as ${payload:id})")
		refuse(!isFIFO(c.address()), "message_deduplication_id: needs a FIFO queue or topic, whose name ends with .fifo")
	}

	if _, err := destination.CompileHeaders(c.Headers); err != nil {
		errs = append(errs, err)
	}

	for _, name := range slices.Sorted(maps.Keys(c.Headers.Map())) {
		refuse(!isAttributeName(name) || isEncoding(name), fmt.Sprintf("headers: %q is reserved or not the name of an attribute (use letters, digits, -, _ and single dots)", name))
	}

	return errs
}

// Remarks warns about the keys of the other side.
func (c *Config) Remarks(side route.Side) (remarks []string) {
	if side == route.Input && c.MessageGroupID != "" {
		remarks = append(remarks, "message_group_id has no effect on an input, which reads all groups")
	}

	if side == route.Input && c.BinaryPayload {
		remarks = append(remarks, "binary_payload_mode has no effect on an input, which decodes the messages that have the attribute "+binaryAttribute)
	}

	var defaults Config
	route.SetDefaults(&defaults)
	if side == route.Output && (c.MaxMessages != defaults.MaxMessages || c.WaitTimeSeconds != defaults.WaitTimeSeconds) {
		remarks = append(remarks, "max_messages and wait_time_seconds have no effect on an output")
	}

	return remarks
}

// RecordKey implements route.KeyedOutput.
func (c *Config) RecordKey() *route.RecordKey {
	template, err := route.CompileTemplate(c.DeduplicationID)
	if err != nil || c.DeduplicationID == "" {
		return nil
	}

	key := &route.RecordKey{Parts: route.KeyPartsOf(template.Tokens()), Why: whyFIFO, Condition: "different messages have different values of message_deduplication_id (otherwise AWS drops the later one)"}
	if len(key.Parts) == 0 {
		key.Obstacle = "message_deduplication_id is the same for all records"
	}

	return key
}

func isTopic(arn string) bool {
	parts := strings.Split(arn, ":")
	return len(parts) == 6 && parts[0] == "arn" && parts[2] == "sns" && parts[5] != ""
}

// Type is the endpoint type.
func Type() connectors.Type {
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name:      "aws",
			Title:     "Amazon SQS/SNS",
			NewConfig: func() any { return new(Config) },
			Inputs:    []route.Example{{YAML: `aws: {queue_url: "https://sqs.us-east-1.amazonaws.com/123456789012/a"}`}},
			Outputs: []route.Example{
				{YAML: `aws: {queue_url: "https://sqs.us-east-1.amazonaws.com/123456789012/b"}`},
				{Title: "FIFO", YAML: `aws: {queue_url: "https://sqs.us-east-1.amazonaws.com/123456789012/b.fifo"}`},
				{Title: "`topic_arn`", YAML: `aws: {topic_arn: "arn:aws:sns:us-east-1:123456789012:b"}`},
			},
			Source: sourceCapabilities,
			Sink:   sinkCapabilities,
			URIs:   []route.URI{{Scheme: "sqs", Host: "queue_url", Path: "queue_url"}, {Scheme: "sns", Host: "topic_arn", Path: "topic_arn"}},
		},
		Manual: connectors.Manual{Guide: "brokers.md", TestedAgainst: "stand-ins, not against AWS: ElasticMQ 1.7 for SQS, and moto 5.2 for SNS"},
		NewSource: func(config any, site connectors.Site) (connectors.Source, error) {
			return &source{client{config: config.(*Config), spec: site.Spec}}, nil
		},
		NewSink: func(config any, site connectors.Site) (connectors.Sink, error) {
			c := config.(*Config)
			return &sink{client: client{config: c, spec: site.Spec}, limit: destination.NewLimit(c.MaxDestinations)}, nil
		},
		Diagnose: diagnose,
	}
}

func sourceCapabilities(any) route.SourceCapabilities {
	return route.SourceCapabilities{
		Resume:         route.ResumeByRedelivery,
		StableIdentity: true,
		Faithful:       true,
		Locality:       route.Shared,
		Condition:      "crashes don't return a message more often than the redrive policy of its queue allows",
		Why:            "a queue has no positions: it delivers messages again that weren't deleted",
	}
}

const whyFIFO = "AWS drops a message whose deduplication id it remembers"

func sinkCapabilities(config any) route.SinkCapabilities {
	if isFIFO(config.(*Config).address()) {
		return route.SinkCapabilities{Repeat: route.RepeatByKey, Window: "5m0s", Durable: true, Faithful: true, Locality: route.Shared, Why: whyFIFO}
	}

	return route.SinkCapabilities{Durable: true, Faithful: true, Locality: route.Shared, Why: "AWS stores a repeated message twice", Raise: "a FIFO queue or topic"}
}
