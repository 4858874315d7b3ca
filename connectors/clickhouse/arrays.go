package clickhouse

import (
	"net/url"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

// maxClauseBytes keeps the URL of an insert short enough for proxies.
const maxClauseBytes = 1500

// arrayClause returns the end of a statement that inserts arrays, or "" if the table needs objects.
// The names aren't in a header row, since an Enum that was added meanwhile would then get the invalid value 0.
func arrayClause(names []string, columns []clickhouse.Column) string {
	clause := "(" + strings.Join(lists.Map(names, clickhouse.QuoteName), ",") + ") FORMAT JSONCompactEachRow"

	// Naming an EPHEMERAL column may change whether the server reads it.
	hasEphemeral := slices.ContainsFunc(columns, func(c clickhouse.Column) bool { return c.Default == "EPHEMERAL" })
	if hasEphemeral || len(url.QueryEscape(clause)) > maxClauseBytes {
		return ""
	}

	return clause
}

// arrayRows has the rows of a write once more, as arrays. That is less to compress and to parse, and the
// server treats the values as it does in objects.
type arrayRows struct {
	text []byte
	// isUnusable means that the table needs objects, a record was refused, or a row lacks a column.
	isUnusable bool
}

// valueSpan says where a value is in an encoded object.
type valueSpan struct{ from, end int }

func (a *arrayRows) reset(table *target) {
	a.text, a.isUnusable = a.text[:0], table.arrayClause == ""
}

// add adds a row whose values are in objects.
func (a *arrayRows) add(table *target, objects []byte, values []valueSpan) {
	if a.isUnusable = a.isUnusable || len(values) < len(table.columns); a.isUnusable {
		return
	}

	text := append(a.text, '[')
	for _, value := range values {
		text = append(append(text, objects[value.from:value.end]...), ',')
	}

	a.text = endArray(text)
}

// endArray replaces the comma after the last element.
func endArray(text []byte) []byte { return append(text[:len(text)-1], ']', '\n') }
