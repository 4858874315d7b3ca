package clickhousetarget

import (
	"context"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/clickhouse"
)

var _ db.ComputedLister = (*session)(nil)

// ListComputed implements db.ComputedLister.
func (s *session) ListComputed(ctx context.Context, table db.Name) (names []string, err error) {
	text, err := s.client.Describe(ctx, s.quoteTable(table))
	if isMissing(err) {
		return nil, nil
	} else if err != nil {
		return nil, wrapError("look at table "+table.String(), err)
	}

	columns, err := clickhouse.ParseDescription(text)
	for _, column := range columns {
		if column.Default == "MATERIALIZED" || column.Default == "ALIAS" {
			names = append(names, column.Name)
		}
	}

	return names, err
}
