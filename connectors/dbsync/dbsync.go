// Package dbsync is the "sync" endpoint: a route that keeps a whole database in sync. The work is done in
// internal/replica, where systems/systems.go lists the databases.
package dbsync

import (
	"cmp"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/tested"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/rules"
	"github.com/mqbridge/mqb/internal/replica/state"
	"github.com/mqbridge/mqb/internal/replica/systems"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Config is the endpoint as written in a spec.
type Config struct {
	URL string `yaml:"url" names:"url" required:"true" doc:"The database. An input is postgres://, mysql://, mariadb:// or mongodb://. An output may also be sqlite:// or clickhouse://."`

	Tables         []string `yaml:"tables" scalar:"true" doc:"Input: the tables, such as orders or sales.*. Without them, all tables."`
	ExcludeTables  []string `yaml:"exclude_tables" scalar:"true" doc:"Input: tables to leave out."`
	ExcludeColumns []string `yaml:"exclude_columns" scalar:"true" doc:"Input: columns to leave out, such as users.password or *.notes. The target remembers them."`
	CopyExcluded   []string `yaml:"copy_excluded" scalar:"true" doc:"Input: earlier patterns of exclude_columns whose columns are copied from now on."`

	Where   []string `yaml:"where" scalar:"true" doc:"Input: filters for rows, each in quotes, such as 'orders: tenant == 7'. The target remembers them, and 'orders: true' ends one."`
	Mask    []string `yaml:"mask" scalar:"true" doc:"Input: masks for columns, such as users.name=hash, users.email=email, users.born=const:1970-01-01 or users.phone=null. The target remembers them, and users.email=keep ends one."`
	MaskKey string   `yaml:"mask_key" secret:"true" doc:"Input: the key of all hashes, with at least 16 characters. With another key, the hashed tables are copied again."`

	SetReplicaIdentity bool        `yaml:"set_replica_identity" default:"false" doc:"Input: alter PostgreSQL tables without a key, so that their updates and deletes are synced."`
	MaxRate            route.Bytes `yaml:"max_rate" doc:"Input: how much a copy or an audit may read per second, such as 20MB. By default, a copy has no limit, and an audit reads 10MB."`

	Name          string            `yaml:"name" doc:"Output: what the target calls this sync. By default, the name of the source's database."`
	RenameSchemas map[string]string `yaml:"rename_schemas" doc:"Output: the target's name for a schema of the source."`
	Schema        string            `yaml:"schema" enum:"tables|full" doc:"Output: how much of the schema mqbctl sync finish gives the target. The default is tables, and the target remembers your choice."`
	Connections   int               `yaml:"connections" default:"4" min:"1" max:"16" doc:"Output: how many ranges of rows are copied at the same time."`
	Overwrite     bool              `yaml:"overwrite" default:"false" doc:"Output: replace the rows of tables that the target had before the sync."`
	OnInexact     string            `yaml:"on_inexact" default:"fail" enum:"fail|round" doc:"Output: what to do with a value that its column would change. fail stops the sync."`
	ZeroDates     string            `yaml:"zero_dates" enum:"fail|null" doc:"Output: what to do with a date of MySQL that PostgreSQL or ClickHouse can't hold, such as 0000-00-00. Write null in quotes. The default is fail, and the target remembers your choice."`
	NULChars      string            `yaml:"nul_chars" enum:"fail|strip|replace" doc:"Output: what to do with a NUL character from MySQL, which PostgreSQL can't hold. replace stores U+FFFD. The default is fail, and the target remembers your choice."`
	VerifyEvery   time.Duration     `yaml:"verify_every" min:"1s" doc:"Output: audit the sync. Each table is compared with the source this often, such as 24h."`

	TLS connectors.TLS `yaml:"tls" doc:"TLS settings. They replace those of url."`

	keys []string
	// hasBareNull means that zero_dates has the null of YAML, which is no value.
	hasBareNull bool
}

var (
	_ route.KeyNoter      = (*Config)(nil)
	_ route.OutputChecker = (*Config)(nil)
)

// Summary implements route.Summarizer.
func (*Config) Summary() string {
	return "Creates the tables of a database in another one, copies them, and follows their changes. It is both the input and the output of its route. See [Keep a database in sync](../../../guides/sync.md)."
}

// NoteKey remembers the keys that were written.
func (c *Config) NoteKey(key string) { c.keys = append(c.keys, key) }

// NoteEmptyKey implements route.EmptyKeyNoter.
func (c *Config) NoteEmptyKey(key string, isVariable bool) {
	c.hasBareNull = c.hasBareNull || key == "zero_dates" && !isVariable

	// Validate refuses an empty rule. Without any, the target would get all values.
	switch key {
	case "where":
		c.Where = []string{""}
	case "mask":
		c.Mask = []string{""}
	}
}

var keysBySide = map[route.Side][]string{
	route.Input:  {"tables", "exclude_tables", "exclude_columns", "copy_excluded", "where", "mask", "mask_key", "set_replica_identity", "max_rate"},
	route.Output: {"name", "rename_schemas", "schema", "connections", "overwrite", "on_inexact", "zero_dates", "nul_chars", "verify_every"},
}

// Validate reports every mistake in the endpoint.
func (c *Config) Validate(side route.Side) (errs []error) {
	refuse := route.NewRefuser(&errs)
	other := route.Input
	if side == route.Input {
		other = route.Output
	}

	for _, key := range c.keys {
		refuse(slices.Contains(keysBySide[other], key), key, "is a setting of the "+string(other), "move it there")
	}

	refuse(c.hasBareNull, "zero_dates", "has no value", `write "null" in quotes`)
	for _, pattern := range c.ExcludeColumns {
		refuse(!strings.Contains(pattern, "."), "exclude_columns", pattern+" names no table", "write table.column, or *.column for all tables")
	}

	if err := systems.CheckName(c.Name); err != nil {
		refuse(true, "name", err.Error(), "")
	}

	if err := c.checkURL(side); err != nil {
		refuse(true, "url", err.Error(), "")
	} else if side == route.Input {
		refuse(c.SetReplicaIdentity && !systems.HasReplicaIdentity(c.URL), "set_replica_identity", "is only for a PostgreSQL source", "remove it")
		errs = append(errs, c.validateRules()...)
	}

	return append(errs, c.TLS.Validate()...)
}

func (c *Config) rules() rules.Settings {
	return rules.Settings{Where: c.Where, Masks: c.Mask, Key: c.MaskKey}
}

func (c *Config) validateRules() (errs []error) {
	refuse := route.NewRefuser(&errs)
	if err := systems.CheckRules(c.URL, rules.Settings{Where: c.Where}); err != nil {
		refuse(true, "where", err.Error(), "")
	}

	if err := systems.CheckRules(c.URL, rules.Settings{Masks: c.Mask}); err != nil {
		refuse(true, "mask", err.Error(), "")
	}

	if err := systems.CheckCopied(c.CopyExcluded, c.ExcludeColumns); err != nil {
		refuse(true, "copy_excluded", err.Error(), "")
	}

	given, _ := c.rules().Parse()
	refuse(given.NeedsKey() && c.MaskKey == "", "mask_key", "is needed for a hash", "write mask_key: ${"+rules.KeyVariable+"}, and make a key with openssl rand -hex 16")

	return errs
}

// checkURL lets the system parse its URL.
func (c *Config) checkURL(side route.Side) error {
	options := db.Options{URL: c.URL, Sync: "validate", Log: slog.New(slog.DiscardHandler)}
	if side == route.Input {
		system, err := systems.FindSource(c.URL)
		if err != nil {
			return err
		}

		source, err := system.NewSource(options)
		if err != nil {
			return err
		}

		return source.Close()
	}

	system, err := systems.FindTarget(c.URL)
	if err != nil {
		return err
	}

	target, err := system.NewTarget(options)
	if err != nil {
		return err
	}

	return target.Close()
}

// CheckOutput refuses a pair of systems between which there is no sync.
func (c *Config) CheckOutput(output any) error {
	target := output.(*Config)
	return cmp.Or(systems.CheckPair(c.URL, target.URL), systems.CheckChoices(c.URL, target.URL, target.choices()))
}

func (c *Config) choices() db.Choices {
	return db.Choices{Schema: c.Schema, ZeroDates: c.ZeroDates, NULChars: c.NULChars}
}

// Type is the endpoint type.
func Type() connectors.Type {
	const source, target = `sync: {url: "postgres://app@old/shop"}`, `sync: {url: "postgres://app@new/shop"}`
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name:      "sync",
			NewConfig: func() any { return new(Config) },
			Inputs:    []route.Example{{YAML: source, OtherSide: target}},
			Outputs:   []route.Example{{YAML: target, OtherSide: source}},
			Source:    sourceCapabilities,
			Sink:      sinkCapabilities,
		},
		Manual: connectors.Manual{
			Guide:         "sync.md",
			TestedAgainst: tested.Postgres + ", " + tested.MySQL + ", MongoDB 8.3, SQLite 3.54, and " + tested.ClickHouse,
		},
		NewSource: newSource,
		NewSink:   newSink,
		OwnState:  ownState,
	}
}

// SystemTitle names the database for people.
func (c *Config) SystemTitle() string {
	system, _ := systems.FindTarget(c.URL) // each source can also be a target
	return string(system.Name)
}

func sourceCapabilities(config any) route.SourceCapabilities {
	system, _ := systems.FindSource(config.(*Config).URL)
	return route.SourceCapabilities{
		Direct: true, Resume: route.ResumeAtPosition, StableIdentity: true, Locality: route.Shared,
		LagInBytes: true, HoldsLog: system.Name == message.SystemPostgres,
	}
}

func sinkCapabilities(config any) route.SinkCapabilities {
	capabilities := route.SinkCapabilities{
		Direct: true, Repeat: route.RepeatByTransaction, UsesFencedGate: true, Durable: true, Locality: route.Shared,
		Why: "each commit ends where a transaction of the source ends",
	}

	switch system, _ := systems.FindTarget(config.(*Config).URL); system.Name {
	case message.SystemSQLite:
		capabilities.Locality = route.NodeLocal
	case message.SystemClickHouse, message.SystemMongoDB:
		capabilities.Repeat, capabilities.Why = route.RepeatByKey, "a repeated change replaces the row with its key"
	}

	return capabilities
}

// syncConfig describes the sync of a route.
func syncConfig(spec *route.Spec, log *slog.Logger) (config systems.Config, err error) {
	input, isInput := spec.Input.Config.(*Config)
	output, isOutput := spec.Output.Config.(*Config)
	if !isInput || !isOutput {
		return config, errAlone
	}

	if output.VerifyEvery > 0 && spec.ExitOnEmpty {
		return config, connectors.Permanent(errors.New("verify_every needs a sync that keeps running"), "remove it or exit_on_empty")
	}

	config = systems.Config{
		SourceURL: input.URL, TargetURL: output.URL, Values: colconv.Settings{OnInexact: output.OnInexact}, Access: spec.Access, Log: log,
		SetsIdentity: input.SetReplicaIdentity, VerifyEvery: output.VerifyEvery,
		Settings: replica.Settings{Name: output.Name, Connections: output.Connections, Overwrite: output.Overwrite, MaxRate: int64(input.MaxRate), Scope: state.Scope{
			Selection: db.Selection{Tables: input.Tables, ExcludedTables: input.ExcludeTables, ExcludedColumns: input.ExcludeColumns},
			Schemas:   output.RenameSchemas,
		}},
	}
	config.Choices, config.Rules, config.CopyExcluded = output.choices(), input.rules(), input.CopyExcluded

	if config.SourceTLS, err = input.TLS.ClientIfGiven(spec.Access); err == nil {
		config.TargetTLS, err = output.TLS.ClientIfGiven(spec.Access)
	}

	if err != nil {
		return config, connectors.Permanent(err, "")
	}

	return config, nil
}
