// Package mongodb is the "mongodb" endpoint: a collection.
//
// An input reads documents and then their changes, or takes documents off a queue.
//
// An output applies rows and their changes by key. It inserts other messages unless their _id
// exists. So a repeated write changes nothing. In a replica set, documents, position and fence are one transaction.
package mongodb

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/internal/tables"
	dial "github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/route"
)

// Config is the endpoint as written in a route.
type Config struct {
	URL        string         `yaml:"url" names:"url" required:"true" doc:"mongodb://host:27017, or mongodb+srv://cluster. Name the replica set, as in mongodb://a,b,c/?replicaSet=rs0: then outputs use transactions."`
	Database   string         `yaml:"database" required:"true" doc:"The database."`
	Collection string         `yaml:"collection" template:"output" doc:"The collection. The default is the name of the route. An output takes a template, such as ${metadata:postgres.table}."`
	Username   string         `yaml:"username" doc:"The user to log in as, instead of that in url."`
	Password   string         `yaml:"password" secret:"true" doc:"The password of username."`
	TLS        connectors.TLS `yaml:"tls" doc:"TLS settings. They replace those of url."`

	Consume         string        `yaml:"consume" default:"capture_all" enum:"capture_all|capture_new|snapshot|consumer|delete" doc:"Input: what to read. capture_all: all documents, then their changes. capture_new: only changes. snapshot: all documents once, even without a replica set. consumer or delete: a queue; each document goes to one reader, which deletes it when it is written."`
	ReceiveQuery    string        `yaml:"receive_query" template:"literal" doc:"Input, with snapshot and consumer: read only documents that match this query, such as {\"type\": \"mail\"}."`
	Partitions      int           `yaml:"partitions" default:"1" min:"1" max:"64" doc:"Input, with snapshot: split the collection into this many ranges of _id, which spread over the nodes. Documents of different ranges have no common order. To change the number, the route must read all documents again. Not for views and time series."`
	MaxRate         route.Bytes   `yaml:"max_rate" min:"1" doc:"Input, with capture_all and snapshot: the most bytes that the copy reads in a second, such as 20MB. Each of the partitions gets an equal share. Changes are not limited."`
	PollingInterval time.Duration `yaml:"polling_interval_ms" default:"100" min:"1ms" doc:"Input, with consumer: how often to look for new documents."`
	SourceMetadata  bool          `yaml:"source_metadata" default:"false" doc:"Input, except with consumer: add the metadata mqb.src.mongodb_namespace and mqb.src.mongodb_document_id, the _id as JSON. Changes also get mqb.src.mongodb_cluster_time, mqb.src.mongodb_ordinal and mqb.src.mongodb_resume_token."`
	PreImages       bool          `yaml:"pre_images" default:"false" doc:"Input, with changes: also read the old document of an update or a delete, for ${message:before}. It needs MongoDB 6, and changeStreamPreAndPostImages on the collection. The old and the new document must have less than 16 MB together."`
	CursorID        string        `yaml:"cursor_id" doc:"Accepted for compatibility, without effect: the route keeps the position."`

	Format        string        `yaml:"format" default:"normal" enum:"normal|json|text|raw" doc:"Output: what a document looks like. raw: the payload itself, which must be a JSON object. json, text and normal: {_id, payload, metadata, created_at}, where the payload is a JSON value, text or binary. A payload that does not fit is stored like normal. Input: with raw, only documents with a binary payload are unwrapped."`
	IDField       string        `yaml:"id_field" template:"true" doc:"Output: the top-level field of the payload that becomes the _id, with its type; or a template such as ${metadata:mqb.id}, which gives text. By default, the _id is derived from the record's identity, or is the payload's own _id with format: raw. Rows and changes of a database replace or delete the document with their _id."`
	ReportOutcome bool          `yaml:"report_outcome" default:"false" doc:"Output: answer with the message and the metadata mongodb.outcome: inserted or existed. Use it in request. A record that is read again after a crash counts as inserted, because the document names it in the field record. With format: raw and id_field, it counts as existed."`
	Find          string        `yaml:"find" template:"true" doc:"In request or lookup: answer with the first document that matches this query, such as {\"_id\": \"${payload:customer_id}\"}. A value that is only a token keeps its type. If one field equals the only token, a batch needs one query."`
	Aggregate     string        `yaml:"aggregate_query" template:"true" doc:"In request or lookup: answer with the first result of this list of aggregation stages, written like find."`
	TTL           time.Duration `yaml:"ttl_seconds" min:"1s" doc:"Output: create an index that deletes documents this long after they were written. Not with format: raw."`
	CappedSize    int64         `yaml:"capped_size_bytes" min:"1" doc:"Output: create a missing collection with this size. The server then deletes the oldest documents."`

	// Key is a pointer so that Config stays comparable.
	Key     *[]string `yaml:"key" scalar:"true" doc:"Output, with format: raw. One or more top-level fields that identify a document, instead of its _id. The last message of a key wins, unless version is set. A missing unique index on them is created. With a template in collection, auto means the key of each source table."`
	Version string    `yaml:"version" doc:"Output, with format: raw, and key or id_field. A top-level field with a number or a date, such as a count. A record replaces the document with its key unless that document has a higher value. A record without the field is bad. So is a delete, unless on_delete is ignore."`
	changes.ApplySettings
	ValueTypes string `yaml:"value_types" default:"native" enum:"native|json" doc:"Output, with format: raw: how values of SQL columns are stored. native: as dates, decimals, binary data and so on. json: as the payload spells them, so mostly as strings. An _id or a key of one field keeps the spelling that the collection has."`
	OnInexact  string `yaml:"on_inexact" enum:"fail|round" doc:"Output, with format: raw: what to do with a time that has microseconds, or a decimal with more than 34 digits. fail applies on_error to the record. round stores the nearest value. Unset, times outside keys are cut to milliseconds."`

	MaxDestinations int `yaml:"max_destinations" default:"1000" min:"1" max:"10000" doc:"Output: how many collections a template may name on one node. A record for one more is bad."`

	// onlyInserts: rows and their changes are messages like any other, as in the first release.
	onlyInserts bool
}

var _ route.LoopDetector = (*Config)(nil)

// hasNativeTypes reports whether the columns of rows decide the BSON types.
func (c *Config) hasNativeTypes() bool { return c.Format == formatRaw && c.ValueTypes != "json" }

func (c *Config) hasIDTemplate() bool { return strings.Contains(c.IDField, "${") }

// Summary implements route.Summarizer.
func (*Config) Summary() string {
	return "An input copies a collection and follows its changes, or consumes it as a queue. Changes need a replica set (one member is enough). An output applies the rows and changes of a database by key. For other messages, a document whose `_id` exists stays as it is and counts as written. See [MongoDB](../../../guides/mongodb.md).\n\n" +
		"An input needs at least `find` and `changeStream` on the collection, and `listCollections`. A queue needs `find`, `update` and `remove`, and an output also `insert`. " +
		"Transactions need `find`, `insert` and `update` on `mqb_checkpoints`, and `key` needs `listIndexes` and `createIndex`. " +
		"Without `listIndexes`, an output also cuts the times of other unique indexes to milliseconds.\n\n" +
		"An update from SQL sets only its fields, which needs `format: raw` or `json`. If it lacks unchanged values and its document is missing, it is a bad " +
		"record. Without transactions, mqb stores the incomplete document and warns. A copy removes no documents that the source lacks.\n\n" +
		"`infinity` and `0000-00-00` need `value_types: json`. Fields that came through a broker, or that a step has changed, are read as Extended JSON, so a " +
		"small int64 becomes an int32. After an interrupted copy, an input may send the delete of a document that it never delivered."
}

// Validate checks the configuration.
func (c *Config) Validate(side route.Side) (errs []error) {
	refuse := route.NewRefuser(&errs)
	_, err := dial.Hosts(c.URL)
	refuse(err != nil, "url", "is not a list of hosts", "mongodb://host:27017")
	refuse(c.SourceMetadata && (side == route.Output || c.isQueue()), "source_metadata", "needs an input with a position", "use it with capture_all, capture_new or snapshot")
	refuse(c.PreImages && (side == route.Output || c.isQueue() || c.Consume == consumeSnapshot), "pre_images", "needs an input of changes", "use it with capture_all or capture_new")
	refuse(c.MaxRate > 0 && (side == route.Output || c.isQueue() || c.Consume == consumeNew), "max_rate", "limits only a copy", "use it in an input with capture_all or snapshot")
	refuse(c.Password != "" && c.Username == "", "username", "is missing, but there is a password", "")
	if c.hasIDTemplate() {
		_, err := route.CompileTemplate(c.IDField)
		refuse(err != nil, "id_field", fmt.Sprint(err), "")
	}

	refuse(c.Find != "" && c.Aggregate != "", "find", "cannot be used with aggregate_query", "keep one of them")
	if text := cmp.Or(c.Find, c.Aggregate); text != "" {
		_, err := compileQuery(text)
		refuse(err != nil, "find", fmt.Sprint(err), "")
	}

	refuse(c.TTL > 0 && c.Format == "raw", "ttl_seconds", "needs the field created_at, which format: raw does not write", "use format: json, or create a TTL index on a date of your own")
	refuse(c.TTL > 0 && c.CappedSize > 0, "ttl_seconds", "does not work with a capped collection", "keep one of them")
	if c.ReceiveQuery != "" {
		_, problem := jsontext.Check([]byte(c.ReceiveQuery))
		refuse(problem != jsontext.OK || strings.TrimSpace(c.ReceiveQuery)[0] != '{', "receive_query", "is not a JSON object", "")
		refuse(!c.isQueue() && c.Consume != consumeSnapshot, "receive_query", "does not work with changes", "use the step filter")
	}

	if side == route.Output && route.IsTemplate(c.Collection) {
		if _, err := c.compileCollection(); err != nil {
			errs = append(errs, err)
		}
	}

	return slices.Concat(errs, c.validatePartitions(side), c.validateChanges(side), c.validateVersion(side), c.TLS.Validate())
}

// validateChanges checks the settings for rows and their changes.
func (c *Config) validateChanges(side route.Side) (errs []error) {
	refuse := route.NewRefuser(&errs)
	isRaw := c.Format == formatRaw && side == route.Output && !c.answers()
	const needsRaw = "needs an output with format: raw"

	refuse(c.ValueTypes == "json" && !isRaw, "value_types", needsRaw, "the other formats always keep the payload's spelling")
	refuse(c.OnInexact == "round" && (!isRaw || c.ValueTypes == "json"), "on_inexact", needsRaw+" and value_types: native", "remove it")

	refuse(c.Marks() && !isRaw, "on_delete", needsRaw, "")
	refuse(c.Operation != "" && c.Format != formatRaw && c.Format != formatJSON, "operation", needsRaw+" or json", "")
	refuse(c.DeletedColumn != "" && (!isPlainName(c.DeletedColumn) || c.DeletedColumn == "_id"), "deleted_column", "must be a top-level field other than _id", "such as deleted")

	if c.Key != nil {
		key := *c.Key
		refuse(!isRaw, "key", needsRaw, "or use id_field")
		refuse(c.IDField != "", "key", "cannot be used with id_field", "keep one of them")
		refuse(c.ReportOutcome, "key", "cannot be used with report_outcome, which never changes a document", "use id_field")
		refuse(len(key) == 0 || slices.ContainsFunc(key, func(field string) bool { return !isPlainName(field) }), "key", "must name top-level fields, without a dot or a leading $", "")
		refuse(len(slices.Compact(slices.Sorted(slices.Values(key)))) < len(key), "key", "names a field twice", "")
	}

	setting, key := "key or id_field", c.changeKey()
	switch {
	case side == route.Input || c.ReportOutcome || c.answers():
		setting, key = "an output that changes documents", nil
	case c.hasIDTemplate():
		setting = "an id_field of payload fields"
	}

	if err := c.CheckApply(setting, key); err != nil {
		errs = append(errs, err)
	}

	return errs
}

// isPlainName reports whether a query takes a name for a top-level field.
func isPlainName(name string) bool {
	return name != "" && name[0] != '$' && !strings.ContainsAny(name, ".\x00")
}

// TakesLetters refuses settings that a dlq can't follow.
func (c *Config) TakesLetters(any) *route.ConfigError {
	if !c.hasChangeSettings() {
		return tables.RefuseInDLQ("collection", c.Collection)
	}

	return &route.ConfigError{Msg: "a dlq stores each dead letter as a new document", Hint: "remove key, version, operation, on_delete and on_truncate"}
}

// Reads reports whether the input would read what an output writes.
func (c *Config) Reads(output any) bool {
	other, ok := output.(*Config)
	if !ok || other.answers() || c.Database != other.Database || c.Collection != other.Collection {
		return false
	}

	here, _ := dial.Hosts(c.URL)
	there, _ := dial.Hosts(other.URL)
	return here == there
}

// answers reports whether the endpoint answers lookups instead of writing.
func (c *Config) answers() bool { return c.Find != "" || c.Aggregate != "" }

// isTransactional reports whether the output uses transactions. They need a replica set, and
// can't write to capped collections. A transaction has no answers.
func (c *Config) isTransactional() bool {
	return dial.NamesReplicaSet(c.URL) && !c.ReportOutcome && !c.answers() && c.CappedSize == 0
}

// Type is the endpoint type.
func Type() connectors.Type {
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name:      "mongodb",
			Title:     "MongoDB",
			NewConfig: func() any { return new(Config) },
			Inputs: []route.Example{
				{Title: "`capture_all`", YAML: `mongodb: {url: "mongodb://h", database: d, collection: c}`},
				{Title: "`capture_new`", YAML: `mongodb: {url: "mongodb://h", database: d, collection: c, consume: capture_new}`},
				{Title: "`snapshot`", YAML: `mongodb: {url: "mongodb://h", database: d, collection: c, consume: snapshot}`},
				{Title: "`consumer`", YAML: `mongodb: {url: "mongodb://h", database: d, collection: c, consume: consumer}`},
			},
			Outputs: []route.Example{
				{Title: "one server", YAML: `mongodb: {url: "mongodb://h", database: d, collection: o}`},
				{Title: "replica set", YAML: `mongodb: {url: "mongodb://h/?replicaSet=rs0", database: d, collection: o}`},
			},
			Source: sourceCapabilities,
			Sink:   sinkCapabilities,
			URIs:   []route.URI{{Scheme: "mongodb", Driver: true}, {Scheme: "mongodb+srv", Driver: true}},
			Reserved: []string{
				"change_stream=false", "checkpoint_store", "meta_collection", "reply_polling_ms=50", "request_reply=false", "request_timeout_ms=30000", "shared=*",
				"update", "update_batch_field",
			},
		},
		Manual: connectors.Manual{Guide: "mongodb.md", TestedAgainst: "MongoDB 8.3"},
		NewSource: func(config any, site connectors.Site) (connectors.Source, error) {
			return &source{client: client{config: config.(*Config), spec: site.Spec}, claimTurns: wait.NewQueue(1, slowClaim)}, nil
		},
		NewSink:  newSink,
		Diagnose: dial.Diagnose,
	}
}

func sourceCapabilities(config any) route.SourceCapabilities {
	c := config.(*Config)
	if c.isQueue() {
		return route.SourceCapabilities{Resume: route.ResumeByRedelivery, StableIdentity: true, Locality: route.Shared, Why: "a document stays until it is written"}
	}

	var start string
	if c.Consume == consumeNew {
		start = "with changes only; consume: capture_all also reads existing documents"
	}

	return route.SourceCapabilities{
		Start:  start,
		Resume: route.ResumeAtPosition, EndsItself: c.Consume == consumeSnapshot, OneResult: c.Consume == consumeSnapshot, Versioned: true, DeleteKey: "_id", Locality: route.Shared,
		// Documents have no numbers, so a document that is read again gets another one.
		StableIdentity: c.Consume == consumeNew,
		CountsRows:     c.Consume == consumeAll,
		// A change has the document as it is when the change is read.
		NumberedPosition: c.Consume == consumeNew, Changing: true,
		Split: c.splitName(),
		Timed: c.Consume == consumeNew, TimeHint: timeHint, Previewable: true,
	}
}

func sinkCapabilities(config any) route.SinkCapabilities {
	c := config.(*Config)
	capabilities := route.SinkCapabilities{
		Answers: c.answers() || c.ReportOutcome, Repeat: route.RepeatByKey, LettersOnce: true, Durable: true, Locality: route.Shared,
		Typed: c.hasNativeTypes() && !c.answers(), Schemaless: true, OnlyAnswers: c.answers(),
		Why:   "a document whose _id exists stays as it is",
		Raise: "replicaSet in the url, for transactions",
	}
	if hosts, err := dial.Hosts(c.URL); err == nil && !c.answers() {
		capabilities.Rows, capabilities.Updates = "mongodb://"+hosts+"/"+c.Collection+"/"+c.Database, c.changeKey() != nil
	}

	if c.isTransactional() {
		capabilities.Repeat, capabilities.UsesFencedGate, capabilities.Raise = route.RepeatByTransaction, true, ""
		capabilities.Why = "documents, position and fence are one transaction"
	}

	return capabilities
}

var errNoAnswer = errors.New("find and aggregate_query answer questions, and write nothing")

func newSink(config any, site connectors.Site) (connectors.Sink, error) {
	c := config.(*Config)
	template, err := newCollectionTemplate(c, site)
	if err != nil {
		return nil, err
	}

	sink := &sink{client: client{config: c, spec: site.Spec}, template: template, versions: newVersionTest(c.Version)}
	switch {
	case c.answers() && site.Leg != "":
		return nil, connectors.Permanent(fmt.Errorf("route %s: mongodb: %w", site.Spec.Name, errNoAnswer), "use this output in request.to")
	case c.isTransactional() && site.Leg != "" && site.Leg != connectors.LegDeadLetters:
		out := &txSink{sink: sink}
		out.store.Open = out.openStore
		return out, nil
	}

	return sink, nil
}
