// Package config has the keys of the endpoint, their checks, and the guarantees that follow from them.
package config

import (
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/connectors/internal/tables"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/syntax"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/route"
)

// Config is the configuration of the endpoint.
type Config struct {
	URL         string `yaml:"url" names:"url" required:"true" doc:"postgres://user:password@host:5432/database, mysql:// or mariadb:// in the same form, or sqlite:///path/file.db (?mode=rwc creates a missing file). PostgreSQL may be behind PgBouncer."`
	Username    string `yaml:"username" doc:"The user to log in as, instead of the one in url."`
	Password    string `yaml:"password" secret:"true" doc:"The password, instead of the one in url. Special characters need no escapes."`
	Table       string `yaml:"table" template:"output" doc:"Name of the table, such as orders or sales.orders, in the spelling of the database. Put names that contain a dot in double quotes. With columns: auto, it may be a template, such as sales.${metadata:postgres.table}. Without columns and insert_query, the whole payload is written to the column payload; for a dlq see docs/guides/databases.md."`
	InsertQuery string `yaml:"insert_query" template:"true" separator:";\x00" doc:"An INSERT with the values ${payload:field}, ${metadata:key} or ${message:id}. Each becomes a typed value, or NULL if the message doesn't have it. Casts, functions, ON CONFLICT and ON DUPLICATE KEY are allowed. With a list, all statements run for one record before the next, and a refused record leaves no row. A list doesn't work with bulk_copy or load_mode: replace. A query may have the comments and quotes of its database, such as MySQL's # and backslash escapes."`
	LookupQuery string `yaml:"lookup_query" template:"true" doc:"A query that answers messages, for the step lookup: SELECT name, tier FROM customers WHERE id = ${payload:customer_id}. The answer is its first row, as an object."`
	BulkCopy    bool   `yaml:"bulk_copy" default:"false" doc:"PostgreSQL with insert_query: write with COPY, which is faster. The query must have the form INSERT INTO t (a, b) VALUES (${payload:a}, ${payload:b}), without functions or ON CONFLICT. Without insert_query, COPY is always used."`

	Columns         string   `yaml:"columns" enum:"auto" doc:"auto: write each top-level field of a JSON payload to the column with the same name, or with one that differs only in letter case and spaces. Missing fields get the column's default, or NULL. When key updates a row, columns with a default keep their value if the field is missing."`
	Key             []string `yaml:"key" scalar:"true" doc:"With columns: auto. One or more columns with a unique index. If a row with the same key exists, it is updated. The last message of a key wins, unless version is set. Changes of a database are applied: a delete deletes, and a changed key moves the row. A record fails if it lacks its key, or collides with another row in a second unique index. With a template in table, auto means the key of each source table."`
	Version         string   `yaml:"version" doc:"With key. A field with a number, date or timestamp, such as a count. Its column must have such a type. A record replaces the row with its key unless that row has a higher value. A record without the field is bad. So is a delete, unless on_delete is ignore."`
	ExtraColumn     string   `yaml:"extra_column" doc:"With columns: auto. A json, jsonb or text column for all fields without a column, as one object. Without it, on_mismatch applies. After a broker, an update replaces the whole object."`
	OnMismatch      string   `yaml:"on_mismatch" default:"warn" enum:"warn|fail" doc:"With columns: auto. What to do with a field without a column: warn drops the field, logs its name once and counts it (mqb_dropped_fields_total); fail applies on_error to the record."`
	IdentityColumns string   `yaml:"identity_columns" default:"write" enum:"write|generate" doc:"PostgreSQL with columns: auto. write stores a field in its GENERATED ALWAYS AS IDENTITY column. generate treats it as a field without a column."`
	AutoCreateTable bool     `yaml:"auto_create_table" default:"false" doc:"Create a missing table. With columns: auto, rows of a database input get their own types, or the closest exact ones in another system. Other fields of the first transaction get bigint, numeric, double precision, boolean, jsonb or text. key becomes the primary key. Without columns, the table is a queue for an input without cursor_column. Defaults, NOT NULL and collations aren't copied. After a broker, create the table yourself if the first message may be an update without its large values."`

	ColumnTypes    string `yaml:"column_types" default:"json" enum:"json|infer" doc:"With auto_create_table. json: each string and CSV cell gets a text column. infer: columns get the types that a Parquet file would get, and an empty cell is NULL. For later records, the route that created the table adds and widens columns, or makes them text. mqbctl copy --create sets it. In MySQL and SQLite, a column of booleans can't become text, and in SQLite neither can a key."`
	OnSchemaChange string `yaml:"on_schema_change" default:"keep" enum:"keep|evolve" doc:"With columns: auto. evolve alters the table when a record needs it: it adds columns, widens integers, decimals, texts and times, and allows NULL outside of unique indexes. It never drops, renames or narrows a column. The user must own the table, or have ALTER in MySQL. With load_mode, a change after the first rows makes the route read its input twice. A renamed source column counts as a new one, so earlier rows have NULL there."`
	MaxColumns     int    `yaml:"max_columns" default:"500" min:"1" max:"1600" doc:"With on_schema_change: evolve or column_types: infer. Add no column to a table that has this many. Further fields go to extra_column, or else on_error applies to their record."`

	changes.ApplySettings
	colconv.Settings

	LoadMode   string `yaml:"load_mode" default:"append" enum:"append|atomic_append|replace" doc:"append: rows become visible in each transaction. atomic_append: all rows of the input become visible together at its end, or none. replace: the same, and they replace all earlier rows. Both need exit_on_empty: true and an input with one partition. In SQLite, other writers wait until the load ends. To repeat a load, reset the route, or give mqbctl run another --data-dir."`
	BeforeLoad string `yaml:"before_load" template:"literal" doc:"With load_mode: SQL statements that run before the first row, in the transaction of the load. They can only change rows."`
	AfterLoad  string `yaml:"after_load" template:"literal" doc:"With load_mode: SQL statements that run after the last row, in the transaction of the load, such as a MERGE into another table."`

	MaxDestinations int `yaml:"max_destinations" default:"1000" min:"1" max:"10000" doc:"Output: how many tables a template may name on one node. A record for one more is bad."`

	TLS connectors.TLS `yaml:"tls" doc:"TLS settings. They replace sslmode and similar parameters of url."`

	MaxConnections    int32         `yaml:"max_connections" default:"10" min:"1" max:"1000" limits:"connections" doc:"How many connections the partitions of this endpoint share on each node. All routes of a node together open at most the highest value among those that use the server. A server is known by the host and port in url. Checkpoint stores, outboxes and the stores of steps use the same connections."`
	MinConnections    int32         `yaml:"min_connections" default:"0" min:"0" max:"1000" doc:"How many connections stay open after idle_timeout_ms."`
	AcquireTimeout    time.Duration `yaml:"acquire_timeout_ms" default:"30000" min:"1ms" doc:"Timeout of one attempt to connect."`
	IdleTimeout       time.Duration `yaml:"idle_timeout_ms" default:"600000" min:"1ms" doc:"Close a pooled connection when it has been idle for this time."`
	MaxLifetime       time.Duration `yaml:"max_lifetime_ms" default:"1800000" min:"1ms" doc:"Close a pooled connection at this age."`
	TestBeforeAcquire bool          `yaml:"test_before_acquire" default:"false" doc:"Accepted for compatibility, without effect: idle connections are always tested."`

	CursorColumn       string        `yaml:"cursor_column" doc:"Input: read the rows in the order of this column, which must only grow, such as an id. It needs an index, and a type that sorts: not json, vector or a geometry. Without it and order_column, the table is a queue with the columns id, payload and locked_until."`
	OrderColumn        string        `yaml:"order_column" doc:"Input: read any table with a primary key, such as an outbox, in the order of this column, and delete each row when it is durable in the output. Rows that commit late are not missed. It needs delete_after_read: true, and should have an index. Rows with NULL in it are not read. Not with load_mode, name_by: source_position, sequence or reader."`
	SelectQuery        string        `yaml:"select_query" template:"literal" doc:"Input: read the result of this SELECT instead of the table. cursor_column must be unique in it. table names the table whose writers to wait for."`
	Query              string        `yaml:"query" doc:"Input: read the result of this SELECT once, in a read-only transaction on a connection of its own. It needs no table or cursor_column. To resume, mqb runs it again and skips the rows that it has read. It stops if those have changed, so use ORDER BY."`
	Partitions         int           `yaml:"partitions" default:"1" min:"1" max:"64" doc:"Input with cursor_column, or with order_column and exit_on_empty: split the table into this many key ranges, which spread over the nodes. Rows of different ranges have no common order. To change the number, the route must read all rows again. Not for SQLite."`
	PollingInterval    time.Duration `yaml:"polling_interval_ms" default:"100" min:"1ms" doc:"Input: how often to look for new rows."`
	MaxPollingInterval time.Duration `yaml:"max_polling_interval_ms" default:"0" min:"0s" doc:"Input: while there are no new rows, increase the polling interval up to this value. 0 keeps polling_interval_ms."`
	SettleDelay        time.Duration `yaml:"settle_delay" default:"0s" min:"0s" doc:"Input: read a row only after this time. Set it if values of cursor_column are chosen long before their row is written, for example by an ORM that reserves ids, or by now()."`
	Timestamps         string        `yaml:"timestamps" default:"text" enum:"text|rfc3339" doc:"Input: text writes timestamps as the database does, rfc3339 as 2026-10-04T09:15:23Z."`
	ValueFormat        string        `yaml:"value_format" default:"json" enum:"json|text" doc:"Input: json writes numbers, booleans, and the JSON and arrays of PostgreSQL as JSON values. text writes each value as a string with the database's text, so that a file keeps it exactly."`
	DeleteAfterRead    bool          `yaml:"delete_after_read" default:"false" doc:"Input without cursor_column: delete a message when it is durable in the output. Otherwise its row stays, and is hidden by locked_until."`
	SourceMetadata     bool          `yaml:"source_metadata" default:"false" doc:"Input with cursor_column or order_column: add the metadata mqb.src.sqlx_table, and the value of that column as mqb.src.sqlx_cursor."`
	CursorID           string        `yaml:"cursor_id" doc:"Input: accepted for compatibility, without effect. Each route has its own position."`

	stmt     *syntax.Statement     // nil with columns: auto, and with a list
	list     []*syntax.Statement   // of an insert_query with several
	table    dialect.TableName     // "" parts with an insert_query
	template *destination.Template // nil if the table is fixed

	// usesServerDateOrder: the server decides how to read 03/04/2026, as in the first release.
	usesServerDateOrder bool
	// hasFirstRounding is colconv.Converter.HasFirstRounding.
	hasFirstRounding bool
}

// Summary implements route.Summarizer.
func (*Config) Summary() string {
	return "An input spells values like this, whatever the settings of the session are:\n\n" +
		"| Type | In JSON |\n" +
		"|---|---|\n" +
		"| integers, floats, booleans; `json` and arrays of PostgreSQL | as they are |\n" +
		"| decimals, dates, `uuid`; `json` of MySQL | a string |\n" +
		"| `bytea` | a string such as `\\x6869` |\n" +
		"| `blob`; `bit` of MySQL | a string such as `6869` |\n\n" +
		"SQLite's texts in `date`, `datetime` and `timestamp` columns get the form `2026-10-04 09:15:23`, except with `value_format: text` and in a copy to " +
		"SQLite.\n\n" +
		"An output reads a time without a zone in the session's zone for `timestamptz`, and in UTC for MySQL's `timestamp`. `jsonb` and MySQL's `json` sort " +
		"keys, and keep the last of a repeated one. SQLite takes any value in any column, unless the table is `STRICT`, but refuses NaN."
}

// Validate checks the configuration, and applies Username and Password.
func (c *Config) Validate(side route.Side) []error { return (*Endpoint)(c).validate(side) }

var _ connectors.StoreSharer = (*Config)(nil)

// StoreSettings implements connectors.StoreSharer.
func (c *Config) StoreSettings() any {
	return []any{c.URL, c.Username, c.Password, c.TLS}
}

var _ route.KeyedOutput = (*Config)(nil)

// RecordKey implements route.KeyedOutput.
func (c *Config) RecordKey() *route.RecordKey {
	if c.Key != nil {
		return &route.RecordKey{
			Parts:    tables.KeyParts(c.Table, c.Key),
			Replaces: true, Version: c.Version, Why: "a row replaces the one with its key", Condition: "each record has a value for the key",
		}
	}

	if c.InsertQuery == "" || c.stmt == nil {
		return nil
	}

	if u := syntax.ParseUpsert(c.stmt, dialect.Of(c.URL)); u != nil && u.FindsRow {
		return u.RecordKey()
	}

	return nil
}

// SystemTitle names the database for people.
func (c *Config) SystemTitle() string { return (*Endpoint)(c).Dialect().String() }

// Remarks warns about rows that may change their table, and about a query that takes the changes of one transaction for the same.
func (c *Config) Remarks(side route.Side) (remarks []string) {
	if c.template != nil && c.Key != nil {
		return tables.Remarks("table", c.Table)
	}

	if side == route.Input || c.InsertQuery == "" {
		return nil
	}

	for _, stmt := range (*Endpoint)(c).Statements() {
		setting := "insert_query"
		if stmt.Number > 0 {
			setting = stmt.DescribeSource()
		}

		if stmt.GuardRemark != "" {
			remarks = append(remarks, setting+": "+stmt.GuardRemark)
		}

		if u := syntax.ParseUpsert(stmt, dialect.Of(c.URL)); u != nil && u.Target != nil {
			remarks = append(remarks, changes.KeyRemarks(setting, u.RecordKey().Parts)...)
		}
	}

	return remarks
}

// ForPreview implements route.PreviewConfig. A cursor reads the rows of order_column without deleting them.
func (c *Config) ForPreview() (config any, note string) {
	reading := *c
	if c.OrderColumn != "" {
		reading.CursorColumn, reading.OrderColumn, reading.DeleteAfterRead = c.OrderColumn, "", false
	}

	if dialect.Of(c.URL) == dialect.SQLite {
		reading.URL = strings.Replace(c.URL, "mode=rwc", "mode=rw", 1) // rwc creates a missing file
	}

	return &reading, ""
}

// KeepFirstDefaults implements route.FirstDefaultsKeeper.
func (c *Config) KeepFirstDefaults(first route.FirstDefaults) {
	if first.Side != route.Output || first.InDLQ {
		return
	}

	isPostgres, writesColumns := dialect.Of(c.URL) == dialect.Postgres, c.Columns != "" || c.InsertQuery != ""
	if writesColumns && !first.IsSet("on_inexact") {
		c.OnInexact, c.hasFirstRounding = "round", true
		first.Note("on_inexact", "the server's rounding")
	}

	if len(c.Key) > 0 && c.Operation == "" {
		first.Keep("on_delete", &c.OnDelete, "ignore")
		first.Keep("on_truncate", &c.OnTruncate, "ignore")
	}

	if isPostgres && c.Columns != "" {
		first.Keep("identity_columns", &c.IdentityColumns, "generate")
	}

	if isPostgres && (writesColumns || c.LookupQuery != "") && !(*Endpoint)(c).hasDateOrder() {
		c.usesServerDateOrder = true
		first.Note("url", "the server's datestyle")
	}
}
