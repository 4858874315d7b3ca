package config

import (
	"errors"
	"slices"
	"strings"
	"unicode"

	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/connectors/internal/tables"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/route"
)

// nameRules have the lengths at which a server would cut or refuse a name, and the names of its own tables.
var nameRules = map[dialect.Dialect]destination.Rule{
	dialect.Postgres: {MaxBytes: 63, Reserved: []string{"pg_"}},
	dialect.MySQL:    {MaxBytes: 64, Reserved: []string{"#"}, Check: checkMySQLName},
	dialect.SQLite:   {MaxBytes: 255, Reserved: []string{"sqlite_", "pragma_"}},
}

var systemSchemas = []string{"information_schema", "pg_catalog", "pg_temp", "mysql", "performance_schema", "sys"}

// checkMySQLName refuses names for which the server can't name a file. A special character takes up to 5 bytes there.
func checkMySQLName(name []byte) error {
	const maxSpecial = 40

	special := 0
	for _, letter := range string(name) {
		if letter > unicode.MaxASCII || letter != '_' && !unicode.IsLetter(letter) && !unicode.IsDigit(letter) {
			special++
		}

		if letter > 0xffff || special > maxSpecial {
			return errors.New("has characters that MySQL can't store in the name of a table")
		}
	}

	return nil
}

// parseTemplate parses a table that is a template. Only the schema of TableName is set.
func (c *Endpoint) parseTemplate() (err error) {
	schema, text := tables.CutSchema(c.Table)
	if schema != "" {
		if c.table, err = dialect.ParseTableName(schema + ".t"); err != nil {
			return &route.ConfigError{Field: "table", Msg: "has an invalid schema", Hint: "sales.${metadata:postgres.table}"}
		}

		c.table.Table = ""
	}

	switch {
	case c.InsertQuery != "" || c.LookupQuery != "":
		return &route.ConfigError{Field: "table", Msg: "takes no template with a query, which names its own table", Hint: "remove table, or use columns: auto"}
	case c.Columns == "":
		return &route.ConfigError{Field: "table", Msg: "takes a template only with columns: auto", Hint: "add columns: auto"}
	case c.Loads():
		return &route.ConfigError{Field: "load_mode", Msg: "needs a fixed table, not a template", Hint: "use one route for each table"}
	}

	if c.template, err = tables.Compile("table", text, nameRules[c.Dialect()]); err != nil {
		return err
	}

	if err := CheckTemplateSchema(c.table.Schema); err != nil {
		return err
	}

	return c.prepareAuto()
}

// CheckTemplateSchema refuses a schema in which a template could name the server's own tables.
func CheckTemplateSchema(schema string) error {
	if !slices.Contains(systemSchemas, strings.ToLower(schema)) {
		return nil
	}

	return &route.ConfigError{Field: "table", Msg: "takes no template in the system schema " + schema, Hint: "use another schema"}
}

// TableTemplate returns the template for the name of the table, without its schema. It is nil if the table is fixed.
func (c *Endpoint) TableTemplate() *destination.Template { return c.template }

// HasAutoKey reports whether each table has the key of its source.
func (c *Endpoint) HasAutoKey() bool { return c.template != nil && tables.IsAutoKey(c.Key) }

// ForTable returns the configuration of one of the tables that a template names.
func (c *Endpoint) ForTable(name dialect.TableName, key []string) *Endpoint {
	fixed := *c
	fixed.Table, fixed.table, fixed.template, fixed.Key = name.Table, name, nil, key
	return &fixed
}

// TakesLetters refuses settings that a dlq can't follow.
func (c *Config) TakesLetters(any) *route.ConfigError {
	if c.Version != "" {
		return &route.ConfigError{Field: "version", Msg: "would discard dead letters", Hint: "remove it from the dlq"}
	}

	return tables.RefuseInDLQ("table", c.Table)
}
