// Package postgrescdc is the "postgres_cdc" endpoint: the changes of PostgreSQL tables, read
// from a logical replication slot.
//
// The checkpoint record has the position, which may be inside a transaction. The slot only
// keeps the server's log from there on, so it follows the record and is never ahead of it.
package postgrescdc

import (
	"crypto/tls"
	"regexp"
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/internal/tested"
	dial "github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/route"
)

// Config is the endpoint as written in a spec.
type Config struct {
	URL         string `yaml:"url" names:"url" required:"true" doc:"postgres://user:password@host:5432/database. Connect to the server itself, not to a pooler. It needs PostgreSQL 13 or later. The user needs the attribute REPLICATION, and SELECT to copy rows."`
	Publication string `yaml:"publication" required:"true" doc:"The publication that says which tables and which changes to read."`

	CreatePublication bool     `yaml:"create_publication" default:"false" doc:"Create the publication if it is missing, and add publication_tables that it lacks. The user must own the tables and have CREATE on the database."`
	PublicationTables []string `yaml:"publication_tables" scalar:"true" doc:"With create_publication: the tables, such as orders or sales.orders. Without them, it has all tables, which only a superuser can create. The server then refuses updates in any later table without a primary key."`

	SlotName   string `yaml:"slot_name" default:"mq_bridge_slot" doc:"The replication slot. Each route needs its own. Drop it when you delete the route, because the server keeps its log for it."`
	CreateSlot bool   `yaml:"create_slot" default:"true" doc:"Create the slot at the first start if it is missing."`

	Consume        string        `yaml:"consume" default:"capture_new" enum:"capture_new|capture_all|snapshot" doc:"capture_new: all changes since the slot was created. capture_all: first the existing rows, then all changes. snapshot: only the existing rows."`
	OnRewrite      string        `yaml:"on_rewrite" enum:"stop|warn" doc:"What happens if rows change without changes in the log. The table above has the default. warn makes capture_all behave like capture_new, and continues if a table keeps rows where the route can't follow them. stop also stops at a dropped partition and at rows that join, and capture_all at a possible rewrite."`
	Partitions     int           `yaml:"partitions" default:"1" min:"1" max:"64" doc:"With consume: snapshot: split big tables into this many key ranges, which spread over the nodes. Ranges have no common order and no common snapshot. To change the number, the route must read all rows again."`
	MaxRate        route.Bytes   `yaml:"max_rate" min:"1" doc:"With consume: capture_all or snapshot: the most bytes that the copy reads in a second, such as 20MB. Each of the partitions gets an equal share. Changes are not limited."`
	StatusInterval time.Duration `yaml:"status_interval_ms" default:"10000" min:"10ms" doc:"How often to report to the server. It must be shorter than wal_sender_timeout of the server."`
	SplitKeyChange bool          `yaml:"split_key_change" default:"false" doc:"Send an update that changes the primary key as two messages: a delete of the old key, then an update with postgres.split_from in place of postgres.old_key. A topic with several partitions needs this."`
	SourceMetadata bool          `yaml:"source_metadata" default:"false" doc:"Add the metadata mqb.src.postgres_slot, mqb.src.postgres_lsn and mqb.src.postgres_ordinal."`
	CursorID       string        `yaml:"cursor_id" doc:"Accepted for compatibility, without effect: each route has its own position."`

	TLS connectors.TLS `yaml:"tls" doc:"TLS settings. They replace sslmode and similar parameters of url."`

	missingHint string // replaces the hint for a missing publication
}

// Summary implements route.Summarizer.
func (*Config) Summary() string {
	return "Each change is the row as a JSON object. The metadata postgres.operation is insert, update, delete or truncate; postgres.schema, postgres.table, postgres.lsn, postgres.key, postgres.old_key and postgres.key_columns give the details. postgres.unchanged names the large values that an update lacks. mqb.version rises with each change of a row. See [Capture changes](../../../guides/cdc.md).\n\n" +
		"A delete has `null` in the columns outside its replica identity. A truncate has the payload `{}` and no key. An array that JSON can't express, such as " +
		"`[0:1]={1,2}`, is a string. Line breaks in `json` become spaces, unless all outputs are databases.\n\n" +
		"The server sends nothing for these events, so mqb looks for them at each start and every `status_interval_ms`:\n\n" +
		"| Event | `capture_all` | `capture_new` |\n" +
		"|---|---|---|\n" +
		"| a table or partition joins with rows, `ALTER TABLE` rewrites them, or an enum's label is renamed | gap | warning |\n" +
		"| columns change, or rows may have been rewritten | warning | warning |\n" +
		"| a table that the publication names is replaced, or leaves and comes back | gap | gap |\n" +
		"| another table is replaced | gap | warning |\n" +
		"| a table or partition is dropped, or leaves | warning | warning |\n" +
		"| the publication is dropped | gap | gap |\n\n" +
		"A route opens [several connections](../../../guides/source-database.md#connections). A copy needs `USAGE` on the schemas, and the server keeps its " +
		"log until it ends."
}

// slotName is what the server accepts.
var slotName = regexp.MustCompile(`^[a-z0-9_]{1,63}$`)

// Validate reports every mistake in the endpoint.
func (c *Config) Validate(route.Side) (errs []error) {
	var options dial.Options
	if c.TLS.Given() {
		options.TLS = &tls.Config{} // #nosec G402 -- only parses; the files are read on the node that runs the route
	}

	if _, err := dial.Parse(c.serverURL(), options); err != nil {
		errs = append(errs, &route.ConfigError{Field: "url", Msg: err.Error()})
	}

	refuse := route.NewTextRefuser(&errs)
	refuse(!slotName.MatchString(c.SlotName), "slot_name: must have 1 to 63 lower-case letters, digits and underscores")
	refuse(len(c.PublicationTables) > 0 && !c.CreatePublication, "publication_tables: needs create_publication: true")
	refuse(c.OnRewrite != "" && c.Consume == "snapshot", "on_rewrite: needs consume: capture_new or capture_all")
	refuse(c.SplitKeyChange && c.Consume == "snapshot", "split_key_change: needs consume: capture_new or capture_all")
	refuse(c.MaxRate > 0 && c.Consume == "capture_new", "max_rate: limits only a copy, so it needs consume: capture_all or snapshot")
	errs = append(errs, changes.CheckPartitions(c.Partitions, c.Consume)...)
	return append(errs, c.TLS.Validate()...)
}

// serverURL returns url for the driver. On a command line it has a scheme of its own.
func (c *Config) serverURL() string {
	for _, scheme := range []string{"postgres-cdc://", "pgcdc://"} {
		if rest, ok := strings.CutPrefix(c.URL, scheme); ok {
			return "postgres://" + rest
		}
	}

	return c.URL
}

// Type is the endpoint type.
func Type() connectors.Type {
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name:      "postgres_cdc",
			Title:     "PostgreSQL",
			NewConfig: func() any { return new(Config) },
			Inputs: []route.Example{
				{YAML: `postgres_cdc: {url: "postgres://h/d", publication: p}`},
				{Title: "`capture_all` or `snapshot`", YAML: `postgres_cdc: {url: "postgres://h/d", publication: p, consume: capture_all}`},
			},
			Source:      capabilities,
			StoreIsPath: true,
			URIs:        []route.URI{{Scheme: "postgres-cdc", Driver: true}, {Scheme: "pgcdc", Driver: true}},
			Reserved:    []string{"checkpoint_store", "id_hash=fnv1a|sha256", "temporary_slot=false"},
		},
		Manual:    connectors.Manual{Guide: "cdc.md", TestedAgainst: tested.Postgres},
		NewSource: newSource,
		Diagnose:  dial.Diagnose,
		OwnState: func(config any, site connectors.Site) []connectors.StateServer {
			c := config.(*Config)
			return []connectors.StateServer{dial.Login{URL: c.serverURL(), TLS: c.TLS, Access: site.Spec.Access}.Slot(c.SlotName)}
		},
	}
}

func capabilities(config any) route.SourceCapabilities {
	capabilities := changes.Capabilities(config.(*Config).Consume)
	capabilities.LagInBytes, capabilities.HoldsLog = true, config.(*Config).Consume != "snapshot"
	capabilities.Previewable = config.(*Config).Consume == "snapshot" && !config.(*Config).CreatePublication
	capabilities.TimeHint = "a slot has no times: read the table with sqlx and a cursor_column that is a time"
	capabilities.PartialRows = true
	capabilities.MovesKeys = !capabilities.EndsItself && !config.(*Config).SplitKeyChange
	capabilities.Split = config.(*Config).splitName()
	return capabilities
}
