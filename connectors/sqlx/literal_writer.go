package sqlx

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/internal/hook"
)

// literalWriter is the tx.Session of MySQL and SQLite. Rows are SQL literals, each followed
// by a comma.
type literalWriter struct {
	*literalSession
	committer
	sink         *literalSink
	records      recordStore // the store
	maxStatement int
	// plan is nil until a missing table was created.
	plan atomic.Pointer[literalPlan]

	statement  []byte // scratch; guarded by connLock
	bulkPause  int    // transactions to write without LOAD DATA; guarded by connLock
	insertions statementCache[tx.Kind, insertion]
}

var (
	_ tx.Session = (*literalWriter)(nil)
	_ tx.Inbox   = (*literalWriter)(nil)
)

func newLiteralWriter(p *literalPrepared, to *literalSink, plan *literalPlan, claim connectors.Claim) *literalWriter {
	w := &literalWriter{literalSession: p.literalSession, sink: to, maxStatement: p.maxStatement}
	w.committer = committer{driver: w, state: &p.sessionState, out: &to.output, claim: claim}
	w.plan.Store(plan)
	if !to.isDeadLetters {
		w.edits = to.cfg.newEditReader(claim.Log)
	}

	return w
}

// NewEncoder implements tx.Session.
func (w *literalWriter) NewEncoder() (encoder tx.Encoder, unencoded bool) {
	plan := w.plan.Load()
	switch {
	case plan == nil:
		return payloadEncoder{}, true
	case plan.target != nil:
		return tableEncoder{Encoder: w.newRowEncoder(plan.target), table: plan.table.name}, false
	}

	enc := newStatementEncoder(plan.stmt, plan.types, false, w.claim.Identity())
	enc.useLiterals(w.sink.dialect, plan.around)
	enc.configure(w.sink.cfg, w.claim.Rounded)
	return tableEncoder{Encoder: enc, table: plan.table.name}, false
}

func (w *literalWriter) prepareTxn(_ context.Context, txn *tx.Txn, _ *connectors.Swap) error {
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

	if w.sink.dialect == dialectSQLite {
		return w.retryBusy(ctx, "BEGIN IMMEDIATE") // a later lock could fail at once
	}

	return w.exec(ctx, "START TRANSACTION")
}

func (w *literalWriter) exec(ctx context.Context, statement string) error {
	_, err := w.conn.ExecContext(ctx, statement)
	return err
}

// retryBusy repeats a statement while another session locks the database. The connection
// waits only briefly each time, because nothing can interrupt it then.
func (w *literalWriter) retryBusy(ctx context.Context, statement string) error {
	return w.whileBusy(func() error { return w.exec(ctx, statement) })
}

func (w *literalWriter) whileBusy(try func() error) error {
	for started := time.Now(); ; {
		err := try()
		if err == nil || !w.sink.db.isBusy(err) || time.Since(started) > lockTimeout {
			return err
		}
	}
}

// Rollback implements tx.Inbox. It also works after ctx has ended, since an open transaction
// keeps its locks. It returns nil if the connection is lost, because the transaction ended
// with it.
func (w *literalWriter) Rollback(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), replyTimeout)
	defer cancel()
	if w.isOpen {
		return w.returnToSavepoint(ctx)
	}

	err := w.exec(ctx, "ROLLBACK")
	if err == nil || w.sink.dialect.classify(err) == connectors.ClassConnection || w.sink.db.isRefusal(err) {
		return nil // SQLite refuses it if an error has ended the transaction
	}

	return w.wrapError("roll back", err)
}

// replyTimeout bounds the end of a transaction after an error.
const replyTimeout = 5 * time.Second

// statementBytes is the size of an INSERT, which has as many rows as fit. Larger ones save
// nothing, and the driver of MySQL keeps a buffer of 256 KiB.
const statementBytes = 240 << 10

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
	if w.sink.cfg.Key != nil && hasChanges(txn, i, j) {
		return w.applyRows(ctx, txn, i, j)
	}

	if j-i >= minBulkRows && w.plan.Load().allowsBulk {
		return w.writeBulk(ctx, txn, i, j)
	}

	return w.insertRows(ctx, txn, i, j)
}

func (w *literalWriter) insertRows(ctx context.Context, txn *tx.Txn, i, j int) error {
	return w.eachInsertion(txn, i, j, func(statement []byte) error { return w.exec(ctx, viewString(statement)) })
}

// eachInsertion calls run with the statements for rows [i, j), which are not changes.
func (w *literalWriter) eachInsertion(txn *tx.Txn, i, j int, run func(statement []byte) error) error {
	for i < j {
		insertion := w.insertionOf(txn.Kind(i))
		end := i + 1
		if !insertion.single {
			end = txn.Fit(i, txn.SameKind(i, j), statementBytes)
		}

		rows := txn.Encoded(i, end)
		w.statement = append(append(w.statement[:0], insertion.head...), rows[:len(rows)-1]...)
		w.statement = append(w.statement, insertion.tail...)
		if err := run(w.statement); err != nil {
			return err
		}

		i = end
	}

	return nil
}

// insertionOf returns the text around rows of a kind.
func (w *literalWriter) insertionOf(kind tx.Kind) insertion {
	plan := w.plan.Load()
	if plan.target == nil {
		return plan.insertion
	}

	out, ok := w.insertions[kind]
	if ok {
		return out
	}

	target, d := plan.target, w.sink.dialect
	columns := target.columnsOf(kind)
	out.head = target.insertInto(columns, d) + "VALUES "
	if target.key != nil {
		out.tail = target.onConflict(columns, d)
	}

	w.insertions.put(kind, out)
	return out
}

// checkShapes returns an error if a table of the transaction has changed since its rows were
// encoded. After the rows were written, MySQL and SQLite keep others from altering the table.
func (w *literalWriter) checkShapes(ctx context.Context, txn *tx.Txn) error {
	if letters := txn.DeadLetters(); letters != nil {
		if err := letters.Session().(*literalWriter).checkShape(ctx); err != nil {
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
	return w.withConnection(context.Background(), func(ctx context.Context) error {
		if err := w.whileBusy(func() error { return w.checkShape(ctx) }); err != nil {
			return w.wrapError(opCheckTable, err)
		}

		return nil
	})
}

func (w *literalWriter) checkShape(ctx context.Context) error {
	plan := w.plan.Load()
	if plan == nil || plan.table.name == "" {
		return nil
	}

	now, err := w.sink.catalog.readTable(ctx, w.conn, plan.table.source)
	if errors.Is(err, errNoTable) || err == nil && now.shape != plan.table.shape {
		return fmt.Errorf("table %s %w", plan.table.name, errAltered)
	}

	return err
}

// createInbox creates the table of message ids.
func (w *literalWriter) createInbox(ctx context.Context) error {
	// CREATE needs its privilege even if an administrator has made the table.
	if w.sink.dialect == dialectMySQL {
		if err := w.exec(ctx, "SELECT 1 FROM "+tx.InboxTable+" LIMIT 0"); mysql.Code(err) != mysql.CodeNoSuchTable {
			return err
		}
	}

	return w.retryBusy(ctx, "CREATE TABLE IF NOT EXISTS "+tx.InboxTable+w.sink.dialect.phrases().inboxTable)
}

// idsPerStatement bounds the statements of the inbox.
const idsPerStatement = 1000

// InsertIDs implements tx.Inbox.
func (w *literalWriter) InsertIDs(ctx context.Context, ids []string) (added int, err error) {
	ignore := "IGNORE"
	if w.sink.dialect == dialectSQLite {
		ignore = "OR IGNORE"
	}

	scope := "(" + string(appendQuoted(nil, []byte(w.claim.Inbox), w.sink.dialect)) + ","
	for chunk := range slices.Chunk(ids, idsPerStatement) {
		statement := appendIDs([]byte("INSERT "+ignore+" INTO "+tx.InboxTable+" (scope, id) VALUES "), scope, chunk, ")", w.sink.dialect)
		result, err := w.conn.ExecContext(ctx, viewString(statement))
		if err != nil {
			return added, err
		}

		rows, err := result.RowsAffected()
		if err != nil {
			return added, err
		}

		added += int(rows)
	}

	return added, nil
}

// FindIDs implements tx.Inbox.
func (w *literalWriter) FindIDs(ctx context.Context, ids []string) (known []string, err error) {
	scope := string(appendQuoted(nil, []byte(w.claim.Inbox), w.sink.dialect))
	for chunk := range slices.Chunk(ids, idsPerStatement) {
		query := append(appendIDs([]byte("SELECT id FROM "+tx.InboxTable+" WHERE scope = "+scope+" AND id IN ("), "", chunk, "", w.sink.dialect), ')')
		var id string
		if err := sqlrows.Query(ctx, w.conn, viewString(query)).Each([]any{&id}, func() { known = append(known, id) }); err != nil {
			return nil, err
		}
	}

	return known, nil
}
