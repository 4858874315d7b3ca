package sqlx

import (
	"strings"

	"github.com/mqbridge/mqb/internal/lists"
)

// dialect is the SQL of a database.
type dialect uint8

const (
	dialectUnknown  dialect = iota
	dialectPostgres         // postgres://, postgresql://
	dialectMySQL            // mysql://, mariadb://
	dialectSQLite           // sqlite://
)

func (d dialect) String() string { return [...]string{"", "PostgreSQL", "MySQL", "SQLite"}[d] }

// dialect returns the dialect of the database that url names.
func (c *Config) dialect() dialect {
	switch scheme, _, _ := strings.Cut(c.URL, ":"); scheme {
	case "postgres", "postgresql":
		return dialectPostgres
	case "mysql", "mariadb":
		return dialectMySQL
	case "sqlite":
		return dialectSQLite
	}

	return dialectUnknown
}

// quoteNames quotes names and joins them with commas.
func (d dialect) quoteNames(names ...string) string {
	quote := `"`
	if d == dialectMySQL {
		quote = "`"
	}

	quoted := lists.Map(names, func(name string) string { return quote + strings.ReplaceAll(name, quote, quote+quote) + quote })
	return strings.Join(quoted, ", ")
}

func (d dialect) quoteTable(name tableName) string {
	if name.schema == "" {
		return d.quoteNames(name.table)
	}

	return d.quoteNames(name.schema) + "." + d.quoteNames(name.table)
}

// onConflict returns the end of an INSERT for rows whose key exists: update these columns, or
// do nothing if there are none.
func (d dialect) onConflict(key, columns []string) string {
	set := make([]string, len(columns))
	for i, column := range columns {
		name := d.quoteNames(column)
		if d == dialectMySQL {
			set[i] = name + " = VALUES(" + name + ")"
		} else {
			set[i] = name + " = EXCLUDED." + name
		}
	}

	switch {
	case d == dialectMySQL && len(set) == 0:
		return " ON DUPLICATE KEY UPDATE " + d.quoteNames(key[0]) + " = " + d.quoteNames(key[0])
	case d == dialectMySQL:
		return " ON DUPLICATE KEY UPDATE " + strings.Join(set, ", ")
	case len(set) == 0:
		return " ON CONFLICT (" + d.quoteNames(key...) + ") DO NOTHING"
	}

	return " ON CONFLICT (" + d.quoteNames(key...) + ") DO UPDATE SET " + strings.Join(set, ", ")
}

// columnTypes are the types of created columns, by inferredKind.
func (d dialect) columnTypes() [kindText + 1]string {
	switch d {
	case dialectMySQL:
		return [...]string{"longtext", "boolean", "bigint", "decimal(65)", "double", "json", "longtext"}
	case dialectSQLite: // a large number keeps its digits only as text
		return [...]string{"text", "boolean", "integer", "text", "real", "text", "text"}
	}

	return [...]string{"text", "boolean", "bigint", "numeric", "double precision", "jsonb", "text"}
}

// letterTable is the statement that creates a table for dead letters.
func (d dialect) letterTable(name tableName) string {
	columns := "id text PRIMARY KEY, route text, partition text, ordinal bigint, place text, error text, payload bytea, metadata jsonb, at timestamptz DEFAULT now()"
	switch d {
	case dialectMySQL:
		columns = "id varchar(255) PRIMARY KEY, route text, `partition` text, ordinal bigint, place text, error text, payload longblob, metadata json, at timestamp DEFAULT current_timestamp"
	case dialectSQLite:
		columns = "id text PRIMARY KEY, route text, partition text, ordinal integer, place text, error text, payload blob, metadata text, at text DEFAULT current_timestamp"
	}

	return "CREATE TABLE " + d.quoteTable(name) + " (" + columns + ")"
}
