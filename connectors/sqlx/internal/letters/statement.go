package letters

import (
	"errors"
	"fmt"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/output"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/syntax"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
)

// letterColumns are the columns for parts of a letter, with the token of each.
var letterColumns = []struct{ name, token string }{
	{"id", "${message:id}"},
	{"route", "${metadata:mqb.dlq.route}"},
	{"partition", "${metadata:mqb.dlq.partition}"},
	{"ordinal", "${metadata:mqb.dlq.ordinal}"},
	{"place", "${metadata:mqb.dlq.place}"},
	{"error", "${metadata:mqb.dlq.error}"},
	{"payload", "${message:id}"},
	{"metadata", "${message:id}"},
}

// TableError refuses the table of a dlq, and shows one that would do.
func TableError(out *output.Output, err error) error {
	return connectors.Permanent(fmt.Errorf("route %s: %s: look at table %s: %w", out.Spec.Name, out.Dialect, out.Config.QuotedTable(), err),
		"create a table for dead letters: CREATE TABLE "+out.Config.QuotedTable()+out.Dialect.Phrases().LetterTable)
}

// Statement returns the statement that gives each column with a known name its part of a letter.
func Statement(out *output.Output, t *tableinfo.Table, hasUniqueID bool) (*syntax.Statement, error) {
	switch {
	case !hasUniqueID:
		return nil, TableError(out, errors.New("the column id with a unique index is missing; without it, dead letters may be stored twice"))
	case !t.HasColumn("payload"):
		return nil, TableError(out, errors.New("the column payload is missing"))
	}

	d := out.Dialect
	var columns, tokens []string
	for _, c := range letterColumns {
		if t.HasColumn(c.name) {
			columns, tokens = append(columns, c.name), append(tokens, c.token)
		}
	}

	stmt, err := syntax.ParseStatement("INSERT INTO "+t.Name+" ("+d.QuoteNames(columns...)+") VALUES ("+strings.Join(tokens, ", ")+")"+d.OnConflict([]string{"id"}, nil), d)
	if err != nil {
		return nil, TableError(out, err)
	}

	stmt.Letters = true
	for i, c := range columns {
		switch c {
		case "payload":
			stmt.Tokens[i].Namespace = syntax.WholeNamespace
		case "metadata":
			stmt.Tokens[i].Namespace = syntax.LetterNamespace
		}
	}

	return stmt, nil
}
