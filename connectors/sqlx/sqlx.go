package sqlx

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net/url"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/convert"
	"github.com/mqbridge/mqb/route"
)

// Config is the configuration of the endpoint.
type Config struct {
	URL         string `yaml:"url" names:"url" required:"true" doc:"postgres://user:password@host:5432/database, mysql:// or mariadb:// in the same form, or sqlite:///path/file.db (?mode=rwc creates a missing file). PostgreSQL may be behind PgBouncer."`
	Username    string `yaml:"username" doc:"The user to log in as, instead of the one in url."`
	Password    string `yaml:"password" secret:"true" doc:"The password, instead of the one in url. Special characters need no escapes."`
	Table       string `yaml:"table" doc:"Name of the table, such as orders or sales.orders, in the spelling of the database. Put names that contain a dot in double quotes. Without columns and insert_query, the whole payload is written to the column payload; for a dlq see docs/databases.md."`
	InsertQuery string `yaml:"insert_query" doc:"An INSERT with the values ${payload:field}, ${metadata:key} or ${message:id}. Each becomes a typed value, or NULL if the message doesn't have it. Casts, functions, ON CONFLICT and ON DUPLICATE KEY are allowed."`
	LookupQuery string `yaml:"lookup_query" doc:"A query that answers messages, for the middleware lookup: SELECT name, tier FROM customers WHERE id = ${payload:customer_id}. The answer is its first row, as an object."`
	BulkCopy    bool   `yaml:"bulk_copy" default:"false" doc:"PostgreSQL with insert_query: write with COPY, which is faster. The query must have the form INSERT INTO t (a, b) VALUES (${payload:a}, ${payload:b}), without functions or ON CONFLICT. Without insert_query, COPY is always used."`

	Columns         string   `yaml:"columns" enum:"auto" doc:"auto: write each top-level field of a JSON payload to the column with the same name, or with one that differs only in letter case and spaces. Missing fields get the column's default, or NULL. When key updates a row, columns with a default keep their value if the field is missing."`
	Key             []string `yaml:"key" scalar:"true" doc:"With columns: auto. One or more columns with a unique index. If a row with the same key exists, it is updated. The last message of a key wins. Changes of a database are applied: a delete deletes, and a changed key moves the row. A record fails if it lacks its key, or collides with another row in a second unique index."`
	ExtraColumn     string   `yaml:"extra_column" doc:"With columns: auto. A json, jsonb or text column for all fields without a column, as one object. Without it, on_mismatch applies. After a broker, an update replaces the whole object."`
	OnMismatch      string   `yaml:"on_mismatch" default:"warn" enum:"warn|fail" doc:"With columns: auto. What to do with a field without a column: warn drops the field, logs its name once and counts it (mqb_dropped_fields_total); fail applies on_error to the record."`
	IdentityColumns string   `yaml:"identity_columns" default:"write" enum:"write|generate" doc:"PostgreSQL with columns: auto. write stores a field in its GENERATED ALWAYS AS IDENTITY column. generate treats it as a field without a column."`
	AutoCreateTable bool     `yaml:"auto_create_table" default:"false" doc:"Create a missing table. With columns: auto, rows of a database input get their own types, or the closest exact ones in another system. Other fields of the first transaction get bigint, numeric, double precision, boolean, jsonb or text. key becomes the primary key. Without columns, the table is a queue for an input without cursor_column. Defaults, NOT NULL and collations aren't copied. After a broker, create the table yourself if the first message may be an update without its large values."`

	changes.ApplySettings
	convert.Settings

	LoadMode   string `yaml:"load_mode" default:"append" enum:"append|atomic_append|replace" doc:"append: rows become visible in each transaction. atomic_append: all rows of the input become visible together at its end, or none. replace: the same, and they replace all earlier rows. Both need exit_on_empty: true and an input with one partition."`
	BeforeLoad string `yaml:"before_load" doc:"With load_mode: SQL statements that run before the first row, in the transaction of the load. They can only change rows."`
	AfterLoad  string `yaml:"after_load" doc:"With load_mode: SQL statements that run after the last row, in the transaction of the load, such as a MERGE into another table."`

	TLS connectors.TLS `yaml:"tls" doc:"TLS settings. They replace sslmode and similar parameters of url."`

	MaxConnections    int32         `yaml:"max_connections" default:"10" min:"1" max:"1000" doc:"How many connections the partitions of this endpoint share on each node. All routes of a node together open at most the highest value among those that use the server. A server is known by the host and port in url. Checkpoint stores, outboxes and the stores of steps use the same connections."`
	MinConnections    int32         `yaml:"min_connections" default:"0" min:"0" max:"1000" doc:"How many connections stay open after idle_timeout_ms."`
	AcquireTimeout    time.Duration `yaml:"acquire_timeout_ms" default:"30000" min:"1ms" doc:"Timeout of one attempt to connect."`
	IdleTimeout       time.Duration `yaml:"idle_timeout_ms" default:"600000" min:"1ms" doc:"Close a pooled connection when it has been idle for this time."`
	MaxLifetime       time.Duration `yaml:"max_lifetime_ms" default:"1800000" min:"1ms" doc:"Close a pooled connection at this age."`
	TestBeforeAcquire bool          `yaml:"test_before_acquire" default:"false" doc:"Accepted for compatibility, without effect: idle connections are always tested."`

	CursorColumn       string        `yaml:"cursor_column" doc:"Input: read the rows in the order of this column, which must only grow, such as an id. It needs an index, and a type that sorts: not json, vector or a geometry. Without it and order_column, the table is a queue with the columns id, payload and locked_until."`
	OrderColumn        string        `yaml:"order_column" doc:"Input: read any table with a primary key, such as an outbox, in the order of this column, and delete each row when it is durable in the output. Rows that commit late are not missed. It needs delete_after_read: true, and should have an index. Rows with NULL in it are not read. Not with load_mode, name_by: source_position, sequence or reader."`
	SelectQuery        string        `yaml:"select_query" doc:"Input: read the result of this SELECT instead of the table. cursor_column must be unique in it. table names the table whose writers to wait for."`
	Partitions         int           `yaml:"partitions" default:"1" min:"1" max:"64" doc:"Input with cursor_column, or with order_column and exit_on_empty: split the table into this many key ranges, which spread over the nodes. Rows of different ranges have no common order. To change the number, the route must read all rows again. Not for SQLite."`
	PollingInterval    time.Duration `yaml:"polling_interval_ms" default:"100" min:"1ms" doc:"Input: how often to look for new rows."`
	MaxPollingInterval time.Duration `yaml:"max_polling_interval_ms" default:"0" min:"0s" doc:"Input: while there are no new rows, increase the polling interval up to this value. 0 keeps polling_interval_ms."`
	SettleDelay        time.Duration `yaml:"settle_delay" default:"0s" min:"0s" doc:"Input: read a row only after this time. Set it if values of cursor_column are chosen long before their row is written, for example by an ORM that reserves ids, or by now()."`
	Timestamps         string        `yaml:"timestamps" default:"text" enum:"text|rfc3339" doc:"Input: text writes timestamps as the database does, rfc3339 as 2026-10-04T09:15:23Z."`
	ValueFormat        string        `yaml:"value_format" default:"json" enum:"json|text" doc:"Input: json writes numbers, booleans, and the JSON and arrays of PostgreSQL as JSON values. text writes each value as a string with the database's text, so that a file keeps it exactly."`
	DeleteAfterRead    bool          `yaml:"delete_after_read" default:"false" doc:"Input without cursor_column: delete a message when it is durable in the output. Otherwise its row stays, and is hidden by locked_until."`
	SourceMetadata     bool          `yaml:"source_metadata" default:"false" doc:"Input with cursor_column or order_column: add the metadata mqb.src.sqlx_table, and the value of that column as mqb.src.sqlx_cursor."`
	CursorID           string        `yaml:"cursor_id" doc:"Input: accepted for compatibility, without effect. Each route has its own position."`

	stmt  *statement // nil with columns: auto
	table tableName  // "" parts with an insert_query

	// usesServerDateOrder: the server decides how to read 03/04/2026, as in the first release.
	usesServerDateOrder bool
	// hasFirstRounding is convert.Converter.HasFirstRounding.
	hasFirstRounding bool
}

// reservedKeys are keys of mq-bridge that are not supported yet.
var reservedKeys = []string{
	"shared=*",
	"checkpoint_store",
	"create_publication=false", "publication", "slot_name=mq_bridge_slot",
	"report_outcome",
}

// Type is the endpoint type "sqlx".
func Type() connectors.Type {
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name:      "sqlx",
			NewConfig: func() any { return &Config{} },
			Inputs: []route.Example{
				{Title: "PostgreSQL, MySQL and MariaDB", YAML: `sqlx: {url: "postgres://h/d", table: t, cursor_column: id}`},
				{Title: "SQLite", YAML: `sqlx: {url: "sqlite:///f.db", table: t, cursor_column: id}`},
				{Title: "a queue table", YAML: `sqlx: {url: "postgres://h/d", table: t, delete_after_read: true}`},
			},
			Outputs: []route.Example{
				{Title: "PostgreSQL", YAML: `sqlx: {url: "postgres://h/d", table: t, columns: auto}`},
				{Title: "MySQL and MariaDB", YAML: `sqlx: {url: "mysql://h/d", table: t, columns: auto}`},
				{Title: "SQLite", YAML: `sqlx: {url: "sqlite:///f.db", table: t, columns: auto}`},
			},
			Source: func(keys any) route.SourceCapabilities { return endpointOf(keys).sourceCapabilities() },
			Sink:   func(keys any) route.SinkCapabilities { return endpointOf(keys).capabilities() },
			CompleteURI: func(uri *route.URIConfig) {
				if _, hasColumns := uri.Get("columns"); hasColumns && uri.Strict {
					uri.SetDefault("on_mismatch", "fail")
				}
			},
			URIs: []route.URI{
				{Scheme: "sqlx", Driver: true}, {Scheme: "postgres", Driver: true}, {Scheme: "postgresql", Driver: true},
				{Scheme: "mysql", Driver: true}, {Scheme: "mariadb", Driver: true}, {Scheme: "sqlite", Driver: true},
			},
			Reserved: reservedKeys,
		},
		NewSource: newSource,
		NewSink:   newOutput,
		OwnState:  ownState,
		Diagnose:  diagnose,
	}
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

func (c *endpoint) capabilities() route.SinkCapabilities {
	locality := c.dialect().locality()
	if c.LookupQuery != "" {
		return route.SinkCapabilities{Answers: true, Durable: true, Locality: locality, Why: "a repeated lookup_query runs again", Raise: "an output without lookup_query"}
	}

	out := route.SinkCapabilities{
		Repeat: route.RepeatByTransaction, Durable: true, Locality: locality, System: c.systemName(), Inbox: true, Load: c.loads(),
		// A dead-letter table has a unique id. With columns, the configured key prevents duplicates.
		LettersOnce: c.InsertQuery == "" && (c.Columns == "" || c.Key != nil),
		Why:         c.dialect().phrases().commit,
	}
	out.Rows, out.Updates = c.sharedTable()
	out.Typed = c.Columns == "auto" || c.InsertQuery != ""

	return out
}

// systemName identifies the database and its user. It is "" if the URL is invalid.
func (c *endpoint) systemName() string {
	found, _ := c.dialect().locate(c.URL, nil)
	return found.database
}

// applyLogin puts username and password into the URL. It leaves an invalid URL to validateURL.
func (c *endpoint) applyLogin() {
	if c.Username == "" && c.Password == "" || c.dialect() == dialectSQLite {
		return
	}

	if address, err := url.Parse(c.URL); err == nil {
		password, _ := address.User.Password()
		address.User = url.UserPassword(cmp.Or(c.Username, address.User.Username()), cmp.Or(c.Password, password))
		c.URL = address.String()
	}
}

// Validate checks the configuration, and applies Username and Password.
func (c *Config) Validate(side route.Side) []error { return (*endpoint)(c).validate(side) }

func (c *endpoint) validate(side route.Side) []error {
	c.applyLogin()
	if side == route.Input {
		return append(c.validateInput(), c.checkConversion(side)...)
	}

	errs := append(c.validateURL(), c.checkConversion(side)...)
	errs = append(errs, c.checkPartitions(side)...)
	route.NewRefuser(&errs)(c.SourceMetadata, "source_metadata", "has no effect on an output", "set it on the input")
	if err := c.parseConfig(); err != nil {
		errs = append(errs, err)
	}

	return errs
}

// validateURL checks url and tls, without reading a file.
func (c *endpoint) validateURL() (errs []error) {
	var settings *tls.Config
	if c.TLS.Given() {
		settings = &tls.Config{} // #nosec G402 -- never used: the files are read on the node that runs the route
	}

	if _, err := c.dialect().locate(c.URL, settings); err != nil {
		errs = append(errs, &route.ConfigError{Field: "url", Msg: err.Error()})
	} else if c.dialect() == dialectSQLite && settings != nil {
		errs = append(errs, &route.ConfigError{Field: "tls", Msg: "a file has no connection to encrypt", Hint: "remove the block"})
	}

	return append(errs, c.TLS.Validate()...)
}

// parseConfig parses the target table and the query. Its errors are *route.ConfigError.
func (c *endpoint) parseConfig() error {
	if err := c.parseTarget(); err != nil {
		return err
	}

	if err := c.CheckApply("key", c.Key); err != nil {
		return err
	}

	switch {
	case c.loads() && c.LookupQuery != "":
		return &route.ConfigError{Field: "load_mode", Msg: "cannot be combined with lookup_query", Hint: "remove one of them"}
	case c.LoadMode == "replace" && c.stmt != nil && c.stmt.table == "":
		return &route.ConfigError{Field: "load_mode", Msg: "replace deletes the rows of the table after INSERT INTO, and insert_query has none", Hint: "use an INSERT, or set load_mode: atomic_append"}
	}

	for field, text := range map[string]string{"before_load": c.BeforeLoad, "after_load": c.AfterLoad} {
		if text != "" && !c.loads() {
			return &route.ConfigError{Field: field, Msg: "needs a load_mode", Hint: "set load_mode: atomic_append or replace"}
		}

		if _, err := splitStatements(text, c.dialect()); err != nil {
			return &route.ConfigError{Field: field, Msg: err.Error()}
		}
	}

	return nil
}

func (c *endpoint) parseTarget() error {
	if c.LookupQuery != "" {
		return c.parseLookup()
	}

	if c.InsertQuery == "" {
		if c.Table == "" {
			return &route.ConfigError{Field: "table", Msg: "is required without insert_query", Hint: "the table to write to, such as ?table=orders"}
		}

		name, err := parseTableName(c.Table)
		if err != nil {
			return &route.ConfigError{Field: "table", Msg: err.Error()}
		}

		c.table = name
	}

	if c.Columns == "auto" {
		return c.prepareAuto()
	}

	for _, k := range []struct {
		name  string
		given bool
	}{{"key", c.Key != nil}, {"extra_column", c.ExtraColumn != ""}, {"auto_create_table", c.AutoCreateTable && c.InsertQuery != ""}, {"on_mismatch", c.OnMismatch == "fail"}} {
		if k.given {
			return &route.ConfigError{Field: k.name, Msg: "needs columns: auto", Hint: "add columns: auto"}
		}
	}

	if c.InsertQuery == "" {
		c.stmt = wholePayload(c.table, c.dialect())
		return nil
	}

	stmt, err := parseStatement(c.InsertQuery, c.dialect())
	if err != nil {
		return &route.ConfigError{Field: "insert_query", Msg: err.Error()}
	}

	if c.BulkCopy && c.dialect() != dialectPostgres {
		return &route.ConfigError{Field: "bulk_copy", Msg: "needs PostgreSQL", Hint: "remove it; " + c.dialect().String() + " gets many rows in a statement anyway"}
	}

	if c.BulkCopy && stmt.copyTo == "" {
		return &route.ConfigError{
			Field: "bulk_copy", Msg: "needs an insert_query whose values are only tokens, and that ends after them",
			Hint: "INSERT INTO t (a, b) VALUES (${payload:a}, ${payload:b})",
		}
	}

	c.stmt = stmt
	return nil
}

func (c *endpoint) parseLookup() (err error) {
	if c.InsertQuery != "" || c.Columns != "" {
		return &route.ConfigError{Field: "lookup_query", Msg: "cannot be combined with insert_query or columns", Hint: "use two outputs"}
	}

	if c.stmt, err = parseQuery(c.LookupQuery, c.dialect()); err != nil {
		return &route.ConfigError{Field: "lookup_query", Msg: err.Error()}
	}

	return nil
}

func (c *endpoint) prepareAuto() error {
	seen := map[string]bool{}
	for _, k := range c.Key {
		if k == "" || seen[k] || k == c.ExtraColumn {
			return &route.ConfigError{Field: "key", Msg: fmt.Sprintf("%q is empty, listed twice, or the extra_column", k)}
		}

		seen[k] = true
	}

	switch {
	case c.InsertQuery != "":
		return &route.ConfigError{Field: "columns", Msg: "cannot be combined with insert_query", Hint: "keep one of them"}
	case c.DeletedColumn != "" && c.DeletedColumn == c.ExtraColumn:
		return &route.ConfigError{Field: "deleted_column", Msg: "is the extra_column", Hint: "use a column of its own"}
	case c.BulkCopy && c.Key != nil:
		return &route.ConfigError{Field: "bulk_copy", Msg: "cannot be combined with key, since COPY can't update rows", Hint: "remove bulk_copy; rows with a key use COPY into a temporary table anyway"}
	}

	return nil
}

// newEditReader returns what tells a writer how to apply messages, or nil if each is a new row.
func (c *endpoint) newEditReader(log *slog.Logger) *changes.Reader {
	if c.Key == nil {
		return nil
	}

	return changes.NewReader(c.ApplySettings, c.Key, log)
}

// createsQueue reports whether a missing table becomes a queue, whose rows are whole payloads.
func (c *endpoint) createsQueue() bool {
	return c.AutoCreateTable && c.Columns == "" && c.InsertQuery == ""
}

// loads reports whether all rows become visible together.
func (c *endpoint) loads() bool { return c.LoadMode == "atomic_append" || c.LoadMode == "replace" }

// useCopy reports whether COPY writes the same rows. Without insert_query it always does.
func (c *endpoint) useCopy() bool { return c.BulkCopy || c.InsertQuery == "" }

func newOutput(keys any, site connectors.Site) (connectors.Sink, error) {
	cfg := endpointOf(keys)
	if cfg.LookupQuery != "" {
		return newLookupSink(cfg, site)
	}

	return newSink(cfg, site)
}
