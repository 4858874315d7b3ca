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
	dial "github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/hook"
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
func (c *Config) deleteRows(table string, claim *connectors.Claim) (string, error) {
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
func (c *Config) runStatements(text string, exec func(statement string) error) error {
	statements, err := splitStatements(text, c.dialect())
	for _, statement := range statements {
		if err == nil {
			err = exec(statement)
		}
	}

	return err
}

func (w *writer) execute(ctx context.Context) func(string) error {
	return func(statement string) error { return w.exec(ctx, statement) }
}

// openLoad begins the transaction of the load, unless it has begun. The caller holds connLock.
func (w *writer) openLoad(ctx context.Context) error {
	if w.isOpen {
		return nil
	}

	name := ""
	if target := w.target.Load(); target != nil {
		name = target.table.name
	} else {
		name = w.stmt.table
	}

	remove, err := w.sink.cfg.deleteRows(name, &w.claim)
	if err != nil {
		return err
	}

	w.stagedRows = 0
	if err = w.beginNow(ctx); err == nil {
		err = w.exec(ctx, remove)
	}

	if err == nil {
		err = w.sink.cfg.runStatements(w.sink.cfg.BeforeLoad, w.execute(ctx))
	}

	if err != nil {
		return errors.Join(err, w.rollback(ctx))
	}

	w.isOpen = true
	return nil
}

// CommitLoad implements tx.LoadSession.
func (w *writer) CommitLoad(ctx context.Context, swap connectors.Swap) error {
	return w.withConnection(ctx, func(ctx context.Context) error { return w.commitLoad(ctx, swap) })
}

func (w *writer) commitLoad(ctx context.Context, swap connectors.Swap) error {
	var err error
	op := opCommit
	if w.isOpen {
		op = opAfterLoad
		err = w.sink.cfg.runStatements(w.sink.cfg.AfterLoad, w.execute(ctx))
	} else if err = w.equip(ctx, 0); err == nil { // there were no rows
		err = w.beginNow(ctx)
	}

	w.isOpen = false // from now on, a rollback undoes the whole load
	if err != nil {
		return w.abandon(ctx, &swap, op, err)
	}

	if err := w.claim.Gate(); err != nil {
		return errors.Join(err, w.rollback(ctx))
	}

	_, err = w.end(ctx, nil, &swap)
	switch {
	case err == nil:
		return nil
	case dial.Code(err) == dial.CodeDivisionByZero:
		return w.fencedError(ctx, swap)
	}

	return w.abandon(ctx, &swap, opCommit, err)
}

// abandon rolls the load back.
func (w *writer) abandon(ctx context.Context, swap *connectors.Swap, op string, err error) error {
	if rollback := w.rollback(ctx); rollback != nil {
		return rollback
	}

	return w.checkTakeover(ctx, swap, op, err)
}

// openLoad begins the transaction of the load, unless it has begun. The caller holds connLock.
func (w *literalWriter) openLoad(ctx context.Context) error {
	if w.isOpen {
		return nil
	}

	remove, err := w.sink.cfg.deleteRows(w.plan.Load().table.name, &w.claim)
	if err != nil {
		return err
	}

	if err = w.begin(ctx); err == nil && remove != "" {
		err = w.exec(ctx, remove)
	}

	if err == nil {
		err = w.sink.cfg.runStatements(w.sink.cfg.BeforeLoad, func(statement string) error { return w.exec(ctx, statement) })
	}

	if err == nil {
		err = w.exec(ctx, setLoadSavepoint)
	}

	if err != nil {
		return errors.Join(err, w.Rollback(ctx))
	}

	w.isOpen = true
	return nil
}

// addToLoad writes the rows of a transaction.
func (w *literalWriter) addToLoad(ctx context.Context, txn *tx.Txn, swap *connectors.Swap) error {
	if txn.Rows() == 0 {
		return nil // only CommitLoad moves the position
	}

	if err := w.life.Err(); err != nil { // see returnToSavepoint
		return w.wrapError(opRows, err)
	}

	if err := w.openLoad(ctx); err != nil {
		return w.checkTakeover(ctx, swap, opOpenLoad, err)
	}

	if err := w.writeRows(ctx, txn, 0, txn.Rows()); err != nil {
		return w.findRefusedRows(ctx, txn, swap, err)
	}

	hook.At("tx.rows-sent")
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
	if err := w.exec(ctx, returnToLoadSavepoint); err != nil && w.sink.db.classify(err) != connectors.ClassConnection {
		w.life.End()
		return fmt.Errorf("route %s: sqlx: the server ended the transaction of the load, so the load starts again: %v", w.claim.Route, err)
	}

	return nil
}

// CommitLoad implements tx.LoadSession.
func (w *literalWriter) CommitLoad(ctx context.Context, swap connectors.Swap) error {
	return w.withConnection(ctx, func(ctx context.Context) error { return w.commitLoad(ctx, swap) })
}

func (w *literalWriter) commitLoad(ctx context.Context, swap connectors.Swap) error {
	var err error
	op := opCommit
	if w.isOpen {
		if err = w.exec(ctx, releaseLoadSavepoint); err == nil { // fails if the transaction has ended
			op = opAfterLoad
			err = w.sink.cfg.runStatements(w.sink.cfg.AfterLoad, func(statement string) error { return w.exec(ctx, statement) })
		}
	} else {
		err = w.begin(ctx)
	}

	w.isOpen = false // from now on, a rollback undoes the whole load
	if err != nil {
		return w.abandon(ctx, &swap, op, err)
	}

	return w.end(ctx, &swap)
}
