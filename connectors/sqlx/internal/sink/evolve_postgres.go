package sink

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/create"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/encode"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

func (w *postgresWriter) server() create.Server { return create.Postgres{Conn: w.conn} }

func (w *postgresWriter) presentTarget(ctx context.Context, isStale bool) (*encode.Target, error) {
	if known := w.target.Load(); known != nil && !isStale {
		err := w.checkShape(ctx, known.Table.Shape)
		if err == nil {
			return known, nil
		}

		if !errors.Is(err, errAltered) {
			return nil, w.wrapError(opCheckTable, err)
		}
	}

	target, err := w.sink.findTarget(ctx, w.conn)
	if err == nil {
		w.target.Store(target)
		w.applier = nil
	}

	return target, err
}

// alterTable sends the whole transaction at once, so a process can't freeze while it locks the table. Both checks
// fail with a division by zero.
func (w *postgresWriter) alterTable(ctx context.Context, plan *create.Plan) ([]string, error) {
	statements, err := w.authorize(ctx, plan)
	if err != nil {
		return nil, err
	}

	var batch pgconn.Batch
	add := func(statements ...string) {
		for _, statement := range statements {
			batch.ExecParams(statement, nil, nil, nil, nil)
		}
	}

	add(strings.Split(w.borrowed.BeginSQL(), statementSeparator)...)
	add(w.mark.MarkSQL(), fmt.Sprint("SET LOCAL lock_timeout = ", config.AlterLockTimeout.Milliseconds()))
	add("SET LOCAL datestyle = ISO", "SET LOCAL extra_float_digits = 3") // for values that become text
	add("LOCK TABLE " + plan.Table.Name)
	batch.ExecParams(tableinfo.ShapeSQL, plan.Table.Shape.CheckArgs(), nil, nil, nil)
	batch.ExecParams("SELECT 1/count(*) FROM ("+w.ownerSQL()+") owner", [][]byte{[]byte(w.claim.Key), []byte(w.claim.Record.Run)}, nil, nil, nil)
	add(statements...)
	add("COMMIT")

	err = w.pg.ExecBatch(ctx, &batch).Close()
	if rollback := w.Rollback(ctx); rollback != nil {
		return nil, rollback
	}

	if postgres.Code(err) == postgres.CodeDivisionByZero {
		return nil, errAltered
	}

	return statements, err
}
