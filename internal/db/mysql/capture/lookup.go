package capture

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
)

// lookupKeys is how many keys one query asks for.
const lookupKeys = 500

func (s *source) Lookup(ctx context.Context, table *db.Table, keys []db.Row, each func(db.Row) error) error {
	server, err := s.connect(ctx)
	if err != nil {
		return err
	}

	present, err := server.ReadTable(ctx, binlog.Name(table.Name))
	if err != nil {
		return err
	}

	operation := "look up rows of " + table.ID
	columns := make([]Column, len(table.Columns))
	for i, column := range table.Columns {
		at := present.Find(column.Name)
		if at < 0 {
			return report.WrapError(operation, fmt.Errorf("it no longer has the column %s", column.Name))
		}

		columns[i] = present.Columns[at]
	}

	session, err := server.DB.Conn(ctx)
	if err != nil {
		return report.WrapError(operation, err)
	}
	defer Discard(session)

	if err := PrepareReading(ctx, session); err != nil {
		return report.WrapError(operation, err)
	}

	for some := range slices.Chunk(keys, lookupKeys) {
		where, err := matchKeys(present, columns, table.Key, some)
		if err != nil {
			return report.WrapError(operation, err)
		}

		query := "SELECT " + Selected(columns) + " FROM " + QuoteTable(present.Name) + " WHERE " + where
		if err := readRows(ctx, session, present.Name, columns, query, each); err != nil {
			return err
		}
	}

	return nil
}

// matchKeys returns the condition for the keys of some rows.
func matchKeys(table *Table, columns []Column, key []int, rows []db.Row) (string, error) {
	if len(key) == 0 {
		return "", fmt.Errorf("%s has no key", table.Name)
	}

	alternatives, equal := make([]string, len(rows)), make([]string, len(key))
	for n, row := range rows {
		for i, at := range key {
			column := &columns[at]
			condition, ok := column.Equals(row[at])
			if !ok {
				return "", fmt.Errorf("%w: a key doesn't have the type of column %s", db.ErrValue, column.Name)
			}

			equal[i] = condition
		}

		alternatives[n] = "(" + strings.Join(equal, " AND ") + ")"
	}

	return strings.Join(alternatives, " OR "), nil
}
