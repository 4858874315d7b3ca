package postgres

import (
	"context"
	"crypto/rand"

	"github.com/jackc/pgx/v5"

	dial "github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/resume/staleread"
)

// probe inserts a record and undoes that. It reports whether the key was free. A read can't see or lock a record that
// is being created, but a second insert waits for it. read runs in the same transaction, and may be nil.
//
// The insert also shows that the answers are current. A standby refuses it. And with mustConfirm, the transaction
// commits, which waits for the synchronous standbys. A deposed primary has none.
func (s *Store) probe(ctx context.Context, key string, mustConfirm bool, read func(context.Context, *dial.Conn) error) (isAbsent bool, err error) {
	err = s.db.Use(ctx, func(ctx context.Context, conn *dial.Conn) error {
		if _, err := conn.Exec(ctx, conn.BeginSQL()+"; SAVEPOINT probe"); err != nil {
			return err
		}

		tag, err := conn.Exec(ctx, s.insertProbe, key)
		if err == nil && read != nil {
			// The read must not see the probe's record.
			if _, err = conn.Exec(ctx, "ROLLBACK TO probe"); err == nil {
				err = read(ctx, conn)
			}
		}

		if err != nil {
			_, _ = conn.Exec(ctx, "ROLLBACK") // otherwise Release closes the connection
			return err
		}

		end := "ROLLBACK"
		if mustConfirm {
			end = "ROLLBACK TO probe; COMMIT"
		}

		isAbsent = tag.RowsAffected() == 1
		_, err = conn.Exec(ctx, end)
		return err
	})

	return isAbsent, err
}

// readRows runs a query for a key or a prefix, and locks nothing. Its rows are current, unless the caller accepts old ones.
func (s *Store) readRows(ctx context.Context, visit func(pgx.Rows) error, query, prefix string) error {
	if staleread.IsAllowed(ctx) {
		_, err := s.db.Rows(ctx, visit, query, prefix)
		return err
	}

	// With a random key, probes don't wait for each other. Row-level security may allow only keys with the prefix.
	_, err := s.probe(ctx, prefix+rand.Text(), true, func(ctx context.Context, conn *dial.Conn) error {
		rows, _ := conn.Query(ctx, query, prefix) // rows has the error
		defer rows.Close()

		for rows.Next() {
			if err := visit(rows); err != nil {
				return err
			}
		}

		return rows.Err()
	})

	return err
}
