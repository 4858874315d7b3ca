package config

import (
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/syntax"
	"github.com/mqbridge/mqb/internal/rows/colconv"
)

// Endpoint is a Config with the methods that the connector needs. Those of Config itself are public.
type Endpoint Config

// Of returns the endpoint of a *Config, and nil for the keys of another connector.
func Of(keys any) *Endpoint {
	c, _ := keys.(*Config)
	return (*Endpoint)(c)
}

// Dialect returns the dialect of the database that url names.
func (c *Endpoint) Dialect() dialect.Dialect { return dialect.Of(c.URL) }

// Statement returns the parsed query. It is nil with columns: auto, and with a list.
func (c *Endpoint) Statement() *syntax.Statement { return c.stmt }

// HasList reports whether insert_query has several statements.
func (c *Endpoint) HasList() bool { return strings.Contains(c.InsertQuery, syntax.ListSeparator) }

// Statements returns those of a list, or the single one. It is nil with columns: auto.
func (c *Endpoint) Statements() []*syntax.Statement {
	if c.stmt != nil {
		return []*syntax.Statement{c.stmt}
	}

	return c.list
}

// ChangedTables returns the tables that the statements of insert_query name as their targets, as SQL.
func (c *Endpoint) ChangedTables() (names []string, updates bool) {
	for query := range strings.SplitSeq(c.InsertQuery, syntax.ListSeparator) {
		name, changesRows := syntax.ChangedTable(syntax.SplitWords(query, c.Dialect()))
		if updates = updates || changesRows; name != "" && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}

	return names, updates
}

// TableName returns the parsed table. It is empty with an insert_query.
func (c *Endpoint) TableName() dialect.TableName { return c.table }

// QuotedTable returns the table as SQL.
func (c *Endpoint) QuotedTable() string { return c.Dialect().QuoteTable(c.table) }

// NewConverter returns what fits the values of an output to its columns.
func (c *Endpoint) NewConverter() colconv.Converter {
	return colconv.Converter{Settings: c.Settings, Target: c.Dialect().System(), HasDateOrder: c.hasDateOrder(), HasFirstRounding: c.hasFirstRounding}
}

// SystemName identifies the database and its user. It is "" if the URL is invalid.
func (c *Endpoint) SystemName() string {
	found, _ := c.Dialect().Locate(c.URL, nil)
	return found.Database
}

// LetterConfig returns the configuration of the dlq if it is in the same database, else nil.
func (c *Endpoint) LetterConfig(site connectors.Site) *Endpoint {
	if site.DeadLetters == nil {
		return nil
	}

	if letters := Of(site.DeadLetters.Config); letters != nil && letters.SystemName() == c.SystemName() {
		return letters
	}

	return nil
}

// NewEditReader returns what tells a writer how to apply messages, or nil if each is a new row.
func (c *Endpoint) NewEditReader(claim connectors.Claim) *changes.Reader {
	if c.Key == nil {
		return nil
	}

	return changes.NewReader(c.ApplySettings, c.Key, claim.Log).Within(claim)
}

// CreatesQueue reports whether a missing table becomes a queue, whose rows are whole payloads.
func (c *Endpoint) CreatesQueue() bool {
	return c.AutoCreateTable && c.Columns == "" && c.InsertQuery == ""
}

// Loads reports whether all rows become visible together.
func (c *Endpoint) Loads() bool { return c.LoadMode == "atomic_append" || c.LoadMode == "replace" }

// UseCopy reports whether COPY writes the same rows. Without insert_query it always does.
func (c *Endpoint) UseCopy() bool { return c.BulkCopy || c.InsertQuery == "" }

// dateOrder matches a DateStyle that says whether the day or the month comes first.
var dateOrder = regexp.MustCompile(`(?i)datestyle=[^&]*\b(dmy|mdy|ymd|us|german|(non)?euro)`)

// hasDateOrder reports whether the server may decide which of day and month comes first.
func (c *Endpoint) hasDateOrder() bool {
	_, parameters, _ := strings.Cut(c.URL, "?")
	parameters, _ = url.QueryUnescape(parameters)

	return c.usesServerDateOrder || dateOrder.MatchString(parameters)
}

// IsText reports whether each value is written as a string.
func (c *Endpoint) IsText() bool { return c.ValueFormat == "text" }

// NextPause returns how long to wait after a poll without rows. last is 0 if the poll before had rows.
func (c *Endpoint) NextPause(last time.Duration) time.Duration {
	return max(c.PollingInterval, min(2*last, c.MaxPollingInterval))
}

// Subquery returns select_query for a FROM clause. The line break ends a comment.
func (c *Endpoint) Subquery() string {
	return "(" + strings.TrimRight(c.SelectQuery, "; \n") + "\n)"
}
