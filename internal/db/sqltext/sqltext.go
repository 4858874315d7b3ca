// Package sqltext writes names, literals and parts of statements for MySQL and SQLite.
//
// Values are literals, since database/sql allocates for each parameter, and both systems limit the
// parameters of a statement.
package sqltext

import (
	"strings"

	"github.com/mqbridge/mqb/internal/lib/lists"
)

// Dialect is the SQL of a system.
type Dialect uint8

// The dialects. MySQL is also that of MariaDB.
const (
	MySQL Dialect = iota + 1
	SQLite
)

// QuoteName returns the name of a table, a column or the like as a statement needs it.
func (d Dialect) QuoteName(name string) string {
	if d == MySQL {
		return "`" + strings.ReplaceAll(name, "`", "``") + "`"
	}

	return `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
}

// QuoteNames quotes names and joins them with commas.
func (d Dialect) QuoteNames(names ...string) string {
	return strings.Join(lists.Map(names, d.QuoteName), ", ")
}

// QuoteTable quotes the name of a table. The schema may be "".
func (d Dialect) QuoteTable(schema, table string) string {
	if schema == "" {
		return d.QuoteName(table)
	}

	return d.QuoteName(schema) + "." + d.QuoteName(table)
}

// OnConflict returns the end of an INSERT for rows whose key exists: update these columns, or do nothing if there
// are none. MySQL does so for any unique index.
func (d Dialect) OnConflict(key, columns []string) string {
	assignments := strings.Join(lists.Map(columns, d.assignInserted), ", ")
	switch {
	case d == MySQL && len(columns) == 0:
		return " ON DUPLICATE KEY UPDATE " + d.QuoteName(key[0]) + " = " + d.QuoteName(key[0])
	case d == MySQL:
		return " ON DUPLICATE KEY UPDATE " + assignments
	case len(columns) == 0:
		return " ON CONFLICT (" + d.QuoteNames(key...) + ") DO NOTHING"
	}

	return " ON CONFLICT (" + d.QuoteNames(key...) + ") DO UPDATE SET " + assignments
}

func (d Dialect) assignInserted(column string) string {
	name := d.QuoteName(column)
	if d == MySQL {
		return name + " = VALUES(" + name + ")"
	}

	return name + " = EXCLUDED." + name
}
