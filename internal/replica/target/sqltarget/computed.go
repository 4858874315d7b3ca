package sqltarget

import (
	"context"

	"github.com/mqbridge/mqb/internal/db"
)

var _ db.ComputedLister = (*Session)(nil)

// ListComputed implements db.ComputedLister.
func (s *Session) ListComputed(ctx context.Context, table db.Name) (names []string, err error) {
	found, err := s.db.ReadTable(ctx, table)
	if found == nil {
		return nil, s.Wrap(err, "describe table", table)
	}

	for _, column := range found.Columns {
		if column.IsComputed {
			names = append(names, column.Name)
		}
	}

	return names, nil
}
