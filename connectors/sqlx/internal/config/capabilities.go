package config

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/syntax"
	"github.com/mqbridge/mqb/route"
)

// SinkCapabilities returns what the endpoint guarantees as an output.
func (c *Endpoint) SinkCapabilities() route.SinkCapabilities {
	locality := c.Dialect().Locality()
	if c.LookupQuery != "" {
		return route.SinkCapabilities{
			Answers: true, OnlyAnswers: syntax.IsReading(c.queryWords()), Durable: true, Locality: locality,
			Why: "a repeated lookup_query runs again", Raise: "an output without lookup_query",
		}
	}

	out := route.SinkCapabilities{
		Repeat: route.RepeatByTransaction, UsesFencedGate: true, Durable: true, Locality: locality, System: c.SystemName(), Inbox: true, Load: c.Loads(),
		Replaces: c.LoadMode == "replace",
		// A dead-letter table has a unique id. With columns, the configured key prevents duplicates.
		LettersOnce: c.InsertQuery == "" && (c.Columns == "" || c.Key != nil),
		Why:         c.Dialect().Phrases().Commit,
	}
	out.Rows, out.Updates = c.sharedTable()
	out.AddsColumns = c.FitsTable()
	out.Typed = c.Columns == "auto" || c.InsertQuery != ""

	words := c.queryWords()
	out.OnlyAnswers = syntax.IsReading(words) && !syntax.CallsFunction(words)

	return out
}

func (c *Endpoint) queryWords() []syntax.Word {
	if c.stmt == nil {
		return nil
	}

	return syntax.SplitWords(c.stmt.SQL, c.Dialect())
}

// sharedTable returns route.SinkCapabilities.Rows and Updates. It leaves out the user and ignores case,
// because outputs that differ in these may still share a table.
func (c *Endpoint) sharedTable() (rows string, updates bool) {
	database, table, updates := c.SystemName(), c.Table, c.Key != nil
	if c.InsertQuery != "" {
		var changed []string
		changed, updates = c.ChangedTables()
		table = cmp.Or(changed...) // the first table stands for a list
	}

	if database == "" || table == "" {
		return "", false
	}

	table = strings.ToLower(strings.NewReplacer(`"`, "", "`", "", "[", "", "]", "").Replace(table))
	schema, name, hasSchema := strings.Cut(table, ".")
	if !hasSchema {
		schema, name = "", table
	}

	return database[strings.LastIndex(database, "@")+1:] + "/" + name + "/" + schema, updates
}

// TimeHint says how an input can start at a time.
const TimeHint = "read with a cursor_column that is a time, such as created_at"

// SourceCapabilities returns what the endpoint guarantees as an input.
func (c *Endpoint) SourceCapabilities() route.SourceCapabilities {
	if c.Query != "" {
		return queryCapabilities(c.Dialect().Locality())
	}

	out := route.SourceCapabilities{Resume: route.ResumeAtPosition, StableIdentity: true, Mutable: c.CursorColumn != "", CountsRows: c.CursorColumn != "", Locality: c.Dialect().Locality()}
	if c.OrderColumn != "" {
		return drainCapabilities(out.Locality, c.SplitName())
	}

	out.Split = c.SplitName()
	out.Changing = c.CursorColumn != ""
	out.Timed, out.TimeHint, out.Previewable = c.CursorColumn != "", TimeHint, c.CursorColumn != ""
	out.Why = "rows may be updated or deleted before they are read again"
	if c.CursorColumn == "" {
		out.Resume, out.Why = route.ResumeByRedelivery, "a row stays until it is written"
	}

	return out
}

// drainCapabilities are those of an input with order_column.
func drainCapabilities(locality route.Locality, split string) route.SourceCapabilities {
	return route.SourceCapabilities{
		Resume: route.ResumeAtPosition, StableIdentity: true, Mutable: true, CountsRows: true, Windowed: true, Locality: locality, Split: split,
		Why:       "a row that commits late may come before those that are read again",
		Condition: "no other route reads the table, its rows are not updated, and a value of its key is never used twice",
	}
}

// SplitName is route.SourceCapabilities.Split. The cluster stores the ranges under this name, so its
// wording must not change.
func (c *Endpoint) SplitName() string {
	if c.Partitions <= 1 {
		return ""
	}

	return fmt.Sprintf("%d ranges of %s by %s", c.Partitions, c.Table, cmp.Or(c.CursorColumn, c.OrderColumn))
}

// StateTables describes mqb's own tables in the database. guarded may be empty.
func (c *Endpoint) StateTables(site connectors.Site, guarded dialect.TableName, tables ...dialect.TableName) []connectors.StateServer {
	states := make([]connectors.OwnState, len(tables))
	for i, table := range tables {
		states[i].Name = c.Dialect().QuoteTable(table)
		if guarded.Table != "" {
			states[i].Guards = c.Dialect().QuoteTable(guarded)
		}
	}

	return c.Dialect().StateServers(c.URL, c.TLS, site.Spec.Access, states)
}
