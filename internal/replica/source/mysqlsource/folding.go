package mysqlsource

import (
	"context"
	"fmt"
	"regexp"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/message"
)

// neutralCollation has no rules of a language for ASCII. Others take I for J or Y, for example.
var neutralCollation = regexp.MustCompile(` (latin1_swedish|(ascii|utf8|utf8mb[34])_(general|unicode|unicode_520|(0900|uca1400)_a[is]))_c[is]$`)

func (*source) FoldingOf(column *db.Column) db.Folding {
	switch {
	case column.Type != message.TypeText:
		return db.FoldsNothing
	case strings.HasSuffix(column.Details, "_bin"):
		return db.FoldsSpaces
	case neutralCollation.MatchString(column.Details):
		return db.FoldsCase
	}

	return db.FoldsAnything
}

// KeepEqual compares only constants, so it reads no table.
func (s *source) KeepEqual(ctx context.Context, table *db.Table, candidates, wanted []db.Row) (equal []db.Row, err error) {
	server, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}

	names := make([]string, len(table.Columns))
	for i := range names {
		names[i] = fmt.Sprint("c", i)
	}

	query := "SELECT DISTINCT a.n FROM (" + selectConstants(table, candidates) + ") a JOIN (" +
		selectConstants(table, wanted) + ") b USING (" + strings.Join(names, ", ") + ")"

	var at int
	err = sqlrows.Query(ctx, server.DB, query).Each([]any{&at}, func() { equal = append(equal, candidates[at]) })
	return equal, report.WrapError("compare keys of "+table.ID, err)
}

// selectConstants returns a query for numbered rows, whose texts have the collations of their columns.
func selectConstants(table *db.Table, rows []db.Row) string {
	selects := make([]string, len(rows))
	for n, row := range rows {
		selects[n] = fmt.Sprintf("SELECT %d AS n", n)
		for i := range row {
			text, _ := capture.Unquote(string(row[i]))
			value := fmt.Sprintf("x'%x'", text)
			if charset, collation, ok := strings.Cut(strings.TrimPrefix(table.Columns[i].Details, "CHARACTER SET "), " COLLATE "); ok {
				value = fmt.Sprintf("CONVERT(_utf8mb4 %s USING %s) COLLATE %s", value, dial.QuoteName(charset), dial.QuoteName(collation))
			}

			selects[n] += fmt.Sprintf(", %s AS c%d", value, i)
		}
	}

	return strings.Join(selects, " UNION ALL ")
}
