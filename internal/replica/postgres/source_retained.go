package postgres

import (
	"context"

	"github.com/jackc/pgx/v5"

	dial "github.com/mqbridge/mqb/internal/dial/postgres"
)

// RetainedLog implements replica.Retainer.
func (s *source) RetainedLog(ctx context.Context, slotPattern string) (bytes int64, err error) {
	err = s.query(ctx, "measure the slot", func(conn *pgx.Conn) (err error) {
		bytes, err = dial.RetainedWAL(ctx, conn, slotPattern)
		return err
	})
	return bytes, err
}
