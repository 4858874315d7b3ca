package sink

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/apply"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/encode"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/output"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/syntax"
	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

// literalWriter is the tx.Session of MySQL and SQLite. Rows are SQL literals, each followed
// by a comma.
type literalWriter struct {
	*literalSession
	committer
	sink         *literalSink
	records      output.RecordStore // the store
	maxStatement int
	// plan is nil until a missing table was created.
	plan atomic.Pointer[literalPlan]

	statement  []byte // scratch; guarded by connLock
	bulkPause  int    // transactions to write without LOAD DATA; guarded by connLock
	insertions encode.Cache[tx.Kind, syntax.Insertion]
}

var (
	_ tx.Session = (*literalWriter)(nil)
	_ tx.Inbox   = (*literalWriter)(nil)
)

func newLiteralWriter(p *literalPrepared, to *literalSink, plan *literalPlan, claim connectors.Claim) *literalWriter {
	w := &literalWriter{literalSession: p.literalSession, sink: to, maxStatement: p.maxStatement}
	w.committer = newCommitter(w, &p.sessionState, &to.Output, claim)
	w.plan.Store(plan)
	if !to.isDeadLetters {
		w.edits = to.Config.NewEditReader(claim)
	}

	return w
}

// NewEncoder implements tx.Session.
func (w *literalWriter) NewEncoder() (encoder tx.Encoder, unencoded bool) {
	if w.tables != nil {
		return messageKeeper{}, true
	}

	plan := w.plan.Load()
	switch {
	case plan == nil, w.sink.Config.FitsTable():
		return encode.PayloadEncoder{}, true
	case plan.target != nil:
		return encode.TableEncoder{Encoder: w.newRowEncoder(plan.target), Table: plan.table.Name}, false
	case plan.list != nil:
		return encode.ListEncoder(lists.Map(plan.list, w.newStatementEncoder)), false
	}

	return w.newStatementEncoder(plan), false
}

func (w *literalWriter) newStatementEncoder(plan *literalPlan) tx.Encoder {
	enc := encode.NewStatementEncoder(plan.stmt, plan.types, false, w.claim.Identity())
	enc.UseLiterals(w.sink.Dialect, plan.around)
	enc.Configure(w.sink.Config, w.claim.Rounded)
	return encode.TableEncoder{Encoder: enc, Table: plan.table.Name}
}

func (w *literalWriter) prepareTxn(ctx context.Context, txn *tx.Txn, swap *connectors.Swap) error {
	if w.tables != nil {
		return w.prepareTables(ctx, swap)
	}

	if err := w.checkSizes(txn); err != nil {
		return err
	}

	w.bulkPause = max(0, w.bulkPause-1)
	return nil
}

func (w *literalWriter) sendTxn(ctx context.Context, txn *tx.Txn, swap *connectors.Swap) error {
	if err := w.beginNow(ctx); err != nil {
		return w.checkTakeover(ctx, swap, "begin", err)
	}

	if txn.UsesInbox() && !w.isOpen {
		var covered *connectors.RowsError
		if err := txn.StoreIDs(ctx, w); errors.As(err, &covered) {
			return err
		} else if err != nil {
			return w.abandon(ctx, swap, "store the ids of messages", err)
		}
	}

	if err := w.writeRows(ctx, txn, 0, txn.Rows()); err != nil {
		return w.findRefusedRows(ctx, txn, swap, opRows, err)
	}

	if dead := txn.DeadLetters(); dead != nil {
		if err := dead.Session().(*literalWriter).writeRows(ctx, dead, 0, dead.Rows()); err != nil {
			return w.abandon(ctx, swap, opLetters, err)
		}
	}

	return nil
}

func (w *literalWriter) finishTxn(ctx context.Context, txn *tx.Txn, swap *connectors.Swap) error {
	if w.isOpen {
		return w.keepInLoad(ctx, txn, swap)
	}

	if err := w.checkShapes(ctx, txn); err != nil {
		return w.abandon(ctx, swap, opCommit, err)
	}

	if w.hasList() && w.sink.Dialect == dialect.SQLite {
		return w.end(ctx, txn, swap) // its COMMIT checks deferred foreign keys
	}

	return w.end(ctx, nil, swap)
}

func (w *literalWriter) mayRepeat(err error) bool {
	return mysql.Code(err) == mysql.CodeDeadlock && w.conn != nil
}

func (w *literalWriter) fenceAndCommit(ctx context.Context, _ *tx.Txn, swap *connectors.Swap) error {
	hook.At("tx.before-fence")
	if swap != nil {
		if err := w.records.SwapIn(ctx, w.conn, swap.Key, swap.Expected, swap.Record); err != nil {
			return err
		}
	}

	if err := w.retryBusy(ctx, "COMMIT"); err != nil {
		return err
	}

	hook.At("tx.committed")
	return nil
}

func (w *literalWriter) beginNow(ctx context.Context) error {
	if w.isOpen {
		return nil
	}

	if w.sink.Dialect == dialect.SQLite {
		return w.retryBusy(ctx, "BEGIN IMMEDIATE") // a later lock could fail at once
	}

	return w.exec(ctx, "START TRANSACTION")
}

func (w *literalWriter) exec(ctx context.Context, statement string) error {
	_, err := w.conn.ExecContext(ctx, statement)
	return err
}

// retryBusy repeats a statement while another session locks the database.
func (w *literalWriter) retryBusy(ctx context.Context, statement string) error {
	return w.sink.WhileBusy(func() error { return w.exec(ctx, statement) })
}

// Rollback implements tx.Inbox. It also works after ctx has ended, since an open transaction
// keeps its locks. It returns nil if the connection is lost, because the transaction ended
// with it.
func (w *literalWriter) Rollback(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), config.ReplyTimeout)
	defer cancel()
	if w.isOpen {
		return w.returnToSavepoint(ctx)
	}

	err := w.exec(ctx, "ROLLBACK")
	if err == nil || w.sink.Dialect.Classify(err) == connectors.ClassConnection || w.sink.DB.IsRefusal(err) {
		return nil // SQLite refuses it if an error has ended the transaction
	}

	return w.wrapError("roll back", err)
}

// checkSizes refuses rows that need a statement larger than the server accepts. It would
// close the connection.
func (w *literalWriter) checkSizes(txn *tx.Txn) error {
	var bad connectors.RowsError
	for i := range txn.Rows() {
		if size := len(txn.Encoded(i, i+1)); size > w.maxStatement {
			bad.Add(i, fmt.Errorf("the row needs a statement of %d bytes, but max_allowed_packet of the server permits %d", size, w.maxStatement))
		}
	}

	return bad.AsError()
}

// writeRows writes rows [i, j) of a transaction.
func (w *literalWriter) writeRows(ctx context.Context, txn *tx.Txn, i, j int) error {
	if w.tables != nil {
		return w.writeTables(ctx, i, j)
	}

	if w.hasList() {
		return w.writeList(ctx, txn, i, j)
	}

	if w.sink.Config.Key != nil && apply.HasChanges(txn, i, j) {
		return w.applyRows(ctx, txn, i, j)
	}

	if j-i >= minBulkRows && w.plan.Load().allowsBulk {
		return w.writeBulk(ctx, txn, i, j)
	}

	return w.insertRows(ctx, txn, i, j)
}

func (w *literalWriter) insertRows(ctx context.Context, txn *tx.Txn, i, j int) error {
	return w.eachInsertion(txn, i, j, func(statement []byte) error { return w.exec(ctx, encode.ViewString(statement)) })
}

// eachInsertion calls run with the statements for rows [i, j), which are not changes.
func (w *literalWriter) eachInsertion(txn *tx.Txn, i, j int, run func(statement []byte) error) error {
	for i < j {
		insertion := w.insertionOf(txn.Kind(i))
		end := i + 1
		if !insertion.Single {
			end = txn.Fit(i, txn.SameKind(i, j), output.StatementBytes)
		}

		rows := txn.Encoded(i, end)
		w.statement = append(append(w.statement[:0], insertion.Head...), rows[:len(rows)-1]...)
		w.statement = append(w.statement, insertion.Tail...)
		if err := run(w.statement); err != nil {
			return err
		}

		i = end
	}

	return nil
}

// insertionOf returns the text around rows of a kind.
func (w *literalWriter) insertionOf(kind tx.Kind) syntax.Insertion {
	plan := w.plan.Load()
	if plan.target == nil {
		return plan.insertion
	}

	out, ok := w.insertions[kind]
	if ok {
		return out
	}

	target, d := plan.target, w.sink.Dialect
	columns := target.ColumnsOf(kind)
	out.Head = target.InsertInto(columns, d) + "VALUES "
	if target.Key != nil {
		out.Tail = target.OnConflict(columns, d)
	}

	w.insertions.Put(kind, out)
	return out
}
