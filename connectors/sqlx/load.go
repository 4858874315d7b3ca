package sqlx

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/route"
)

// A load (load_mode) is a single transaction. Its rows go to the table itself, so that
// constraints, defaults and upserts work as always. Each tx.Txn is written after a savepoint,
// which a refused row rolls back to. Until the load is committed, other sessions see the earlier rows,
// and don't wait.

var _, _ tx.LoadSession = (*writer)(nil), (*literalWriter)(nil)

const (
	setLoadSavepoint      = "SAVEPOINT mqb_load"
	releaseLoadSavepoint  = "RELEASE SAVEPOINT mqb_load"
	returnToLoadSavepoint = "ROLLBACK TO SAVEPOINT mqb_load"
)

// loadTimeout replaces the timeouts of a session. A load deletes all earlier rows in one
// statement, and waits for a slow input.
const loadTimeout = time.Hour

// Operations of a load, as errors name them.
const (
	opOpenLoad  = "begin the load"
	opAfterLoad = "run after_load"
)

// deleteRows returns the statement that makes room for the load, or "". Readers would have to
// wait for a TRUNCATE.
func deleteRows(c *endpoint, table string, claim *connectors.Claim) (string, error) {
	switch {
	case c.LoadMode != "replace":
		return "", nil
	case !claim.Record.Position.IsZero():
		return "", connectors.Permanent(fmt.Errorf("table %s has the rows of an earlier load, and the input continues after them: replace would keep only the new rows", table),
			"to load everything again, reset the position with mqbctl checkpoint reset, or start mqbctl run with another --data-dir; to keep the earlier rows, set load_mode: atomic_append")
	}

	return "DELETE FROM " + table, nil
}

// rowStatements are the statements that can't end a transaction.
var rowStatements = []string{"INSERT", "UPDATE", "DELETE", "MERGE", "REPLACE", "SELECT", "WITH"}

// splitStatements returns the statements of before_load or after_load.
func splitStatements(text string, d dialect) (statements []string, err error) {
	if _, err := route.ParseSQL(text); err != nil {
		return nil, err
	}

	from := -1
	for _, word := range append(splitWords(text, d), word{kind: wordOther, text: ";", from: len(text)}) {
		switch {
		case word.kind == wordOther && word.text == ";":
			if from >= 0 {
				statements = append(statements, text[from:word.from])
			}

			from = -1
		case from < 0 && !slices.Contains(rowStatements, strings.ToUpper(word.text)):
			return nil, fmt.Errorf("%s could end the transaction of the load: use only %s", strings.ToUpper(word.text), strings.Join(rowStatements, ", "))
		case from < 0:
			from = word.from
		}
	}

	return statements, nil
}

// runStatements runs before_load or after_load. They were checked with the configuration.
func (c *committer) runStatements(ctx context.Context, text string) error {
	statements, err := splitStatements(text, c.out.dialect)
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

	remove, err := deleteRows(c.out.cfg, c.driver.loadedTable(), &c.claim)
	if err != nil {
		return err
	}

	if err = c.driver.beginNow(ctx); err == nil && remove != "" {
		err = c.driver.exec(ctx, remove)
	}

	if err == nil {
		err = c.runStatements(ctx, c.out.cfg.BeforeLoad)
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

// CommitLoad implements tx.LoadSession.
func (c *committer) CommitLoad(ctx context.Context, swap connectors.Swap) error {
	return c.withConnection(ctx, func(ctx context.Context) error {
		op, err := opCommit, c.driver.leaveLoad(ctx)
		if err == nil && c.state.isOpen {
			op, err = opAfterLoad, c.runStatements(ctx, c.out.cfg.AfterLoad)
		}

		c.state.isOpen = false // from now on, a rollback undoes the whole load
		if err != nil {
			return c.abandon(ctx, &swap, op, err)
		}

		return c.end(ctx, nil, &swap)
	})
}

func (w *writer) loadedTable() string {
	if to := w.target.Load(); to != nil {
		return to.table.name
	}

	return w.stmt.table
}

// enterLoad sets no savepoint, since that is sent with the rows.
func (w *writer) enterLoad(context.Context) error {
	w.stagedRows = 0
	return nil
}

func (w *writer) leaveLoad(ctx context.Context) error {
	if w.isOpen {
		return nil
	}

	if err := w.equip(ctx, 0); err != nil {
		return err
	}

	return w.beginNow(ctx)
}

func (w *literalWriter) loadedTable() string { return w.plan.Load().table.name }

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
	if err := w.exec(ctx, returnToLoadSavepoint); err != nil && w.sink.dialect.classify(err) != connectors.ClassConnection {
		w.life.End()
		return fmt.Errorf("route %s: sqlx: the server ended the transaction of the load, so the load starts again: %v", w.claim.Route, err)
	}

	return nil
}
