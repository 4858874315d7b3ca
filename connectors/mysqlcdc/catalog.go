package mysqlcdc

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
)

// listTables returns our tables and views, in the order of the copy.
func (s *server) listTables(ctx context.Context) (tables []capture.Listed, err error) {
	for schema := range s.tables {
		listed, err := s.conn.List(ctx, binlog.Name{Schema: schema})
		if err != nil {
			return nil, err
		}

		tables = append(tables, slices.DeleteFunc(listed, func(t capture.Listed) bool { return !s.isOurs(s.conn.Fold(t.Name)) })...)
	}

	slices.SortFunc(tables, func(a, b capture.Listed) int {
		return strings.Compare(capture.QuoteTable(a.Name), capture.QuoteTable(b.Name))
	})
	return tables, nil
}

// checkNames makes sure that each name in the setting tables is a table. It skips the names in known.
func (s *server) checkNames(listed []capture.Listed, known tableFilter) error {
	for _, schema := range slices.Sorted(maps.Keys(s.tables)) {
		for _, table := range slices.Sorted(maps.Keys(s.tables[schema])) {
			name := binlog.Name{Schema: schema, Table: table}
			i := slices.IndexFunc(listed, func(t capture.Listed) bool { return s.conn.Fold(t.Name) == name })
			switch {
			case known[schema][table]:
			case i < 0:
				return connectors.Permanent(s.Describe("find table "+name.String(), errors.New("it does not exist, or the user may not read it")),
					"create it, correct tables, also in its letter case, or GRANT SELECT on it")
			case listed[i].Kind == dial.KindView:
				return connectors.Permanent(s.Describe("find table "+name.String(), errors.New("it is a view, and the binary log has only tables")),
					"name its tables, or read it with the sqlx input")
			}
		}
	}

	return nil
}
