// Package registry decodes and encodes messages whose schemas are in a registry with Confluent's API.
//
// An error that is a *fault.Error says nothing about the message: the registry is away, or a setting
// is wrong. Any other error refuses the message.
package registry

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/internal/dial/httpclient"
	"github.com/mqbridge/mqb/internal/dial/oauth"
	"github.com/mqbridge/mqb/route"
)

// Config has the keys of the step schema_registry.
type Config struct {
	URL      string            `yaml:"url" names:"address" required:"true" doc:"The URL of the registry. Separate those of several servers with commas. List them all, since a replica may lack a new id."`
	Username string            `yaml:"username" doc:"The user or API key for basic authentication."`
	Password route.Secret      `yaml:"password" doc:"Its password or API secret."`
	Token    route.Secret      `yaml:"token" doc:"A bearer token."`
	OAuth2   *OAuth2           `yaml:"oauth2" doc:"An OAuth2 client, with client credentials or a refresh token. Its token is renewed before it expires."`
	Headers  map[string]string `yaml:"headers" doc:"More headers for each request, such as target-sr-cluster."`
	TLS      connectors.TLS    `yaml:"tls" doc:"TLS settings for the registry and the OAuth2 server."`
	Timeout  time.Duration     `yaml:"timeout" default:"10s" min:"1ms" max:"10m" doc:"How long to wait for one answer."`

	Choice

	Keys       string    `yaml:"keys" default:"auto" enum:"auto|plain|encoded" doc:"Whether keys have a schema. auto: an input decodes those that have one, and an output encodes them if key is set or the subject TOPIC-key exists. A key of 8 bytes may be a plain number, so an input decodes it only if that subject exists."`
	Key        KeyChoice `yaml:"key" doc:"The schema of keys, with the same settings as for values."`
	Register   bool      `yaml:"register" default:"true" doc:"Outputs: add a given or derived schema to its subject, if it is missing there. A derived schema has optional fields, and gets a new version when its table gets a column."`
	IDIn       string    `yaml:"id_in" default:"prefix" enum:"prefix|header" doc:"Outputs: where a message names its schema. Inputs read both."`
	Tombstones string    `yaml:"tombstones" default:"auto" enum:"auto|keep|skip|delete" doc:"Inputs: what becomes of a Kafka record without a value. delete: a delete of the row with its key. auto: keep it for a broker, refuse it for a table with a key, and skip it otherwise. With delete, create the table yourself if the topic may begin with only tombstones."`

	ValidateJSON bool `yaml:"validate_json" default:"true" doc:"Check keys and values against their JSON Schema. With false, they only have to be JSON, as with the defaults of Confluent's Java clients. A record is bad if a pattern of the schema takes more than about a second to match."`

	side route.Side
	// topic is that of the endpoint, or "".
	topic string
	// sendsKeys means that the output has keys, and takes them from the messages.
	sendsKeys bool
	outputs   []route.SinkCapabilities
}

// OAuth2 describes a client of an OAuth2 server.
type OAuth2 struct {
	TokenURL string       `yaml:"token_url" names:"address" required:"true" doc:"The URL of the token endpoint."`
	ClientID string       `yaml:"client_id" required:"true" doc:"The id of the client."`
	Secret   route.Secret `yaml:"client_secret" doc:"Its secret."`
	Scope    string       `yaml:"scope" doc:"The scopes to request, separated by spaces."`

	RefreshToken route.Secret      `yaml:"refresh_token" doc:"A refresh token, which is used instead of the grant client_credentials. A server that replaces it at each use stops the route."`
	Params       map[string]string `yaml:"params" doc:"More parameters of the request for a token, such as audience or resource."`
}

// Choice chooses the schema that an output writes, or the reader's schema of an input.
type Choice struct {
	Subject     string      `yaml:"subject" template:"output" doc:"The subject, instead of one by subject_strategy. On an output it may be a template."`
	Strategy    string      `yaml:"subject_strategy" default:"topic" enum:"topic|record|topic_record" doc:"How subjects are named. topic: TOPIC-value or TOPIC-key. record: the full name of the record. topic_record: TOPIC-NAME."`
	Version     any         `yaml:"version" doc:"A version of the subject: a number or latest. On an input, all records get the form of this version. An output looks for a newer latest version when it starts, and before it refuses a record."`
	Schema      any         `yaml:"schema" template:"literal" doc:"A schema, as text or YAML. On an input, all records get its form."`
	SchemaFile  string      `yaml:"schema_file" names:"file" doc:"A file with the schema. Each node reads it when the route starts."`
	Type        string      `yaml:"type" default:"auto" enum:"auto|avro|protobuf|json" doc:"The type of schema or schema_file."`
	References  []Reference `yaml:"references" doc:"The schemas in the registry that schema or schema_file refers to."`
	ImportPaths []string    `yaml:"import_paths" names:"file" scalar:"true" doc:"Protobuf: the directories of other imports. The default is that of schema_file."`
	Message     string      `yaml:"message" doc:"The full name of the Protobuf message or the record. The default is the first message, but an output keeps the message that a value was decoded from if it still has the same fields."`
}

// KeyChoice is the Choice for keys.
type KeyChoice struct {
	Fields []string `yaml:"fields" scalar:"true" doc:"Outputs: the fields of the payload that make up the key. Inputs with tombstones: delete: the field that a simple key stands for."`
	Choice
}

// Reference names a schema that another one uses.
type Reference struct {
	Name    string `yaml:"name" json:"name" required:"true" doc:"The full name of the Avro type, the path of the import, or the URL in $ref."`
	Subject string `yaml:"subject" json:"subject" required:"true" doc:"Its subject."`
	Version int    `yaml:"version" json:"version" required:"true" min:"1" doc:"Its version."`
}

// Values of settings.
const (
	auto   = "auto"
	latest = "latest"

	keysPlain   = "plain"
	keysEncoded = "encoded"

	byTopic  = "topic"
	byRecord = "record"

	inHeader = "header"

	tombstonesKeep   = "keep"
	tombstonesSkip   = "skip"
	tombstonesDelete = "delete"
)

// Summary implements route.Summarizer.
func (*Config) Summary() string {
	return "Decodes Avro, Protobuf and JSON Schema messages on an input, and encodes them on an output, with the schemas of a registry. " +
		"A decoded record is JSON, and keeps its types for Parquet and SQL outputs. While the registry is away, the route waits. See [Schema registry](../../guides/kafka.md#use-a-schema-registry).\n\n" +
		"An input needs only a read-only account. A running route asks the registry only for schemas that are new to it. For other brokers than Kafka, the " +
		"subject is named after the queue, stream or NATS subject. Without `key.fields`, an encoded key is the row's primary key, or else the message's key."
}

// Capabilities returns what the step declares.
func (c *Config) Capabilities() route.MiddlewareCapabilities {
	isOutput := c.side == route.Output
	declared := route.MiddlewareCapabilities{
		Shape: route.ShapeMap, Edits: true, ReplaySame: true, Codec: true, Binary: isOutput, ReadsFields: isOutput,
		Varies: c.varies(isOutput) || c.Key.varies(isOutput && c.keyMode() == keysEncoded),
	}
	if !isOutput && (c.Tombstones == auto || c.Tombstones == tombstonesSkip) {
		declared.Shape, declared.Drops = route.ShapeDrop, true
	}

	return declared
}

// TraceKey implements route.KeyTracer.
func (c *Config) TraceKey(part route.KeyPart) ([]route.KeyPart, bool) {
	if part == route.MessageKey() {
		return []route.KeyPart{part, route.WholePayload()}, !c.Capabilities().Varies
	}

	if part.Namespace != "payload" {
		return []route.KeyPart{part}, true
	}

	return []route.KeyPart{route.WholePayload()}, !c.Capabilities().Varies
}

// IsInput reports whether the step decodes.
func (c *Config) IsInput() bool { return c.side == route.Input }

// Validate checks the configuration.
func (c *Config) Validate(side route.Side) (errs []error) {
	c.side, errs = side, c.TLS.Validate()
	refuse := route.NewRefuser(&errs)
	c.validateLogin(refuse)
	c.validate(refuse, c, "")
	c.Key.validate(refuse, c, "key.")

	refuse(c.Keys == keysPlain && c.choosesKeySchema(), "key", "has no effect with keys: plain", "remove one of them")
	if side == route.Output {
		refuse(c.Tombstones != auto, "tombstones", "is only for inputs", "remove it")
		return errs
	}

	refuse(!c.Register, "register", "is only for outputs", "remove it: an input never registers a schema")
	refuse(c.IDIn == inHeader, "id_in", "is only for outputs", "remove it: an input reads both forms")
	//advice:none it says which settings belong together
	refuse(len(c.Key.Fields) > 0 && c.Tombstones != tombstonesDelete, "key.fields", "needs tombstones: delete on an input", "remove it")
	refuse(len(c.Key.Fields) > 1, "key.fields", "takes one field on an input", "remove it for keys that are records")

	return errs
}

func (c *Config) validateLogin(refuse route.Refuser) {
	servers, err := c.servers()
	refuse(err != nil, "url", "is not an HTTP URL", "for example http://registry:8081")
	refuse(c.TLS.Given() && slices.ContainsFunc(servers, func(server *url.URL) bool { return server.Scheme != "https" }), "tls", "has no effect with http://", "use https://")

	hasUser := c.Username != "" || slices.ContainsFunc(servers, func(server *url.URL) bool { return server.User != nil })
	refuse(c.Password != "" && c.Username == "", "username", "is required with password", "")
	refuse(c.Token != "" && hasUser, "token", "cannot be combined with a user", "keep one kind of login")
	if c.OAuth2 != nil {
		refuse(c.Token != "" || hasUser, "oauth2", "cannot be combined with a user or a token", "keep one kind of login")
		refuse(!strings.HasPrefix(c.OAuth2.TokenURL, "https://") && !strings.HasPrefix(c.OAuth2.TokenURL, "http://"), "oauth2.token_url", "is not an HTTP URL", "begin it with https://")

		if err := oauth.CheckParams(c.OAuth2.Params, c.OAuth2.RefreshToken.Reveal()); err != nil {
			refuse(true, "oauth2.params", err.Error(), "remove it from params")
		}
	}
}

func (c *Config) servers() (servers []*url.URL, err error) {
	for text := range strings.SplitSeq(c.URL, ",") {
		server, err := httpclient.ParseTarget(strings.TrimSpace(text), c.TLS)
		if err != nil || server.RawQuery != "" {
			return nil, errors.New("url: not an HTTP URL") // err may quote a password
		}

		servers = append(servers, server)
	}

	return servers, nil
}

// UseEndpoint takes the topic from the settings of the step's endpoint. The decoder of routes calls it.
func (c *Config) UseEndpoint(settings map[string]string, outputs []route.SinkCapabilities) error {
	ownKey, hasKeys := settings["partition_key"]
	c.topic = cmp.Or(settings["topic"], settings["subject"], settings["queue"], settings["stream"])
	c.sendsKeys, c.outputs = hasKeys && ownKey == "", outputs

	var errs []error
	refuse, isOutput := route.NewRefuser(&errs), c.side == route.Output
	encodesKeys := isOutput && c.keyMode() == keysEncoded

	const noTopic = "is required, because this endpoint has no topic to name it after"
	refuse(c.topic == "" && c.needsTopic() && (isOutput || c.version() != ""), "subject", noTopic, "for example orders-value")
	refuse(c.topic == "" && c.Key.needsTopic() && (encodesKeys || c.Key.version() != ""), "key.subject", noTopic, "for example orders-key")
	refuse(encodesKeys && ownKey != "", "key", "has no effect, because partition_key replaces the key", "remove partition_key, and name the fields in key.fields")

	return cmp.Or(errs...)
}

// CheckEvents refuses the settings that don't go with Decoder.ExpectEvents.
func (c *Config) CheckEvents() error {
	switch {
	case c.isGiven() || c.version() != "":
		return errors.New("debezium needs each event with its own schema (remove version, schema and schema_file)")
	case c.Tombstones != auto && c.Tombstones != tombstonesSkip:
		return errors.New("debezium takes deletes from events, and skips tombstones (remove tombstones)")
	}

	return nil
}

// CheckFiles implements route.FileChecker.
func (c *Config) CheckFiles() error { return cmp.Or(c.check(c), c.Key.check(c)) }

func (c *Config) choosesKeySchema() bool {
	key := &c.Key
	return key.isGiven() || key.version() != "" || key.Message != "" || key.namesSubject() || c.side == route.Output && len(key.Fields) > 0
}

func (c *Config) keyMode() string {
	if c.choosesKeySchema() {
		return keysEncoded
	}

	return c.Keys
}

// tombstoneMode returns auto only if the user has to decide: skipping would leave deleted rows in a table.
func (c *Config) tombstoneMode() string {
	switch {
	case c.Tombstones != auto:
		return c.Tombstones
	case slices.ContainsFunc(c.outputs, func(output route.SinkCapabilities) bool { return output.Updates }):
		return auto
	case slices.ContainsFunc(c.outputs, func(output route.SinkCapabilities) bool { return output.Faithful }):
		return tombstonesKeep
	}

	return tombstonesSkip
}

func (c *Choice) isGiven() bool      { return c.Schema != nil || c.SchemaFile != "" }
func (c *Choice) namesSubject() bool { return c.Subject != "" || c.Strategy != byTopic }
func (c *Choice) needsTopic() bool   { return c.Subject == "" && c.Strategy != byRecord }

// version returns "" if none is set.
func (c *Choice) version() string {
	if c.Version == nil {
		return ""
	}

	return fmt.Sprint(c.Version)
}

// varies reports whether another run may use another schema.
func (c *Choice) varies(isWritten bool) bool {
	return c.SchemaFile != "" || len(c.ImportPaths) > 0 || c.version() == latest || isWritten && c.version() == "" && !c.isGiven()
}

// subjectOf returns the subject for a topic, which is the result of Subject if that is set. role is key or value.
func (c *Choice) subjectOf(topic, role, record string) string {
	switch {
	case c.Subject != "":
		return topic
	case c.Strategy == byTopic:
		return topic + "-" + role
	case c.Strategy == byRecord:
		return record
	}

	return topic + "-" + record
}

func (c *Choice) validate(refuse route.Refuser, config *Config, path string) {
	number, err := strconv.ParseUint(c.version(), 10, 31)
	refuse(c.version() != "" && c.version() != latest && (err != nil || number == 0), path+"version", "must be latest or a number from 1", "")
	refuse(c.version() != "" && c.isGiven(), path+"version", "cannot be combined with a given schema", "remove one of them")
	refuse(c.Schema != nil && c.SchemaFile != "", path+"schema_file", "cannot be combined with schema", "remove one of them")
	refuse(c.Subject != "" && c.Strategy != byTopic, path+"subject_strategy", "cannot be combined with subject", "remove one of them")
	refuse(c.Strategy != byTopic && c.Message == "" && !c.isGiven(), path+"subject_strategy", "needs the name of the record", "set message, schema or schema_file")

	const needsSchema = "needs schema or schema_file"
	refuse(!c.isGiven() && c.Type != auto, path+"type", needsSchema, "remove it: the registry knows the types of its schemas")
	refuse(!c.isGiven() && len(c.References) > 0, path+"references", needsSchema, "remove it")
	refuse(!c.isGiven() && len(c.ImportPaths) > 0, path+"import_paths", needsSchema, "remove it")

	if config.IsInput() {
		const hint = "remove it, since each message names its schema; for a reader's schema, add version"
		refuse(c.version() == "" && c.Subject != "", path+"subject", "has no effect on an input without version", hint)
		refuse(c.version() == "" && c.Strategy != byTopic, path+"subject_strategy", "has no effect on an input without version", hint)
		refuse(c.version() == "" && c.Message != "" && !c.isGiven(), path+"message", "has no effect on an input without a reader's schema", hint)
		refuse(destination.RefuseTemplate("subject", c.Subject) != nil, path+"subject", "cannot be a template on an input", "")
	} else if _, err := route.CompileTemplate(c.Subject); err != nil {
		refuse(true, path+"subject", err.Error(), "")
	}

	// Files may exist only on the nodes.
	if c.SchemaFile == "" && len(c.ImportPaths) == 0 {
		if err := c.check(config); err != nil {
			refuse(true, path+"schema", err.Error(), "")
		}
	}
}
