package pgsource

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/postgres/capture"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

var _ interface {
	db.Locator
	db.Recognizer
	db.Inspector
	db.SlotLister
} = (*source)(nil)

// queryValue is source.query with a result.
func queryValue[T any](ctx context.Context, s *source, operation string, read func(*pgx.Conn) (T, error)) (value T, err error) {
	err = s.query(ctx, operation, func(conn *pgx.Conn) (err error) {
		value, err = read(conn)
		return err
	})
	return value, err
}

func (s *source) Locate(ctx context.Context) (db.Site, error) {
	return queryValue(ctx, s, "identify the server", func(conn *pgx.Conn) (db.Site, error) { return postgres.Locate(ctx, conn) })
}

func (s *source) Recognize(ctx context.Context, origin db.Origin) (db.Likeness, error) {
	return queryValue(ctx, s, "identify the server", func(conn *pgx.Conn) (db.Likeness, error) { return postgres.Recognize(ctx, conn, origin) })
}

func (s *source) ReadSyncs(ctx context.Context, _ []string, each func(db.SyncItem)) ([]db.Problem, error) {
	return queryValue(ctx, s, "look for other syncs", func(conn *pgx.Conn) ([]db.Problem, error) { return postgres.ReadSyncs(ctx, conn, "source", each) })
}

func (s *source) UnreadSlots(ctx context.Context) ([]db.UnreadSlot, error) {
	return queryValue(ctx, s, "list the slots", func(conn *pgx.Conn) ([]db.UnreadSlot, error) { return postgres.UnreadSlots(ctx, conn) })
}

func (s *source) HasRows(ctx context.Context, name db.Name) (hasRows bool, err error) {
	err = s.queryYielding(ctx, "read "+name.String(), func(ctx context.Context, conn *pgx.Conn) error {
		return conn.QueryRow(ctx, "SELECT EXISTS (SELECT FROM "+postgres.QuoteName(name)+")").Scan(&hasRows)
	})
	if hasMoved(err) {
		return false, nil
	}

	return hasRows, err
}

func (s *source) InspectLog(ctx context.Context, slot string, delivered db.Delivered) (db.LogState, error) {
	return queryValue(ctx, s, "check slot "+slot, func(conn *pgx.Conn) (log db.LogState, err error) {
		var missing string
		err = conn.QueryRow(ctx, `SELECT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = $1 AND active),
			(SELECT coalesce(min(name), '') FROM unnest($2::text[]) name WHERE name NOT IN (SELECT pubname FROM pg_publication))`, slot, publicationNames(slot)).
			Scan(&log.IsRead, &missing)
		if err != nil {
			return log, err
		}

		if log.IsUnread = !log.IsRead; missing != "" {
			return log, fmt.Errorf("publication %s was dropped: %w", missing, fault.ErrGap)
		}

		return log, s.inspectSlot(ctx, slot, delivered)
	})
}

// inspectSlot is the part of Prove that doesn't take the slot from its reader.
func (s *source) inspectSlot(ctx context.Context, slot string, delivered db.Delivered) error {
	known, err := decodeHistory(delivered)
	if err != nil {
		return err
	}

	conn, _, err := s.Config.ConnectReplication(ctx)
	if err != nil {
		return err
	}
	defer postgres.CloseConn(conn)

	return capture.Inspect(ctx, conn, s.logOptions(slot, delivered.Position), known)
}
