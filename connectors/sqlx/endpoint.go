package sqlx

import "github.com/mqbridge/mqb/internal/convert"

// endpoint is a Config with the methods that the connector needs. Those of Config itself are public.
type endpoint Config

// endpointOf returns the endpoint of a *Config, and nil for the keys of another connector.
func endpointOf(keys any) *endpoint {
	c, _ := keys.(*Config)
	return (*endpoint)(c)
}

// dialect returns the dialect of the database that url names.
func (c *endpoint) dialect() dialect { return dialectOf(c.URL) }

// statement returns the parsed query. It is nil with columns: auto.
func (c *endpoint) statement() *statement { return c.stmt }

// tableName returns the parsed table. It is empty with an insert_query.
func (c *endpoint) tableName() tableName { return c.table }

// quotedTable returns the table as SQL.
func (c *endpoint) quotedTable() string { return c.dialect().quoteTable(c.table) }

// newConverter returns what fits the values of an output to its columns.
func (c *endpoint) newConverter() convert.Converter {
	return convert.Converter{Settings: c.Settings, Target: c.dialect().system(), HasDateOrder: c.hasDateOrder(), HasFirstRounding: c.hasFirstRounding}
}
