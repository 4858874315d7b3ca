package clickhousetarget

import (
	"context"
	"fmt"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/clickhouse"
)

var _ db.Locator = (*session)(nil)

// Locate implements db.Locator.
func (s *session) Locate(context.Context) (db.Site, error) {
	return db.Site{DefaultSchema: s.database}, nil
}

// ReadSyncs implements db.Locator.
func (s *session) ReadSyncs(ctx context.Context, names []string, each func(db.SyncItem)) ([]db.Problem, error) {
	var databases []string
	err := s.selectRows(ctx, []string{"database"}, "FROM system.tables WHERE name = '"+db.StateTable+"'", func(row db.Row) error {
		databases = append(databases, string(unquote(row[0])))
		return nil
	})

	for i := 0; err == nil && i < len(databases); i++ {
		rows := fmt.Sprintf("FROM %s FINAL WHERE kind = '%s'", s.quoteTable(db.Name{Schema: databases[i], Table: db.StateTable}), kindItem)
		if databases[i] != s.database {
			rows += " AND name IN (" + quoteTexts(names) + ")"
		}

		err = s.selectRows(ctx, []string{"sync", "name", "value"}, rows, func(row db.Row) error {
			each(db.SyncItem{Schema: databases[i], Sync: string(unquote(row[0])), Name: string(unquote(row[1])), Value: string(unquote(row[2]))})
			return nil
		})
		if isMissing(err) || clickhouse.Code(err) == codeAccessDenied {
			err = nil
		}
	}

	return nil, wrapError("look for other syncs", err)
}
