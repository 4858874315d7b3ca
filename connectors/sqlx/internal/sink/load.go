package sink

import (
	"context"
	"errors"
	"fmt"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/syntax"
	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/internal/failure/remedy"
)

// A load (load_mode) is a single transaction. Its rows go to the table itself, so that
// constraints, defaults and upserts work as always. Each tx.Txn is written after a savepoint,
// which a refused row rolls back to. Until the load is committed, other sessions see the earlier rows,
// and don't wait.

var _, _ tx.LoadSession = (*postgresWriter)(nil), (*literalWriter)(nil)

const (
	setLoadSavepoint      = "SAVEPOINT mqb_load"
	releaseLoadSavepoint  = "RELEASE SAVEPOINT mqb_load"
	returnToLoadSavepoint = "ROLLBACK TO SAVEPOINT mqb_load"
)

// Operations of a load, as errors name them.
const (
	opOpenLoad  = "begin the load"
	opAfterLoad = "run after_load"
)

// deleteRows returns the statement that makes room for the load, or "". Readers would have to
// wait for a TRUNCATE.
func deleteRows(c *config.Endpoint, table string, claim *connectors.Claim) (string, error) {
	switch {
	case c.LoadMode != "replace":
		return "", nil
	case !claim.Record.Position.IsZero():
		return "", connectors.Permanent(fmt.Errorf("table %s has the rows of an earlier load, and the input continues after them: replace would keep only the new rows", table),
			remedy.LoadRepeated(claim.Spec))
	}

	return "DELETE FROM " + table, nil
}

// runStatements runs before_load or after_load. They were checked with the configuration.
func (c *committer) runStatements(ctx context.Context, text string) error {
	statements, err := syntax.SplitStatements(text, c.out.Dialect)
	for _, statement := range statements {
		if err == nil {
			err = c.driver.exec(ctx, statement)
		}
	}

	return err
}

// openLoad begins the transaction of the load, unless it has begun.
func (c *committer) openLoad(ctx context.Context) error {
	if c.state.isOpen {
		return nil
	}

	remove, err := deleteRows(c.out.Config, c.driver.loadedTable(), &c.claim)
	if err != nil {
		return err
	}

	if err = c.driver.beginNow(ctx); err == nil && remove != "" {
		err = c.driver.exec(ctx, remove)
	}

	if err == nil {
		err = c.runStatements(ctx, c.out.Config.BeforeLoad)
	}

	if err == nil {
		err = c.driver.enterLoad(ctx)
	}

	if err != nil {
		return errors.Join(err, c.driver.Rollback(ctx))
	}

	c.state.isOpen = true
	return nil
}

// discardLoad undoes an open load, so that its table can be altered. Within the load, MySQL would commit the rows so
// far, and PostgreSQL would lock readers out until the end. The rest of the input then only fits the table, so that
// one more pass is enough, however many columns change.
func (c *committer) discardLoad(ctx context.Context) error {
	if !c.state.isOpen {
		return nil
	}

	c.state.isDiscarded = true
	if err := c.driver.exec(ctx, "ROLLBACK"); err != nil {
		return c.wrapError("roll back", err)
	}

	c.state.isOpen = false

	return nil
}

var errLoadDiscarded = errors.New("later records needed other columns, so the load starts again with the altered table")

// CommitLoad implements tx.LoadSession.
func (c *committer) CommitLoad(ctx context.Context, swap connectors.Swap) error {
	return c.withConnection(ctx, func(ctx context.Context) error {
		if c.state.isDiscarded {
			return fmt.Errorf("route %s: %s: %w", c.claim.Route, c.out.Dialect, errLoadDiscarded)
		}

		op, err := opCommit, c.driver.leaveLoad(ctx)
		if err == nil && c.state.isOpen {
			op, err = opAfterLoad, c.runStatements(ctx, c.out.Config.AfterLoad)
		}

		c.state.isOpen = false // from now on, a rollback undoes the whole load
		if err != nil {
			return c.abandon(ctx, &swap, op, err)
		}

		return c.end(ctx, nil, &swap)
	})
}

func (w *postgresWriter) loadedTable() string {
	if to := w.target.Load(); to != nil {
		return to.Table.Name
	}

	if w.list != nil {
		return "" // a list replaces no rows
	}

	return w.stmt.Table
}

// enterLoad sets no savepoint, since that is sent with the rows.
func (w *postgresWriter) enterLoad(context.Context) error {
	w.stagedRows = 0
	return nil
}

func (w *postgresWriter) leaveLoad(ctx context.Context) error {
	if w.isOpen {
		return nil
	}

	if err := w.equip(ctx, 0); err != nil {
		return err
	}

	return w.beginNow(ctx)
}

func (w *literalWriter) loadedTable() string { return w.plan.Load().table.Name }

func (w *literalWriter) enterLoad(ctx context.Context) error { return w.exec(ctx, setLoadSavepoint) }

func (w *literalWriter) leaveLoad(ctx context.Context) error {
	if w.isOpen {
		return w.exec(ctx, releaseLoadSavepoint) // fails if the transaction has ended
	}

	return w.beginNow(ctx)
}

// keepInLoad moves the savepoint after the rows of a transaction.
func (w *literalWriter) keepInLoad(ctx context.Context, txn *tx.Txn, swap *connectors.Swap) error {
	err := w.checkShapes(ctx, txn)
	if err == nil {
		err = w.exec(ctx, releaseLoadSavepoint)
	}

	if err == nil {
		err = w.exec(ctx, setLoadSavepoint)
	}

	if err != nil {
		return w.abandon(ctx, swap, opRows, err)
	}

	return nil
}

// returnToSavepoint undoes the last rows. Some errors, such as a deadlock in MySQL, end the
// whole transaction. Later rows would then be committed one by one, so the session ends.
func (w *literalWriter) returnToSavepoint(ctx context.Context) error {
	if err := w.exec(ctx, returnToLoadSavepoint); err != nil && w.sink.Dialect.Classify(err) != connectors.ClassConnection {
		w.life.End()
		return fmt.Errorf("route %s: %s: the server ended the transaction of the load, so the load starts again: %v", w.claim.Route, w.out.Dialect, err)
	}

	return nil
}
