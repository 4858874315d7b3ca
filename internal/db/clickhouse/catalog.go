package clickhouse

import (
	"context"
	"errors"
	"net/url"
	"regexp"
	"strings"
)

// Describe returns the server's description of a quoted table, or of a query in parentheses. ParseDescription reads it.
func (c *Client) Describe(ctx context.Context, subject string) ([]byte, error) {
	description, err := c.Query(ctx, "DESCRIBE TABLE "+subject+" FORMAT JSONEachRow", url.Values{})
	if err == nil && description == nil {
		return nil, errors.New("the server's list of columns is empty (set timeout_overflow_mode = throw in the user's profile and in the url)")
	}

	return description, err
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

// IgnoresTokens reports whether the settings of the user turn the deduplication of inserts off. Newer servers
// have deduplicate_insert, which can overrule insert_deduplicate.
func (c *Client) IgnoresTokens(ctx context.Context) (bool, error) {
	answer, err := c.Query(ctx, "SELECT value FROM system.settings WHERE name = 'insert_deduplicate' "+
		"OR name = 'deduplicate_insert' AND value IN ('enable', 'disable') ORDER BY name LIMIT 1 FORMAT TabSeparated", url.Values{})
	value := strings.TrimSpace(string(answer))
	return value == "disable" || value == "0", err
}
