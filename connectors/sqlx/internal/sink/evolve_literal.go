package sink

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/create"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/encode"
)

func (w *literalWriter) server() create.Server { return create.Literal(w.sink.Dialect, w.conn) }

func (w *literalWriter) presentTarget(ctx context.Context, isStale bool) (*encode.Target, error) {
	if known := w.plan.Load(); known != nil && !isStale {
		err := w.sink.WhileBusy(func() error { return w.checkShape(ctx) })
		if err == nil {
			return known.target, nil
		}

		if !errors.Is(err, errAltered) {
			return nil, w.wrapError(opCheckTable, err)
		}
	}

	var plan *literalPlan
	err := w.sink.WhileBusy(func() (err error) {
		plan, err = w.sink.newPlan(ctx, w.conn)
		return err
	})
	if err != nil {
		return nil, err
	}

	w.plan.Store(plan)
	if w.applier, w.insertions = nil, nil; plan == nil {
		return nil, nil
	}

	return plan.target, nil
}

// newPlan is readPlan for a table that other partitions may be altering. The catalog of MariaDB lacks a table and its
// indexes while ALTER TABLE replaces its files. A query of the table waits for that.
func (s *literalSink) newPlan(ctx context.Context, conn *sql.Conn) (*literalPlan, error) {
	const maxTries = 8

	for try := 1; ; try++ {
		plan, err := s.readPlan(ctx, conn)
		if plan != nil || try == maxTries || s.Dialect != dialect.MySQL || !s.Config.FitsTable() {
			return plan, err
		}

		if _, missing := conn.ExecContext(ctx, "SELECT 1 FROM "+s.Config.QuotedTable()+" LIMIT 0"); missing != nil {
			return nil, err
		}
	}
}

func (w *literalWriter) alterTable(ctx context.Context, plan *create.Plan) ([]string, error) {
	if w.sink.Dialect == dialect.MySQL {
		return w.alterInMySQL(ctx, plan)
	}

	if err := w.beginNow(ctx); err != nil {
		return nil, err
	}

	statements, err := w.alterLocked(ctx, plan)
	if err == nil {
		err = w.retryBusy(ctx, "COMMIT")
	}

	if err != nil {
		return statements, cmp.Or(w.Rollback(ctx), err)
	}

	return statements, nil
}

// alterLockName is an expression of a database and a table.
const alterLockName = "CONCAT('mqb:alter:', CRC32(LOWER(CONCAT(COALESCE(NULLIF(?, ''), DATABASE()), '.', ?))))"

// alterInMySQL takes a named lock, since ALTER TABLE can't be part of a transaction. A frozen owner loses that lock
// only with its session, on which it would send the statement. After an error, release ends the session.
func (w *literalWriter) alterInMySQL(ctx context.Context, plan *create.Plan) ([]string, error) {
	name := plan.Table.Source

	var isLocked bool
	err := w.conn.QueryRowContext(ctx, "SELECT COALESCE(GET_LOCK("+alterLockName+", ?), 0)", name.Schema, name.Table, int(config.LockTimeout.Seconds())).Scan(&isLocked)
	if !isLocked {
		return nil, cmp.Or(err, errTableBusy)
	}

	if err := w.exec(ctx, fmt.Sprint("SET @mqb_wait = @@lock_wait_timeout, lock_wait_timeout = ", config.AlterLockTimeout.Seconds())); err != nil {
		return nil, err
	}

	statements, err := w.alterLocked(ctx, plan)
	_, unlockErr := w.conn.ExecContext(ctx, "SET lock_wait_timeout = @mqb_wait, @mqb_wait = RELEASE_LOCK("+alterLockName+")", name.Schema, name.Table)
	if errors.Is(err, errAltered) {
		return nil, cmp.Or(unlockErr, err)
	}

	return statements, cmp.Or(err, unlockErr)
}

// alterLocked runs a plan while no other writer can alter the table.
func (w *literalWriter) alterLocked(ctx context.Context, plan *create.Plan) ([]string, error) {
	if err := w.checkShape(ctx); err != nil {
		return nil, err
	}

	statements, err := w.authorize(ctx, plan)
	if err != nil {
		return nil, err
	}

	for _, statement := range statements {
		if err := w.exec(ctx, statement); err != nil {
			return statements, err
		}
	}

	return statements, nil
}
