package capture

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/fault"
)

// publicationNames returns the publication with all changes, and the one for tables without a replica identity.
func publicationNames(slot string) []string { return []string{slot, slot + "_inserts"} }

var publishedChanges = [...]string{"insert, update, delete, truncate", "insert, truncate"}

// lockTimeout bounds how long the source's own statements queue up behind a lock that we wait for.
const lockTimeout = "'1s'"

func (s *source) Capture(ctx context.Context, slot string, tables []*db.Table) error {
	s.slot.Store(&slot)
	var busy []*db.Table
	err := s.query(ctx, "update the publication", func(conn *pgx.Conn) error {
		if err := endCopies(ctx, conn, slot); err != nil {
			return err
		}

		for i, publication := range publicationNames(slot) {
			wanted := slices.DeleteFunc(slices.Clone(tables), func(table *db.Table) bool { return postgres.StorageOf(table).LogsUpdates != (i == 0) })
			if err := publish(ctx, conn, slot, publication, publishedChanges[i], wanted, &busy); err != nil {
				return err
			}
		}

		return nil
	})
	if err == nil && len(busy) > 0 {
		return &db.BusyError{Tables: busy}
	}

	return err
}

// endCopies ends the snapshot of a frozen owner, which would keep the source from altering and vacuuming its tables.
func endCopies(ctx context.Context, conn *pgx.Conn, slot string) error {
	return postgres.EndSessions(ctx, conn, "application_name = $1", copyName(slot))
}

// publish gives a publication exactly some tables, except those that it adds to busy.
func publish(ctx context.Context, conn *pgx.Conn, slot, publication, changes string, tables []*db.Table, busy *[]*db.Table) error {
	var exists, hasSlot bool
	err := conn.QueryRow(ctx, "SELECT EXISTS (SELECT FROM pg_publication WHERE pubname = $1), EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = $2)",
		publication, slot).Scan(&exists, &hasSlot)
	switch {
	case err != nil:
		return err
	case !exists && hasSlot:
		return fmt.Errorf("publication %s was dropped: %w", publication, fault.ErrGap)
	case !exists:
		if _, err := conn.Exec(ctx, "CREATE PUBLICATION "+postgres.Quote(publication)+" WITH (publish = '"+changes+"', publish_via_partition_root = true)"); err != nil {
			return err
		}
	}

	rows, _ := conn.Query(ctx, "SELECT prrelid, prrelid::regclass::text FROM pg_publication_rel r JOIN pg_publication p ON p.oid = r.prpubid WHERE pubname = $1", publication)
	published := map[uint32]string{}
	var oid uint32
	var name string
	if _, err := pgx.ForEachRow(rows, []any{&oid, &name}, func() error { published[oid] = name; return nil }); err != nil {
		return err
	}

	for _, table := range tables {
		_, isPublished := published[postgres.OIDOf(table)]
		if delete(published, postgres.OIDOf(table)); isPublished {
			continue
		}

		// A transaction that has changed the table before would commit after the snapshot, and the log would lack
		// these changes. A new slot waits for such transactions itself.
		lock := ""
		if hasSlot {
			lock = "SET LOCAL lock_timeout = " + lockTimeout + "; LOCK TABLE " + postgres.FromClause(table) + " IN SHARE MODE; "
		}

		// The statements of one text are one transaction.
		_, err := conn.Exec(ctx, lock+"ALTER PUBLICATION "+postgres.Quote(publication)+" ADD TABLE ONLY "+postgres.QuoteName(table.Name))
		if hasSlot && postgres.Code(err) == postgres.CodeLockTimeout {
			*busy = append(*busy, table)
		} else if err != nil {
			return fmt.Errorf("add %s: %w", table.Name, err)
		}
	}

	for _, name := range published {
		if _, err := conn.Exec(ctx, "ALTER PUBLICATION "+postgres.Quote(publication)+" DROP TABLE ONLY "+name); err != nil {
			return err
		}
	}

	return nil
}

// Start waits for all transactions that are running.
func (s *source) Start(ctx context.Context, slot string) (position db.Position, err error) {
	err = s.query(ctx, "create slot "+slot, func(conn *pgx.Conn) error {
		start, err := Slot{Name: slot}.Create(ctx, conn)
		position = db.Position(start.String())
		return err
	})
	return position, err
}

func (s *source) Release(ctx context.Context, slot string) error {
	return s.query(ctx, "drop slot "+slot, func(conn *pgx.Conn) error {
		if err := endCopies(ctx, conn, slot); err != nil {
			return err
		}

		if err := (Slot{Name: slot}).Drop(ctx, conn); err != nil {
			return err
		}

		names := publicationNames(slot)
		_, err := conn.Exec(ctx, "DROP PUBLICATION IF EXISTS "+postgres.Quote(names[0])+", "+postgres.Quote(names[1]))
		return err
	})
}
