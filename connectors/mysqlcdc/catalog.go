package mysqlcdc

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/mysqlcapture"
)

// listTables returns our tables and views, in the order of the copy.
func (s *server) listTables(ctx context.Context) (tables []mysqlcapture.Listed, err error) {
	for schema := range s.tables {
		listed, err := s.List(ctx, schema)
		if err != nil {
			return nil, err
		}

		tables = append(tables, slices.DeleteFunc(listed, func(t mysqlcapture.Listed) bool { return !s.isOurs(s.Fold(t.Name)) })...)
	}

	slices.SortFunc(tables, func(a, b mysqlcapture.Listed) int {
		return strings.Compare(mysqlcapture.QuoteTable(a.Name), mysqlcapture.QuoteTable(b.Name))
	})
	return tables, nil
}

// checkNames makes sure that each name in the setting tables is a table. It skips the names in known.
func (s *server) checkNames(listed []mysqlcapture.Listed, known tableFilter) error {
	for _, schema := range slices.Sorted(maps.Keys(s.tables)) {
		for _, table := range slices.Sorted(maps.Keys(s.tables[schema])) {
			name := binlog.Name{Schema: schema, Table: table}
			i := slices.IndexFunc(listed, func(t mysqlcapture.Listed) bool { return s.Fold(t.Name) == name })
			switch {
			case known[schema][table]:
			case i < 0:
				return connectors.Permanent(s.Describe("find table "+name.String(), errors.New("it does not exist, or the user may not read it")),
					"create it, correct tables, also in its letter case, or GRANT SELECT on it")
			case listed[i].Kind == mysqlcapture.KindView:
				return connectors.Permanent(s.Describe("find table "+name.String(), errors.New("it is a view, and the binary log has only tables")),
					"name its tables, or read it with the sqlx input")
			}
		}
	}

	return nil
}
