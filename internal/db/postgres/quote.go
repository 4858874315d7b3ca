package postgres

import (
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

func Quote(names ...string) string { return pgx.Identifier(names).Sanitize() }

func QuoteName(name db.Name) string { return Quote(name.Schema, name.Table) }

// QuoteList quotes names, with commas between them.
func QuoteList(names []string) string {
	return strings.Join(lists.Map(names, func(name string) string { return Quote(name) }), ", ")
}

// QuoteText needs standard_conforming_strings, which each connection has.
func QuoteText(text string) string { return "'" + strings.ReplaceAll(text, "'", "''") + "'" }

func QuoteColumns(table *db.Table, columns []int) string {
	return JoinColumns(columns, ", ", func(i int) string { return Quote(table.Columns[i].Name) })
}

func JoinColumns(columns []int, separator string, text func(column int) string) string {
	texts := make([]string, len(columns))
	for n, column := range columns {
		texts[n] = text(column)
	}

	return strings.Join(texts, separator)
}

func AllColumns(table *db.Table) []int {
	columns := make([]int, len(table.Columns))
	for i := range columns {
		columns[i] = i
	}

	return columns
}

// FromClause names a table of the source, without the tables that inherit from it.
func FromClause(table *db.Table) string {
	if StorageOf(table).IsPartitioned {
		return QuoteName(table.Name)
	}

	return "ONLY " + QuoteName(table.Name)
}

func SelectRows(table *db.Table, from string) string {
	return "SELECT " + QuoteColumns(table, AllColumns(table)) + " FROM " + from
}

// WhereKeyIn takes one array for each column of a key.
func WhereKeyIn(table *db.Table, key []int, arrays *ColumnArrays) string {
	values := JoinColumns(key, ", ", func(i int) string { return ValueName(i) + "::" + DetailsOf(table, i).Cast })
	return " WHERE (" + QuoteColumns(table, key) + ") IN (SELECT " + values + " FROM " + arrays.Unnest(key) + ")"
}
