package pgsource

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/postgres/capture"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

// publicationNames returns the publication with all changes, and the one for tables without a replica identity.
func publicationNames(slot string) []string { return []string{slot, slot + "_inserts"} }

var publishedChanges = [...]string{"insert, update, delete, truncate", "insert, truncate"}

// tryLockSQL is lockSQL for a mode behind which the application queues up. It gives up before the default deadlock_timeout
// of a second could fail a waiter. lock_timeout would begin again for each partition.
func tryLockSQL(table *db.Table, mode string) string {
	return "SET LOCAL statement_timeout = '800ms'; " + lockSQL(table, mode) + "SET LOCAL statement_timeout = 0; SET LOCAL lock_timeout = " + briefLockWait + "; "
}

// errDisconnected means that a statement was slow to give way, so its connection was closed.
var errDisconnected = errors.New("disconnected to let another session pass")

// alter runs statements whose locks stop only other migrations. They wait as long as no session waits for them.
func (s *source) alter(ctx context.Context, conn *pgx.Conn, sql string) error {
	return s.untilUnlocked(ctx, func() error {
		err := s.giveWay(ctx, conn, func(ctx context.Context) error {
			_, err := conn.Exec(ctx, sql)
			return err
		})
		if conn.IsClosed() && (err == nil || hasYielded(err)) {
			return errDisconnected
		}

		return err
	})
}

// lockSQL begins a text of statements, which is one transaction. So a frozen process can't keep the lock. It divides by
// zero if another table has taken the name.
func lockSQL(table *db.Table, mode string) string {
	return "LOCK TABLE " + postgres.FromClause(table) + " IN " + mode + " MODE; SELECT 1 / (to_regclass(" + postgres.QuoteText(postgres.QuoteName(table.Name)) + ") = " + table.ID + ")::int; "
}

// hasMoved reports whether a statement has failed because its table was renamed or dropped a moment ago.
func hasMoved(err error) bool {
	return slices.Contains([]string{postgres.CodeDivisionByZero, postgres.CodeUndefinedTable, postgres.CodeUndefinedObject}, postgres.Code(err))
}

func (s *source) Capture(ctx context.Context, slot string, tables []*db.Table) error {
	s.slot.Store(&slot)
	var busy []*db.Table
	err := s.query(ctx, "update the publication", func(conn *pgx.Conn) error {
		if err := endCopies(ctx, conn, slot); err != nil {
			return err
		}

		wanted, err := s.dividePublished(ctx, conn, tables)
		for i, publication := range publicationNames(slot) {
			if err == nil {
				err = s.publish(ctx, conn, slot, publication, publishedChanges[i], wanted[i], &busy)
			}
		}

		return err
	})
	if errors.Is(err, errDisconnected) {
		return s.Capture(ctx, slot, tables)
	}

	if err == nil && len(busy) > 0 {
		return &db.BusyError{Tables: busy}
	}

	return err
}

// member is a table or a partition in a publication. whole is the table that the sync knows.
type member struct{ own, whole *db.Table }

// dividePublished returns the members of each publication.
func (s *source) dividePublished(ctx context.Context, conn *pgx.Conn, tables []*db.Table) (wanted [2][]member, err error) {
	for _, table := range tables {
		stored := postgres.StorageOf(table)
		if !stored.LogsUpdates && s.SetsIdentity {
			if stored, err = s.setIdentity(ctx, conn, table); err != nil {
				return wanted, err
			}
		}

		if stored.LogsUpdates && !stored.PublishesLeaves {
			wanted[0] = append(wanted[0], member{table, table})
			continue
		}

		if wanted[1] = append(wanted[1], member{table, table}); stored.PublishesLeaves {
			leaves, err := listLeaves(ctx, conn, table, stored)
			if err != nil {
				return wanted, err
			}

			wanted[0] = append(wanted[0], leaves...)
		}
	}

	return wanted, nil
}

const leafNamesSQL = `SELECT c.oid::text AS id, json_build_object('schema', nspname, 'table', relname) AS name
	FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE c.oid = ANY ($1::int8[]::oid[]) AND relreplident = 'f' ORDER BY c.oid`

func listLeaves(ctx context.Context, conn *pgx.Conn, table *db.Table, stored postgres.Storage) ([]member, error) {
	var leaves []*db.Table
	err := postgres.QueryJSON(ctx, conn, &leaves, leafNamesSQL, slices.Collect(maps.Keys(stored.Files)))

	return lists.Map(leaves, func(leaf *db.Table) member { return member{leaf, table} }), err
}

// publishGenerated keeps version 18 from refusing the updates of a table with a full identity and a generated column.
func publishGenerated(ctx context.Context, conn *pgx.Conn, publication string) error {
	if postgres.MajorVersion(conn) < 18 {
		return nil
	}

	var isSet bool
	err := conn.QueryRow(ctx, "SELECT pubgencols = 's' OR NOT pubupdate FROM pg_publication WHERE pubname = $1", publication).Scan(&isSet)
	if err == nil && !isSet {
		_, err = conn.Exec(ctx, "ALTER PUBLICATION "+postgres.Quote(publication)+" SET (publish_generated_columns = stored)")
	}

	return err
}

// endCopies ends the snapshot of a frozen owner, which would keep the source from altering and vacuuming its tables.
func endCopies(ctx context.Context, conn *pgx.Conn, slot string) error {
	return postgres.EndSessions(ctx, conn, "application_name = $1", copyName(slot))
}

// publish gives a publication exactly some members, except those whose tables it adds to busy.
func (s *source) publish(ctx context.Context, conn *pgx.Conn, slot, publication, changes string, members []member, busy *[]*db.Table) error {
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

	if err := publishGenerated(ctx, conn, publication); err != nil {
		return err
	}

	rows, _ := conn.Query(ctx, "SELECT prrelid, prrelid::regclass::text FROM pg_publication_rel r JOIN pg_publication p ON p.oid = r.prpubid WHERE pubname = $1", publication)
	published := map[uint32]string{}
	var oid uint32
	var name string
	if _, err := pgx.ForEachRow(rows, []any{&oid, &name}, func() error { published[oid] = name; return nil }); err != nil {
		return err
	}

	for _, wanted := range members {
		table := wanted.own
		_, isPublished := published[postgres.OIDOf(table)]
		if delete(published, postgres.OIDOf(table)); isPublished {
			continue
		}

		// A transaction that has changed the table before would commit after the snapshot, and the log would lack
		// these changes. A new slot waits for such transactions itself.
		add := "ALTER PUBLICATION " + postgres.Quote(publication) + " ADD TABLE ONLY " + postgres.QuoteName(table.Name)
		if hasSlot {
			_, err = conn.Exec(ctx, tryLockSQL(table, "SHARE ROW EXCLUSIVE")+add)
		} else {
			err = s.alter(ctx, conn, lockSQL(table, "ACCESS SHARE")+add)
		}

		// The trace of a table notices if it is missing, or in the wrong publication.
		if hasYielded(err) && !slices.Contains(*busy, wanted.whole) {
			*busy = append(*busy, wanted.whole)
		} else if err != nil && !hasYielded(err) && !hasMoved(err) {
			return fmt.Errorf("add %s: %w", table.Name, err)
		}
	}

	for _, name := range published {
		if err := s.alter(ctx, conn, "ALTER PUBLICATION "+postgres.Quote(publication)+" DROP TABLE ONLY "+name); err != nil && !hasMoved(err) {
			return err
		}
	}

	return nil
}

// Start waits for all transactions that are running.
func (s *source) Start(ctx context.Context, slot string) (position db.Position, err error) {
	err = s.query(ctx, "create slot "+slot, func(conn *pgx.Conn) error {
		start, err := capture.Slot{Name: slot}.Create(ctx, conn)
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

		if err := (capture.Slot{Name: slot}).Drop(ctx, conn); err != nil {
			return err
		}

		names := publicationNames(slot)
		_, err := conn.Exec(ctx, "DROP PUBLICATION IF EXISTS "+postgres.Quote(names[0])+", "+postgres.Quote(names[1]))
		return err
	})
}
