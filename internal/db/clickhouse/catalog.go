package clickhouse

import (
	"context"
	"net/url"
	"regexp"
	"strings"
)

// Describe returns the server's description of a quoted table, or of a query in parentheses. ParseDescription reads it.
func (c *Client) Describe(ctx context.Context, subject string) ([]byte, error) {
	return c.Query(ctx, "DESCRIBE TABLE "+subject+" FORMAT JSONEachRow", url.Values{})
}

// ShowCreate returns the definition of a quoted table, on one line. It needs the same right as Describe, and none on system tables.
func (c *Client) ShowCreate(ctx context.Context, table string) (string, error) {
	definition, err := c.Query(ctx, "SHOW CREATE TABLE "+table+" FORMAT TabSeparatedRaw", url.Values{})
	return lineBreak.ReplaceAllString(strings.TrimSpace(string(definition)), " "), err
}

// lineBreak never matches in a name or a text, where the server escapes it.
var lineBreak = regexp.MustCompile(`\n *`)

// ReadEngine returns the engine of a quoted table.
func (c *Client) ReadEngine(ctx context.Context, table string) (Engine, error) {
	definition, err := c.ShowCreate(ctx, table)
	return ParseEngine(definition), err
}
