//go:build servers

package release

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"regexp"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/lib/lists"
)

// server is the part of a real server that one scenario uses. Its output is named orders.
type server interface {
	url() string
	dump(t *testing.T) []byte
	// restore loads a dump, and passes what may be a checkpoint record through relocate.
	restore(t *testing.T, dump []byte, relocate func([]byte) []byte)
	results(t *testing.T) fixture
}

// serverKinds opens servers by the names that scenarios use in place of a URL.
type serverKinds map[string]func(t *testing.T, scenario string) server

func databaseName(scenario string) string { return strings.ReplaceAll(scenario, "-", "_") }

func toJSON(t *testing.T, v any) []byte {
	data, err := json.Marshal(v)
	must(t, err)
	return data
}

// readableDump removes the escapes and the base64 from the strings of a dump in JSON.
func readableDump(dump []byte) []byte {
	if !json.Valid(dump) {
		return dump
	}

	return regexp.MustCompile(`"(\\.|[^"])*"`).ReplaceAllFunc(dump, func(quoted []byte) []byte {
		var text string
		var decoded []byte
		_, _ = json.Unmarshal(quoted, &text), json.Unmarshal(quoted, &decoded) // not all are base64
		return append(decoded, text...)
	})
}

const createOrders = "CREATE TABLE orders (id integer, message_id text, note text)"

// nullCell is what queryRows returns for NULL.
const nullCell = `\N`

type querier interface {
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

func queryRows(t *testing.T, db querier, query string) (table [][]string) {
	rows, err := db.QueryContext(t.Context(), query)
	must(t, err)
	defer rows.Close()

	columns, err := rows.Columns()
	must(t, err)
	for rows.Next() {
		row, cells := make([]*string, len(columns)), make([]any, len(columns))
		for i := range row {
			cells[i] = &row[i]
		}

		must(t, rows.Scan(cells...))
		table = append(table, lists.Map(row, func(cell *string) string { return *cmp.Or(cell, new(nullCell)) }))
	}

	must(t, rows.Err())
	return table
}

// tableText returns a line for each row of a table.
func tableText(t *testing.T, db querier, table string) string {
	return strings.Join(lists.Map(queryRows(t, db, "SELECT * FROM "+table+" ORDER BY 1"), func(row []string) string { return strings.Join(row, "|") }), "\n")
}

func sqliteText(t *testing.T, path, table string) string {
	db, err := sql.Open("sqlite", path)
	must(t, err)
	defer db.Close()

	return tableText(t, db, table)
}
