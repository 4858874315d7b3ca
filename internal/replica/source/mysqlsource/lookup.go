package mysqlsource

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
	"github.com/mqbridge/mqb/internal/db/relay"
)

// lookupKeys is how many keys one query asks for.
const lookupKeys = 500

func (s *source) Lookup(ctx context.Context, table *db.Table, keys []db.Row, each func(db.Row) error) error {
	server, err := s.connect(ctx)
	if err != nil {
		return err
	}

	session := server.NewSession(s.log)
	defer session.Close()

	return relay.Each(ctx, each, func(ctx context.Context, queue *relay.Queue) error {
		for some := range slices.Chunk(keys, lookupKeys) {
			err := session.Read(ctx, binlog.Name(table.Name), func(hold *capture.Hold) error {
				queue.Discard()
				return lookUp(hold, table, some, queue.WriteRow)
			})
			if err != nil {
				return report.WrapError("look up rows of "+table.ID, err)
			}

			if err := queue.Flush(ctx); err != nil {
				return err
			}
		}

		return nil
	})
}

func lookUp(hold *capture.Hold, table *db.Table, keys []db.Row, each func(db.Row) error) error {
	columns := make([]capture.Column, len(table.Columns))
	for i, column := range table.Columns {
		at := hold.Table.Find(column.Name)
		if at < 0 {
			return fmt.Errorf("it no longer has the column %s", column.Name)
		}

		columns[i] = hold.Table.Columns[at]
	}

	where, err := matchKeys(hold.Table, columns, table.Key, keys)
	if err != nil {
		return err
	}

	_, _, err = hold.ReadRows(columns, "SELECT "+capture.Selected(columns)+" FROM "+capture.QuoteTable(hold.Table.Name)+" WHERE "+where, each)
	return err
}

// matchKeys returns the condition for the keys of some rows.
func matchKeys(table *capture.Table, columns []capture.Column, key []int, rows []db.Row) (string, error) {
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
