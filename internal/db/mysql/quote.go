package mysql

import "strings"

// QuoteName quotes an identifier.
func QuoteName(name string) string { return "`" + strings.ReplaceAll(name, "`", "``") + "`" }

// QuoteTable quotes the name of a table. An empty schema is that of the session.
func QuoteTable(schema, table string) string {
	if schema == "" {
		return QuoteName(table)
	}

	return QuoteName(schema) + "." + QuoteName(table)
}
