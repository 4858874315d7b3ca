package sink

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

// tableShapes returns the shape of the writer's table, or of each table that a list inserts into.
func (w *postgresWriter) tableShapes() (shapes []tableinfo.Shape) {
	if target := w.target.Load(); target != nil {
		return []tableinfo.Shape{target.Table.Shape}
	}

	for _, p := range slices.Concat([]plan{w.plan}, w.list) {
		if p.shape.Table != "" {
			shapes = append(shapes, p.shape)
		}
	}

	return shapes
}

// writtenShapes returns the shapes of all tables that a transaction writes to.
func (w *postgresWriter) writtenShapes(txn *tx.Txn) []tableinfo.Shape {
	var all []tableinfo.Shape
	if txn.Rows() > 0 {
		all = w.tableShapes()
	}

	if letters := txn.DeadLetters(); letters != nil {
		all = append(all, letters.Session().(*postgresWriter).writtenShapes(letters)...)
	}

	for _, table := range w.writtenTables() {
		all = append(all, table.driver.(*postgresWriter).writtenShapes(table.txn)...)
	}

	return all
}

var errAltered = errors.New("was altered while the route ran: this transaction was not written, and the route reads the table again")

// checkShapes returns an error if a table of the transaction has changed since its rows were encoded. In
// that case, an error of the server doesn't mean that a row is bad. It must be called
// outside of a transaction.
func (w *postgresWriter) checkShapes(ctx context.Context, txn *tx.Txn) error {
	for _, shape := range w.writtenShapes(txn) {
		if err := w.checkShape(ctx, shape); err != nil {
			return err
		}
	}

	return nil
}

func (w *postgresWriter) checkShape(ctx context.Context, shape tableinfo.Shape) error {
	err := w.pg.ExecParams(ctx, tableinfo.ShapeSQL, shape.CheckArgs(), nil, nil, nil).Read().Err
	if postgres.Code(err) == postgres.CodeDivisionByZero {
		return fmt.Errorf("table %s %w", shape.Table, errAltered)
	}

	return err
}

const opCheckTable = "look at the table"

// CheckTable implements tx.TableChecker. Close interrupts it.
func (w *postgresWriter) CheckTable() error {
	shapes := w.tableShapes()
	if shapes == nil || w.sink.Config.FitsTable() {
		return nil
	}

	return w.withConnection(context.Background(), func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, config.StatementTimeout)
		defer cancel()

		for _, shape := range shapes {
			if err := w.checkShape(ctx, shape); err != nil {
				return w.wrapError(opCheckTable, err)
			}
		}

		return nil
	})
}

// checkShapes returns an error if a table of the transaction has changed since its rows were
// encoded. After the rows were written, MySQL and SQLite keep others from altering the table.
func (w *literalWriter) checkShapes(ctx context.Context, txn *tx.Txn) error {
	if letters := txn.DeadLetters(); letters != nil {
		if err := letters.Session().(*literalWriter).checkShape(ctx); err != nil {
			return err
		}
	}

	for _, table := range w.writtenTables() {
		if err := table.driver.checkShapes(ctx, table.txn); err != nil {
			return err
		}
	}

	if txn.Rows() == 0 {
		return nil
	}

	return w.checkShape(ctx)
}

// CheckTable implements tx.TableChecker.
func (w *literalWriter) CheckTable() error {
	if w.sink.Config.FitsTable() {
		return nil // only the commit looks at the columns
	}

	return w.withConnection(context.Background(), func(ctx context.Context) error {
		if err := w.sink.WhileBusy(func() error { return w.checkShape(ctx) }); err != nil {
			return w.wrapError(opCheckTable, err)
		}

		return nil
	})
}

func (w *literalWriter) checkShape(ctx context.Context) error { return w.checkPlan(ctx, w.plan.Load()) }

func (w *literalWriter) checkPlan(ctx context.Context, plan *literalPlan) error {
	if plan == nil {
		return nil
	}

	for _, listed := range plan.list {
		if err := w.checkPlan(ctx, listed); err != nil {
			return err
		}
	}

	if plan.table.Name == "" {
		return nil
	}

	now, err := w.sink.Catalog.ReadColumns(ctx, w.conn, plan.table.Source)
	if errors.Is(err, dialect.ErrNoTable) || err == nil && now.Shape != plan.table.Shape {
		return fmt.Errorf("table %s %w", plan.table.Name, errAltered)
	}

	return err
}
