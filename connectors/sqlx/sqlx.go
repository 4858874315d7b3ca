// Package sqlx is the endpoint for SQL databases: PostgreSQL, MySQL, MariaDB and SQLite. As an
// output it commits rows, position and fence in one transaction (tier 1).
//
// Its internal packages are, from the ground up:
//
//	dialect, syntax, config         the databases, the SQL of a route, and its keys
//	catalog, encode, create, apply  from messages to rows and statements
//	output, letters                 the connections of outputs, and the table of a dlq
//	source, sink, lookup, outbox    the endpoints
//
// All tests that need a server are in this directory, so that they share their servers.
package sqlx

import (
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/tested"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/lookup"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/outbox"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/sink"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/source"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/sqlite"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/route"
)

// Config is the configuration of the endpoint. docs/reference/generated/connectors/sqlx.md lists its keys.
type Config = config.Config

// SharedOutboxType is the store of delivery_mode: shared_outbox.
func SharedOutboxType() connectors.Type { return outbox.Type() }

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
			Source:     func(keys any) route.SourceCapabilities { return config.Of(keys).SourceCapabilities() },
			Sink:       func(keys any) route.SinkCapabilities { return config.Of(keys).SinkCapabilities() },
			CreateKeys: map[string]string{"columns": "auto", "auto_create_table": "true", "column_types": "infer"},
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
		Manual:    connectors.Manual{Guide: "databases.md", TestedAgainst: tested.Postgres + ", " + tested.MySQL + ", and SQLite 3.54"},
		NewSource: source.New,
		NewSink:   newOutput,
		OwnState:  sink.OwnState,
		Diagnose:  diagnose,
	}
}

func newOutput(keys any, site connectors.Site) (connectors.Sink, error) {
	cfg := config.Of(keys)
	if cfg.LookupQuery != "" {
		return lookup.New(cfg, site)
	}

	return sink.New(cfg, site)
}

// diagnose implements connectors.Type.Diagnose.
func diagnose(err error) cause.Cause {
	return postgres.Diagnose(err).Or(mysql.Diagnose(err)).Or(sqlite.Diagnose(err))
}
