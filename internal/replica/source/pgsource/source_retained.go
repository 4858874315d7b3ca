package pgsource

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db/postgres"
)

// RetainedLog implements db.Retainer.
func (s *source) RetainedLog(ctx context.Context, slotPattern string) (bytes int64, err error) {
	err = s.query(ctx, "measure the slot", func(conn *pgx.Conn) (err error) {
		bytes, err = postgres.RetainedWAL(ctx, conn, slotPattern)
		return err
	})
	return bytes, err
}
