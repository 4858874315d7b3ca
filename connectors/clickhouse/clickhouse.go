// Package clickhouse is the "clickhouse" endpoint: a table, over ClickHouse's HTTP interface.
package clickhouse

import (
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/tested"
	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Config is the endpoint as written in a route.
type Config struct {
	URL      string         `yaml:"url" names:"url" required:"true" doc:"http://host:8123, or https://host:8443."`
	Database string         `yaml:"database" default:"default" doc:"The database."`
	Table    string         `yaml:"table" template:"output" required:"true" doc:"The table, such as orders or sales.orders. An output takes a template, such as sales.${metadata:postgres.table}."`
	Username string         `yaml:"username" doc:"The user to log in as, instead of that in url."`
	Password string         `yaml:"password" secret:"true" doc:"The password of username."`
	TLS      connectors.TLS `yaml:"tls" doc:"TLS settings for https."`

	CursorColumn       string        `yaml:"cursor_column" doc:"Input, required: read rows by rising values of this column, which has integers, text or times. Rows that are inserted later with the same or a lower value can be missed."`
	SettleDelay        time.Duration `yaml:"settle_delay" default:"0s" min:"0s" doc:"Input, with a time as cursor_column: read only rows that are older than this, so that late inserts are not missed."`
	SelectColumns      string        `yaml:"select_columns" template:"literal" default:"*" doc:"Input: the columns to read, such as id, amount * 2 AS double."`
	PollingInterval    time.Duration `yaml:"polling_interval_ms" default:"100" min:"1ms" doc:"Input: how often to look for new rows."`
	MaxPollingInterval time.Duration `yaml:"max_polling_interval_ms" min:"1ms" doc:"Input: double the interval up to this one while there are no new rows."`
	CursorID           string        `yaml:"cursor_id" doc:"Accepted for compatibility, without effect: the route keeps the position."`
	LookupQuery        string        `yaml:"lookup_query" template:"true" doc:"In request or lookup: answer with the first row of this SELECT, such as SELECT score FROM risks WHERE card = ${payload:card}. A simple query in which one column equals the only token runs once for 1,024 messages."`

	Columns        map[string]string `yaml:"columns" template:"true" min:"1" doc:"Output: a value for each column, such as {id: \"${payload:order.id}\", topic: \"${metadata:topic}\"}. A value that is only a token keeps its type; a missing one gets the column's default. Without columns, the fields of a JSON payload go to the columns with their names."`
	Operation      string            `yaml:"operation" doc:"Output, for changes that come through a broker or a file into a ReplacingMergeTree: the metadata that has the operation, such as postgres.operation. Changes straight from a database input don't need it."`
	OnTruncate     string            `yaml:"on_truncate" enum:"delete|ignore" doc:"Output into a ReplacingMergeTree: what a truncate of the input does. delete: mark all older rows as deleted, also those of other writers. ignore: nothing. Unset, it is a change that can't be applied."`
	OnMismatch     string            `yaml:"on_mismatch" default:"warn" enum:"warn|fail" doc:"Output: what to do with a field without a column. warn drops the field, logs its name once and counts it (mqb_dropped_fields_total). fail applies on_error to the record. A record of which no field has a column always fails."`
	OnInexact      string            `yaml:"on_inexact" enum:"fail|round" doc:"Output: what to do with a value that its column would change, such as 1.005 in Decimal(12, 2), or null in a column that is not Nullable and has no DEFAULT. fail applies on_error to the record. round stores the nearest value, or the type's default. Unset, only negligible digits are rounded."`
	Compression    string            `yaml:"compression" default:"gzip" enum:"none|gzip" later:"lz4|zstd" doc:"How to compress what is sent and received."`
	AsyncInsert    bool              `yaml:"async_insert" default:"false" doc:"Output: let the server collect small inserts before it writes them."`
	WaitForAsync   bool              `yaml:"wait_for_async_insert" default:"true" doc:"Output: wait until the server has written asynchronous inserts, also those that the user's profile makes so. Without it, a crash of the server loses rows, and bad rows aren't reported."`
	ConnectTimeout time.Duration     `yaml:"connect_timeout_ms" default:"10000" min:"1ms" doc:"Timeout of one attempt to connect."`
	RequestTimeout time.Duration     `yaml:"request_timeout_ms" min:"1ms" doc:"Timeout of one request. The default is 5 minutes for outputs, and an hour for inputs."`

	MaxDestinations int `yaml:"max_destinations" default:"1000" min:"1" max:"10000" doc:"Output: how many tables a template may name on one node. A record for one more is bad."`

	// waitsForever: requests have no timeout, as in the first release.
	waitsForever bool
	// hasFirstRounding is colconv.Converter.HasFirstRounding.
	hasFirstRounding bool
}

var _ route.LoopDetector = (*Config)(nil)

// Summary implements route.Summarizer.
func (*Config) Summary() string {
	return "It needs ClickHouse 23.8 or later. Values arrive [exactly](../../../guides/databases.md#keep-values-exact), or their record fails. An insert has up to about 16,384 rows if the input has a backlog; the step `buffer` or a lower `batch_size` sets another size. Each insert has an `insert_deduplication_token`, so a retry after a lost reply changes nothing if the table keeps tokens: replicated tables do, others need `non_replicated_deduplication_window`. The user's profile must leave deduplication on. A crash may change the batch boundaries, which repeats rows. A ReplacingMergeTree merges them: with `required_delivery: effectively-once`, the route checks the table at each start. It also [applies the changes of a database](../../../guides/clickhouse.md). In other tables, each change becomes one new row.\n\n" +
		"The check repeats every 10 seconds, with `SHOW CREATE TABLE`. For a `Distributed` table, the user must also see the table behind it, and inserts wait " +
		"for the shards. A version that doesn't come from `mqb.version` must rise with each update. If a column gets the operation, such as " +
		"`${metadata:postgres.operation}`, deletes need no `is_deleted`."
}

// tablePattern allows names that need no quotes.
var tablePattern = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*(\.[A-Za-z_][A-Za-z0-9_]*)?$`)

var namePattern = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)

// Reads reports whether the input would read what an output writes.
func (c *Config) Reads(output any) bool {
	other, ok := output.(*Config)
	return ok && other.LookupQuery == "" && c.URL == other.URL && c.Database == other.Database && c.Table == other.Table
}

// Validate checks the configuration.
func (c *Config) Validate(side route.Side) (errs []error) {
	refuse := route.NewRefuser(&errs)
	u, err := url.Parse(c.URL)
	isURL := err == nil && u.Host != "" && (u.Scheme == "http" || u.Scheme == "https")
	refuse(!isURL, "url", "is not the URL of an HTTP interface", "http://host:8123")
	refuse(isURL && u.Scheme == "http" && c.TLS.Given(), "tls", "does nothing with http://", "use https:// in url")
	isTemplate := side == route.Output && route.IsTemplate(c.Table)
	refuse(!isTemplate && !tablePattern.MatchString(c.Table), "table", "has characters that a name can't have", "orders, or sales.orders")
	refuse(c.Password != "" && c.Username == "", "username", "is missing, but there is a password", "")
	refuse(side == route.Input && !namePattern.MatchString(c.CursorColumn), "cursor_column", "is not the name of a column", "a column with rising values, such as id")
	if c.LookupQuery != "" {
		_, err := route.ParseSQLOf(message.SystemClickHouse, c.LookupQuery)
		refuse(err != nil, "lookup_query", fmt.Sprint(err), "")
	}

	refuse(c.Operation != "" && (side == route.Input || c.LookupQuery != ""), "operation", "has an effect only on an output that writes rows", "remove it")
	refuse(c.takesTruncates() && (side == route.Input || c.LookupQuery != ""), "on_truncate", "has an effect only on an output that writes rows", "remove it")
	refuse(c.OnTruncate == "delete" && c.AsyncInsert && !c.WaitForAsync, "on_truncate", "would miss the rows that the server hasn't written yet", "remove wait_for_async_insert: false")
	refuse(c.Columns != nil && c.OnMismatch == "fail", "on_mismatch", "has no effect with columns, which names each value", "remove one of them")
	for name, value := range c.Columns {
		_, err := route.CompileTemplate(value)
		refuse(err != nil, "columns."+name, fmt.Sprint(err), "")
	}

	if isTemplate {
		if _, _, err := c.compileTable(); err != nil {
			errs = append(errs, err)
		}
	}

	return append(errs, c.TLS.Validate()...)
}

// tableName returns the quoted name of the table.
func (c *Config) tableName() string { return "`" + strings.ReplaceAll(c.Table, ".", "`.`") + "`" }

// Type is the endpoint type.
func Type() connectors.Type {
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name:      "clickhouse",
			Title:     "ClickHouse",
			NewConfig: func() any { return new(Config) },
			Inputs:    []route.Example{{YAML: `clickhouse: {url: "http://h:8123", table: t, cursor_column: id}`}},
			Outputs:   []route.Example{{YAML: `clickhouse: {url: "http://h:8123", table: o}`}},
			Source: func(any) route.SourceCapabilities {
				// Rows have no numbers, so a row that is read again gets another one.
				return route.SourceCapabilities{
					Resume: route.ResumeAtPosition, Changing: true, Previewable: true, Locality: route.Shared,
					Condition: "rows are inserted in the order of cursor_column, and no merge removes rows that share a value while they are read",
				}
			},
			Sink:     sinkCapabilities,
			Reserved: []string{"checkpoint_store"},
		},
		Manual: connectors.Manual{Guide: "clickhouse.md", TestedAgainst: tested.ClickHouse},
		NewSource: func(config any, site connectors.Site) (connectors.Source, error) {
			client, err := newClient(config.(*Config), site.Spec, pageTimeout, clickhouse.ReadSafeguards())
			if err != nil {
				return nil, err
			}

			return &source{client}, nil
		},
		NewSink:  newSink,
		Diagnose: clickhouse.Diagnose,
	}
}

// TakesBulk implements throttle.BulkTaker.
func (c *Config) TakesBulk() bool { return c.LookupQuery == "" }

func sinkCapabilities(config any) route.SinkCapabilities {
	c := config.(*Config)
	capabilities := route.SinkCapabilities{
		Answers: c.LookupQuery != "", OnlyAnswers: c.LookupQuery != "", Typed: c.LookupQuery == "", Durable: true, Locality: route.Shared,
		Why:   "only a ReplacingMergeTree merges a repeat, which required_delivery: effectively-once checks",
		Raise: "an output with transactions",
	}
	if c.AsyncInsert && !c.WaitForAsync {
		capabilities.Durable, capabilities.Why = false, "with wait_for_async_insert: false, the server acknowledges rows before it writes them"
	}

	return capabilities
}
