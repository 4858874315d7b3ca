package mysql

import "github.com/mqbridge/mqb/internal/db/sqltext"

// QuoteName quotes an identifier.
func QuoteName(name string) string { return sqltext.MySQL.QuoteName(name) }

// QuoteTable quotes the name of a table. An empty schema is that of the session.
func QuoteTable(schema, table string) string { return sqltext.MySQL.QuoteTable(schema, table) }
