package sink

import (
	"context"
	"log/slog"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/create"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/encode"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// waitsForRows reports whether a transaction for a missing table only removes rows, and doesn't show the
// table's columns. Then it has nothing to do, and a later one creates the table.
func waitsForRows(cfg *config.Endpoint, claim *connectors.Claim, txn *tx.Txn) bool {
	if cfg.Key == nil || txn.UsesInbox() { // an inbox needs the ids of the messages
		return false
	}

	// A middleware may compute fields, of which a delete shows nothing.
	hasMiddlewares := len(claim.Spec.Input.Middlewares) > 0 ||
		slices.ContainsFunc(claim.Spec.Outputs(), func(leg route.OutputLeg) bool { return len(leg.Middlewares()) > 0 })

	messages, reader := txn.Messages(), changes.NewReader(cfg.ApplySettings, cfg.Key, slog.New(slog.DiscardHandler))
	for i := range messages.Len() {
		table := messages.Row(i).Table
		if edit, err := reader.Read(messages, i); err != nil || edit.Action == changes.ActionWrite || table != nil && len(table.Columns) > 0 && !hasMiddlewares {
			return false
		}
	}

	return true
}

func (w *postgresWriter) ensureTarget(ctx context.Context, txn *tx.Txn, columns *create.Plan) (*encode.Target, error) {
	if found := w.target.Load(); found != nil {
		return found, nil
	}

	created, err := w.createTable(ctx, txn, columns)
	w.target.Store(created)
	return created, err
}

// createTable returns the table, or nil if the transaction needs none (see waitsForRows).
func (w *postgresWriter) createTable(ctx context.Context, txn *tx.Txn, columns *create.Plan) (*encode.Target, error) {
	op := "create table " + w.sink.Config.QuotedTable()
	for try := 1; ; try++ {
		target, err := w.sink.findTarget(ctx, w.conn)
		if err != nil {
			return nil, err
		}

		if target != nil {
			return target, nil
		}

		if waitsForRows(w.sink.Config, &w.claim, txn) {
			return nil, nil
		}

		sql, err := create.PostgresSQL(ctx, w.conn, w.sink.Config, txn.Messages(), columns)
		if err != nil {
			return nil, w.wrapError(op, err)
		}

		if err := w.claim.Gate(); err != nil {
			return nil, err
		}

		// Use a separate transaction, so that other partitions don't have to wait for the
		// rows. An empty table is harmless.
		if _, err = w.pg.Exec(ctx, sql).ReadAll(); err != nil && (try == dialect.MaxCreateTries || !dialect.LostCreateRace(err)) {
			return nil, w.wrapError(op, err)
		}

		if err == nil {
			w.logCreated(sql, txn.Messages())
		}
	}
}

func (w *literalWriter) ensureTarget(ctx context.Context, txn *tx.Txn, columns *create.Plan) (_ *encode.Target, err error) {
	plan := w.plan.Load()
	if plan == nil {
		// Another partition may have created it.
		if plan, err = w.sink.newPlan(ctx, w.conn); err != nil {
			return nil, err
		}
	}

	if plan == nil {
		if waitsForRows(w.sink.Config, &w.claim, txn) {
			return nil, nil
		}

		if err := w.createTable(ctx, txn.Messages(), columns); err != nil {
			return nil, err
		}

		if plan, err = w.sink.newPlan(ctx, w.conn); err != nil {
			return nil, err
		}
	}

	w.plan.Store(plan)
	return plan.target, nil
}

func (w *literalWriter) createTable(ctx context.Context, messages *message.Batch, columns *create.Plan) error {
	if err := w.claim.Gate(); err != nil {
		return err
	}

	var tried string
	err := create.LiteralTable(ctx, w.conn, w.sink.Config, messages, columns, func(statement string) error {
		tried = statement
		return w.retryBusy(ctx, statement)
	})
	if err != nil {
		return w.wrapError("create table "+w.sink.Config.QuotedTable(), err)
	}

	w.logCreated(tried, messages)
	return nil
}

func (c *committer) logCreated(sql string, messages *message.Batch) {
	c.claim.Log.Info("table created", "sql", sql)
	if cfg := c.out.Config; !cfg.InfersTypes() && create.HasOnlyCells(messages) {
		c.claim.Log.Info("the columns for CSV cells are text", "file", "table "+cfg.QuotedTable(), logging.Assumed,
			"CSV cells get text columns (for numbers and dates, create it with copy --create, or column_types: infer)")
	}

	for _, warning := range create.LostUnits(c.out.Config, messages.Row(0).Table) {
		c.claim.Log.Warn(warning, logging.Surprise)
	}
}

// noteTypes tells the user the types of a table whose types the route chooses, after each change.
func (c *committer) noteTypes(table *tableinfo.Table) {
	var columns []string
	for _, column := range table.Columns {
		columns = append(columns, strings.TrimSpace(column.Name+" "+column.Type.Column.Native))
	}

	c.claim.Log.Info("chose the types of a table", "file", "table "+c.out.Config.QuotedTable(), logging.Assumed, "its columns are "+strings.Join(columns, ", "))
}
