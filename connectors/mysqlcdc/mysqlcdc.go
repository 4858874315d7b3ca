// Package mysqlcdc is the "mysql_cdc" endpoint: the changes of MySQL and MariaDB tables, read
// from the server's binary log.
//
// The checkpoint record has the position. It names transactions by their GTIDs, which all servers
// of a replication group share.
package mysqlcdc

import (
	"crypto/tls"
	"errors"
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/internal/tested"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/route"
)

// Config is the endpoint as written in a spec.
type Config struct {
	URL    string   `yaml:"url" names:"url" required:"true" doc:"mysql://user:password@host:3306/database or mariadb://…. Connect to the server itself, not to a proxy. The user needs REPLICATION SLAVE, and SELECT on the tables."`
	Tables []string `yaml:"tables" scalar:"true" doc:"The tables, such as orders or sales.orders. Without them, all tables of the database in url."`

	ServerID       int64         `yaml:"server_id" min:"0" max:"4294967295" doc:"How the reader identifies itself. It must differ from the server_id of all servers and replicas. By default, it is derived from the route."`
	Consume        string        `yaml:"consume" default:"capture_new" enum:"capture_new|capture_all|snapshot" doc:"capture_new: all changes since the first start. capture_all: first the existing rows, then all changes. snapshot: only the existing rows."`
	Partitions     int           `yaml:"partitions" default:"1" min:"1" max:"64" doc:"With consume: snapshot: split big tables into this many key ranges, which spread over the nodes. Ranges have no common order and no common snapshot. To change the number, the route must read all rows again."`
	MaxRate        route.Bytes   `yaml:"max_rate" min:"1" doc:"With consume: capture_all or snapshot: the most bytes that the copy reads in a second, such as 20MB. Each of the partitions gets an equal share. Changes are not limited."`
	OnRewrite      string        `yaml:"on_rewrite" default:"stop" enum:"stop|warn" doc:"What happens if rows come or go without changes in the log: another table is renamed to one of the tables, a partition is dropped, truncated or exchanged, or the database is dropped. warn suits gh-ost and pt-online-schema-change, which keep the rows. ALTER IGNORE and replaced tablespaces count too. With capture_all, so does ALTER TABLE if it may round or cut values."`
	StatusInterval time.Duration `yaml:"status_interval_ms" default:"10000" min:"10ms" doc:"How often an idle server sends a heartbeat. The position then advances past changes to other tables."`
	SplitKeyChange bool          `yaml:"split_key_change" default:"false" doc:"Send an update that changes the primary key as two messages: a delete of the old key, then an update with mysql.split_from in place of mysql.old_key. A topic with several partitions needs this."`
	SourceMetadata bool          `yaml:"source_metadata" default:"false" doc:"Add the metadata mqb.src.mysql_gtid and mqb.src.mysql_ordinal."`

	TLS connectors.TLS `yaml:"tls" doc:"TLS settings. They replace ssl-mode and ssl-ca of url."`
}

// Summary implements route.Summarizer.
func (*Config) Summary() string {
	return "Each change is the row as a JSON object. The metadata mysql.operation is insert, update, delete or truncate; mysql.schema, mysql.table, mysql.gtid, mysql.key, mysql.old_key and mysql.key_columns give the details. mqb.version rises with each change of a row. See [Capture changes](../../../guides/cdc.md).\n\n" +
		"A truncate has the payload `{}` and no key. Invisible and generated columns are included.\n\n" +
		"| Type | In the payload |\n" +
		"|---|---|\n" +
		"| integers, `year`, `float`, `double`, `bit` | a number |\n" +
		"| `decimal` | a string |\n" +
		"| dates and times | the server's text, also `0000-00-00`; `timestamp` in UTC |\n" +
		"| text, `enum`, `set` | a string in UTF-8 |\n" +
		"| binary types, geometry, `vector` | the stored bytes in base64 |\n" +
		"| `json` of MySQL | the value itself |\n" +
		"| `json`, `uuid`, `inet4`, `inet6` of MariaDB | a string |\n\n" +
		"`DROP TABLE` sends no messages, only a warning. `capture_all` briefly locks each table, so it needs `LOCK TABLES`. The server must keep its logs until " +
		"the copy ends. Tables with system versioning or with a geometry in their key can't be copied."
}

// Validate reports every mistake in the endpoint.
func (c *Config) Validate(route.Side) (errs []error) {
	var options dial.Options
	if c.TLS.Given() {
		options.TLS = &tls.Config{} // #nosec G402 -- only parses; the files are read on the node that runs the route
	}

	if _, err := dial.Parse(c.serverURL(), options); err != nil {
		errs = append(errs, &route.ConfigError{Field: "url", Msg: err.Error()})
	}

	for _, table := range c.Tables {
		if schema, name, found := strings.Cut(table, "."); schema == "" || found && name == "" {
			errs = append(errs, errors.New("tables: write each one as table or schema.table"))
		}
	}

	if c.SplitKeyChange && c.Consume == "snapshot" {
		errs = append(errs, errors.New("split_key_change: needs consume: capture_new or capture_all"))
	}

	if c.MaxRate > 0 && c.Consume == "capture_new" {
		errs = append(errs, errors.New("max_rate: limits only a copy, so it needs consume: capture_all or snapshot"))
	}

	errs = append(errs, changes.CheckPartitions(c.Partitions, c.Consume)...)
	return append(errs, c.TLS.Validate()...)
}

// serverURL returns url for the driver. On a command line it has a scheme of its own.
func (c *Config) serverURL() string {
	if rest, ok := strings.CutPrefix(c.URL, "mysql-cdc://"); ok {
		return "mysql://" + rest
	}

	return c.URL
}

// Type is the endpoint type.
func Type() connectors.Type {
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name:      "mysql_cdc",
			Title:     "MySQL",
			NewConfig: func() any { return new(Config) },
			Inputs: []route.Example{
				{YAML: `mysql_cdc: {url: "mysql://h/d", tables: orders}`},
				{Title: "`capture_all` or `snapshot`", YAML: `mysql_cdc: {url: "mysql://h/d", tables: orders, consume: capture_all}`},
			},
			Source: capabilities,
			URIs:   []route.URI{{Scheme: "mysql-cdc", Driver: true}},
		},
		Manual:    connectors.Manual{Guide: "cdc.md", TestedAgainst: tested.MySQL},
		NewSource: newSource,
		Diagnose:  dial.Diagnose,
	}
}

func capabilities(config any) route.SourceCapabilities {
	capabilities := changes.Capabilities(config.(*Config).Consume)
	capabilities.TimeHint = "read the table with sqlx and a cursor_column that is a time"
	capabilities.MovesKeys = !capabilities.EndsItself && !config.(*Config).SplitKeyChange
	capabilities.Split = config.(*Config).splitName()
	return capabilities
}
