package sink

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/output"
	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/sqlite"
	"github.com/mqbridge/mqb/internal/failure/cause"
)

const savepoint = "SAVEPOINT mqb"

// findRefusedRows handles an error of the rows. It rolls the transaction back. If the server
// refused the content of a row, it finds all bad rows.
func (c *committer) findRefusedRows(ctx context.Context, txn *tx.Txn, swap *connectors.Swap, op string, err error) error {
	if rollback := c.driver.Rollback(ctx); rollback != nil {
		return rollback
	}

	if altered := c.driver.findAlteration(ctx, txn, err); altered != nil {
		return c.checkTakeover(ctx, swap, op, altered)
	}

	if !c.driver.isRefusal(err) {
		return c.checkTakeover(ctx, swap, op, err)
	}

	bad, searchErr := c.driver.findBadRows(ctx, txn, op == opCommit)
	if searchErr == nil {
		searchErr = c.driver.checkShapes(ctx, txn) // the table may have changed since
	}

	switch {
	case searchErr != nil:
		return c.checkTakeover(ctx, swap, "find the refused row", searchErr)
	case len(bad) == 0:
		// Another session caused the error, for example with a row that is gone now.
		return fmt.Errorf("route %s: %s: %s of partition %s: the server refused the rows once, then accepted them: %w", c.claim.Route, c.out.Dialect, op, c.claim.Partition.ID, output.WithDetail(err))
	case c.tables != nil:
		return c.tables.refuse(txn, bad)
	}

	return &connectors.RowsError{Rows: bad}
}

func (w *postgresWriter) findAlteration(ctx context.Context, txn *tx.Txn, err error) error {
	if postgres.Code(err) == "" || w.pg.IsClosed() {
		return nil
	}

	return w.checkShapes(ctx, txn)
}

// parameterNumber is how the server names a value of an insert_query.
var parameterNumber = regexp.MustCompile(`parameter \$(\d+)`)

// nameField adds the table and the token of the refused value, which the server doesn't know.
func (p *plan) nameField(err error) error {
	match := parameterNumber.FindStringSubmatch(output.WithDetail(err).Error())
	if match == nil || p.stmt == nil || len(p.stmt.Tokens) == 0 {
		return err
	}

	n, _ := strconv.Atoi(match[1])
	token := p.stmt.Tokens[max(0, n-1)%len(p.stmt.Tokens)]
	if err = fmt.Errorf("${%s:%s}: %w", token.Namespace, token.Selector, err); p.stmt.Table != "" {
		err = fmt.Errorf("table %s: %w", p.stmt.Table, err)
	}

	return cause.InField(token.Selector, err)
}

// findBadRows finds the rows that the server refuses, with about log n statements for each.
// It works in a new transaction and rolls it back. Savepoints keep the good rows, so that a
// row which conflicts with an earlier one is found. deferred means that the error came with
// COMMIT, from a deferred constraint.
func (w *postgresWriter) findBadRows(ctx context.Context, txn *tx.Txn, deferred bool) (bad []connectors.RowError, err error) {
	w.singleRowTxns = max(w.singleRowTxns, 1) // find a bad row, not a repeated key
	w.displaced.RollBack()
	defer func() {
		if e := w.Rollback(ctx); err == nil {
			err = e
		}
	}()

	begin := setLoadSavepoint
	if !w.isOpen {
		if begin, err = w.beginSQL(ctx); err != nil {
			return nil, err
		}
	}

	release := "RELEASE mqb"
	switch {
	case deferred && w.list != nil: // a later statement of the record may satisfy the constraint
		release = "SET CONSTRAINTS ALL IMMEDIATE; SET CONSTRAINTS ALL DEFERRED; RELEASE mqb"
	case deferred:
		begin = joinStatements(begin, "SET CONSTRAINTS ALL IMMEDIATE")
	}

	if err := w.exec(ctx, begin); err != nil {
		return nil, err
	}

	// try writes rows [i, j) after the good ones. refusal is the server's error.
	try := func(i, j int) (refusal, err error) {
		restoreDisplaced := w.displaced.Save()
		err = w.sendRows(ctx, txn, i, j, savepoint)
		if err == nil {
			err = w.exec(ctx, release)
		}

		if err == nil || !w.isRefusal(err) {
			return nil, err
		}

		restoreDisplaced()
		refusal = explainRefusal(w.nameField(output.WithDetail(err)))
		_, err = w.pg.Exec(ctx, "ROLLBACK TO mqb; RELEASE mqb").ReadAll()
		return refusal, err
	}

	return findRefused(txn.Rows(), deferred, try)
}

// findRefused is tx.FindRefused for rows whose constraints may be deferred.
func findRefused(rows int, deferred bool, try func(i, j int) (refusal, err error)) (bad []connectors.RowError, err error) {
	bad, err = tx.FindRefused(rows, try)

	// A later row may satisfy a deferred constraint, for example if a child comes before
	// its parent. Try the refused rows again, the last one first, now that all good rows
	// exist.
	for again := deferred; again && err == nil; {
		again = false
		for n := len(bad) - 1; n >= 0 && err == nil; n-- {
			var refusal error
			if refusal, err = try(bad[n].Index, bad[n].Index+1); refusal == nil && err == nil {
				bad, again = slices.Delete(bad, n, n+1), true
			}
		}
	}

	return bad, err
}

// isRefusal reports whether the content of a row caused an error of PostgreSQL.
func (w *postgresWriter) isRefusal(err error) bool {
	return postgres.Classify(err) == postgres.ClassData || errors.Is(err, changes.ErrNoRow)
}

func (w *literalWriter) findAlteration(ctx context.Context, txn *tx.Txn, err error) error {
	if !w.isRefusal(err) {
		if altered := w.checkShapes(ctx, txn); errors.Is(altered, errAltered) {
			return altered
		}
	}

	return nil
}

// findBadRows finds the rows that the server refuses, in a transaction of its own.
func (w *literalWriter) findBadRows(ctx context.Context, txn *tx.Txn, deferred bool) (bad []connectors.RowError, err error) {
	if err := w.beginNow(ctx); err != nil {
		return nil, err
	}

	defer func() { err = errors.Join(err, w.Rollback(ctx)) }()
	w.displaced.RollBack()
	return findRefused(txn.Rows(), deferred, func(i, j int) (refusal, err error) {
		if err := w.exec(ctx, savepoint); err != nil {
			return nil, err
		}

		restoreDisplaced := w.displaced.Save()
		if refusal = w.writeRows(ctx, txn, i, j); refusal == nil && deferred {
			refusal = sqlite.CheckDeferredKeys(w.conn)
		}

		if refusal != nil {
			if !w.isRefusal(refusal) {
				return nil, refusal
			}

			restoreDisplaced()
			if err := w.exec(ctx, "ROLLBACK TO SAVEPOINT mqb"); err != nil {
				return nil, err
			}
		}

		return explainRefusal(refusal), w.exec(ctx, "RELEASE SAVEPOINT mqb")
	})
}

// isRefusal reports whether the content of a row caused an error.
func (w *literalWriter) isRefusal(err error) bool {
	return errors.Is(err, changes.ErrNoRow) || errors.Is(err, sqlite.ErrDeferredKey) || w.sink.DB.IsRefusal(err)
}

// zeroDate matches MySQL's refusal of a date without a month or a day.
var zeroDate = regexp.MustCompile(`value: '\d{4}-(00|\d\d-00)`)

// explainRefusal adds the setting to the refusal of a row if the server doesn't name it, and blames the output
// for what the row can't help.
func explainRefusal(err error) error {
	const sqliteForeignKey, noPartition = 787, 1526
	pg, isPostgres := errors.AsType[*pgconn.PgError](err)

	switch code := mysql.Code(err); {
	case code == 1292 && zeroDate.MatchString(err.Error()):
		return fmt.Errorf("%w (remove NO_ZERO_DATE and NO_ZERO_IN_DATE from the server's sql_mode, or change the value with transform)", err)
	case postgres.Code(err) == postgres.CodeForeignKey, sqlite.Code(err) == sqliteForeignKey, errors.Is(err, sqlite.ErrDeferredKey),
		code == 1216, code == 1217, code == 1451, code == 1452:
		return cause.Blame(cause.RowOrder, err)
	case code == noPartition, isPostgres && pg.Routine == "ExecFindPartition":
		return cause.Blame(cause.Setup, fmt.Errorf("%w (create the partition)", err))
	}

	return err
}
