package pgtarget

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

// busyCodes mean that another session has a lock, or has just created the same thing.
var busyCodes = []string{postgres.CodeLockTimeout, postgres.CodeUnique, "40P01", "42P06"}

// Try implements db.Trier. Each table has its own transaction, since one can lock only so many.
func (s *session) Try(ctx context.Context, table db.Staged) error {
	trial := *s
	trial.target, trial.isTrial = &target{Side: s.Side}, true
	trial.Log = slog.New(slog.DiscardHandler) // only a snapshot has the definitions of all indexes

	err := trial.tryTable(ctx, table)
	if err := trial.Rollback(ctx); err != nil {
		return err
	}

	refusal, isRefused := errors.AsType[*pgconn.PgError](err)
	switch {
	case !isRefused:
		return err
	case slices.Contains(busyCodes, refusal.Code):
		return errors.New("another session is using it")
	}

	return fault.Permanent(refusal, "")
}

func (s *session) tryTable(ctx context.Context, table db.Staged) error {
	// Others queue up behind a statement that waits for a lock. A frozen process would keep the names that it has taken.
	if err := s.exec(ctx, "SET LOCAL lock_timeout = '20ms'", "SET LOCAL idle_in_transaction_session_timeout = '10s'"); err != nil {
		return err
	}

	if err := s.createStateTable(ctx); err != nil {
		return err
	}

	for _, step := range []func(context.Context, db.Staged) error{s.Stage, s.Index} {
		if err := step(ctx, table); err != nil {
			return err
		}
	}

	existing, err := s.Describe(ctx, table.Name)
	if err != nil {
		return err
	}

	if existing == nil {
		return s.Reveal(ctx, table)
	}

	return s.tryExisting(ctx, table, existing)
}

// tryExisting sends the rollback together with the statements, so the table is never locked while the server waits for us.
func (s *session) tryExisting(ctx context.Context, table db.Staged, existing *db.Table) error {
	var statements []string
	for i, column := range table.From.Columns {
		if existing.Find(column.Name) >= 0 {
			continue
		}

		// A domain with a constraint would make the server rewrite the table. Stage has tried the exact type.
		base := cmp.Or(postgres.DetailsOf(table.From, i).Cast, typeOf(table.From, i))
		statements = append(statements, "ALTER TABLE "+s.quoted(table.Name)+" ADD COLUMN "+postgres.Quote(column.Name)+" "+base)
	}

	hasKey := postgres.QuoteColumns(existing, existing.Key) == postgres.QuoteColumns(table.From, table.From.Key)
	if len(statements) == 0 && hasKey { // some rules forbid an upsert
		p, err := s.planFor(ctx, table.Name, table.From)
		if err != nil {
			return err
		}

		statements = []string{"EXPLAIN " + p.insertSQL("TABLE "+s.quoted(table.Staging))}
	}

	return s.exec(ctx, append(statements, "ROLLBACK")...)
}
