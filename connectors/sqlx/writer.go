package sqlx

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"

	ckpt "github.com/mqbridge/mqb/checkpoint/postgres"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/tx"
	dial "github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/postgres/pgbinary"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lists"
)

// writer is the tx.Session of PostgreSQL.
type writer struct {
	*session
	sink  *sink
	claim connectors.Claim
	store *ckpt.Store
	plan
	// target is set with columns: auto. It is nil until a missing table was created.
	target       atomic.Pointer[target]
	loggedFields connectors.DroppedLog
	edits        *changes.Reader // nil without a key, and for dead letters

	rowStatements map[int]*dial.Statement // by the number of rows; guarded by connLock
	values        [][]byte                // scratch; guarded by connLock
	rowFormats    []int16                 // formats for the longest statement; guarded by connLock
	stagedRows    int                     // rows since the temporary tables were truncated; guarded by connLock
	singleRowTxns int                     // transactions to write row by row; guarded by connLock

	applier    *applier      // nil until the first change; guarded by connLock
	displaced  displacedRows // guarded by connLock
	keepsOrder bool          // the upserts of this transaction are written one by one; guarded by connLock
}

var _ tx.Session = (*writer)(nil)

// Operations of a commit, as errors name them.
const (
	opRows   = "write rows"
	opCommit = "commit"
	// opLetters is part of opRows' round trip.
	opLetters = "write dead letters"
)

// formatOf returns the format of a parameter: binary for bytea, text for all others.
func formatOf(oid uint32) int16 {
	if oid == pgtype.ByteaOID {
		return pgx.BinaryFormatCode
	}

	return pgx.TextFormatCode
}

// NewEncoder implements tx.Session.
func (w *writer) NewEncoder() (encoder tx.Encoder, unencoded bool) {
	if w.stmt != nil {
		if w.copy && w.stmt.tokens == nil {
			if c := wholeCodec(w.types[0]); c != pgbinary.None {
				return wholePayloadEncoder{c}, false
			}
		}

		encoder := newStatementEncoder(w.stmt, w.types, w.copy, w.claim.Identity())
		encoder.configure(w.sink.cfg, w.claim.Rounded)
		if w.copy {
			encoder.useBinary()
		}

		return tableEncoder{encoder, w.stmt.table}, false
	}

	if target := w.target.Load(); target != nil {
		return tableEncoder{w.newObjectEncoder(target), target.table.name}, false
	}

	return payloadEncoder{}, true
}

func (w *writer) newObjectEncoder(target *target) *objectEncoder {
	encoder := newObjectEncoder(target, w.countDropped)
	encoder.configure(w.sink.cfg, w.claim.Rounded)
	if w.edits != nil {
		encoder.edits = w.edits.Clone()
	}

	return encoder
}

const droppedFieldHint = "add the column, or set extra_column"

func (w *writer) countDropped(name string) *atomic.Int64 {
	return w.loggedFields.Counter(&w.claim, w.target.Load().table.name, name, droppedFieldHint)
}

// Commit implements tx.Session. It sends the rows first, then the fence and COMMIT in one
// round trip. The record is locked only briefly, and a process that freezes in between
// commits nothing.
func (w *writer) Commit(ctx context.Context, txn *tx.Txn, swap *connectors.Swap) error {
	return w.withConnection(ctx, func(ctx context.Context) error { return w.commit(ctx, txn, swap) })
}

func (w *writer) commit(ctx context.Context, txn *tx.Txn, swap *connectors.Swap) error {
	letters := txn.DeadLetters()
	if txn.Unencoded() {
		if err := w.encodePayloads(ctx, txn); err != nil {
			return err
		}
	}

	if letters != nil && letters.Unencoded() {
		if err := letters.Session().(*writer).encodePayloads(ctx, letters); err != nil {
			return txn.Writer().DeadLetterError(err)
		}
	}

	if err := w.equip(ctx, txn.Rows()); err != nil {
		return w.checkTakeover(ctx, swap, opPrepare, err)
	}

	if w.sink.cfg.loads() {
		if txn.Rows() == 0 {
			return nil // only CommitLoad moves the position
		}

		if err := w.openLoad(ctx); err != nil {
			return w.checkTakeover(ctx, swap, opOpenLoad, err)
		}
	}

	var covered *connectors.RowsError
	if err := w.writeRows(ctx, txn); errors.As(err, &covered) {
		return err // rows that were written before
	} else if err != nil {
		return w.findRefusedRows(ctx, txn, swap, opRows, err)
	}

	if letters != nil {
		writer := letters.Session().(*writer)
		writer.stagedRows = 0
		writer.singleRowTxns = 1 // otherwise a repeated key would fail the rows as well
		if err := writer.sendRows(ctx, letters, 0, letters.Rows(), ""); err != nil {
			if rollback := w.rollback(ctx); rollback != nil {
				return rollback
			}

			if altered := w.checkShapes(ctx, txn); altered != nil {
				err = altered
			}

			return w.checkTakeover(ctx, swap, opLetters, err)
		}
	}

	hook.At("tx.rows-sent")
	if err := w.claim.Gate(); err != nil {
		return errors.Join(err, w.rollback(ctx))
	}

	shapes, fence := w.writtenShapes(txn), swap
	if w.isOpen {
		fence = nil // CommitLoad has it
	}

	passed, err := w.end(ctx, shapes, fence)
	switch {
	case err == nil:
		w.displaced.commit()
		return nil
	case dial.Code(err) == dial.CodeDivisionByZero && passed < len(shapes):
		err = fmt.Errorf("table %s %w", shapes[passed].table, errAltered)
	case fence != nil && dial.Code(err) == dial.CodeDivisionByZero && passed == len(shapes):
		return w.fencedError(ctx, *swap)
	case dial.Classify(err) == dial.ClassData:
		return w.findRefusedRows(ctx, txn, swap, opCommit, err) // a deferred constraint
	}

	// If the reply was lost, the outcome is unknown. The next claim reads it.
	return w.abandon(ctx, swap, opCommit, err)
}

// end checks the shapes of the tables and the fence, if there is one, and commits. In a load
// without a fence it only keeps the rows. passed is the number of checks that succeeded.
func (w *writer) end(ctx context.Context, shapes []shape, swap *connectors.Swap) (passed int, err error) {
	batch := &pgconn.Batch{}
	for _, shape := range shapes {
		shape.addCheck(batch, w.borrowed)
	}

	want := len(shapes) + 1
	if swap != nil {
		fence, err := ckpt.FenceArgs(swap.Key, swap.Expected, swap.Record)
		if err != nil {
			return 0, err
		}

		w.borrowed.Queue(batch, w.fence, fence, nil)
		want++
	}

	last := "COMMIT"
	if w.isOpen && swap == nil {
		last = "RELEASE"
		batch.ExecParams(releaseLoadSavepoint, nil, nil, nil, nil)
	} else {
		batch.ExecParams(last, nil, nil, nil, nil)
		hook.At("tx.before-fence")
	}

	results, err := w.pg.ExecBatch(ctx, batch).ReadAll()
	if err != nil {
		return len(slices.DeleteFunc(results, func(result *pgconn.Result) bool { return result.Err != nil })), err
	}

	// COMMIT of a failed transaction returns ROLLBACK, not an error.
	if n := len(results); n != want || results[n-1].CommandTag.String() != last {
		return n, fmt.Errorf("the server returned %d results, and the last is not %s", n, last)
	}

	if last == "COMMIT" {
		hook.At("tx.committed")
	}

	return want, nil
}

// checkTakeover wraps an error. If the connection broke, the next owner may have ended our
// session. In that case, the record says so, and the result is a fencing error.
func (w *writer) checkTakeover(ctx context.Context, swap *connectors.Swap, op string, err error) error {
	if class := dial.Classify(err); swap == nil || w.closed.Load() || class != dial.ClassConnection && class != dial.ClassSuspect {
		return w.wrapError(op, err)
	}

	w.release()
	return w.wrapError(op, tx.CheckOwner(ctx, w.store, *swap, err))
}

// fencedError returns the error for a record that the fence did not match.
func (w *writer) fencedError(ctx context.Context, swap connectors.Swap) error {
	if err := w.rollback(ctx); err != nil {
		return err
	}

	w.release()
	return w.wrapError(opCommit, tx.FencedError(ctx, w.store, swap))
}

// rollback ends a failed transaction. It returns nil if the connection is lost, since the
// transaction ended with it.
func (w *writer) rollback(ctx context.Context) error {
	if w.pg.IsClosed() || w.pg.TxStatus() == 'I' {
		return nil
	}

	statement := "ROLLBACK"
	if w.isOpen { // undo only the last rows
		statement = returnToLoadSavepoint + "; " + releaseLoadSavepoint
	}

	_, err := w.pg.Exec(ctx, statement).ReadAll()
	if err != nil && !w.pg.IsClosed() {
		return w.wrapError("roll back", err)
	}

	return nil
}

func (w *writer) wrapError(op string, err error) error {
	if w.closed.Load() {
		return fmt.Errorf("route %s: sqlx %s: closed: %w", w.claim.Route, op, context.Canceled)
	}

	return w.sink.wrapError(op+" of partition "+w.claim.Partition.ID, err)
}

// singleRowsAfterRepeat is how many transactions are written row by row after a key was
// repeated within a statement. Such keys often come again.
const singleRowsAfterRepeat = 64

// writeRows starts the transaction and writes its rows. A statement of several rows may
// fail because a key is repeated in it. Then the rows are written one by one, so that the
// later one updates the earlier. An upsert by columns writes only the last row of each key.
// It also sorts them, which a second unique index or a foreign key may refuse. Then they are written in order.
func (w *writer) writeRows(ctx context.Context, txn *tx.Txn) error {
	w.singleRowTxns, w.keepsOrder = max(0, w.singleRowTxns-1), false
	for {
		begin, err := w.begin(ctx, txn)
		if err == nil {
			err = w.sendRows(ctx, txn, 0, txn.Rows(), begin)
		}

		switch once := w.stmt == nil || w.stmt.oncePerKey; {
		case once && w.singleRowTxns == 0 && dial.Code(err) == dial.CodeCardinality:
			w.singleRowTxns = singleRowsAfterRepeat
		case w.edits != nil && !w.keepsOrder && mayDependOnOrder(err):
			w.keepsOrder = true
		default:
			return err
		}

		if err := w.rollback(ctx); err != nil {
			return err
		}
	}
}

// sendRows writes rows [i, j) of a transaction. It sends the statement in the argument first (BEGIN,
// SAVEPOINT) in the same round trip.
func (w *writer) sendRows(ctx context.Context, txn *tx.Txn, i, j int, first string) error {
	switch target := w.target.Load(); {
	case i == j: // only the position moves
		return w.exec(ctx, first)
	case target != nil && target.key != nil && (w.keepsOrder || !w.hasStage(target) || hasChanges(txn, i, j)):
		return w.applyRows(ctx, target, txn, i, j, first)
	case target != nil:
		return w.copyRows(ctx, target, txn, i, j, first)
	case w.copy:
		for i < j {
			k := txn.SameKind(i, j)
			sql := joinStatements(first, "COPY "+w.stmt.copyTo+" FROM STDIN"+formatClause(txn.Kind(i)))
			if _, err := w.pg.CopyFrom(ctx, copyReader(txn, i, k), sql); err != nil {
				return err
			}

			i, first = k, ""
		}

		return nil
	}

	if err := w.prepareRows(ctx, j-i); err != nil {
		return err
	}

	p := w.pg.StartPipeline(ctx)
	for statement := range strings.SplitSeq(first, statementSeparator) {
		if statement != "" {
			p.SendQueryParams(statement, nil, nil, nil, nil)
		}
	}

	width := w.stmt.valueCount()
	unsent := 0
	for i < j {
		n := w.nextRowCount(j - i)
		w.values = w.values[:0]
		rows := txn.Encoded(i, i+n)
		unsent += len(rows)
		w.values = appendParameters(w.values, rows)
		for len(w.rowFormats) < n*width {
			w.rowFormats = append(w.rowFormats, w.formats...)
		}

		w.borrowed.Send(p, w.rowStatements[n], w.values, w.rowFormats[:n*width])
		i += n
		if unsent >= flushBytes {
			unsent = 0
			if err := p.Flush(); err != nil {
				return err
			}
		}
	}

	if err := p.Sync(); err != nil {
		return err
	}

	return p.Close()
}

// appendParameters appends the parameters of encoded rows. They share the memory of rows.
func appendParameters(values [][]byte, rows []byte) [][]byte {
	for len(rows) > 0 {
		size := int32(binary.BigEndian.Uint32(rows))
		rows = rows[4:]
		if size < 0 {
			values = append(values, nil)
			continue
		}

		values = append(values, rows[:size:size])
		rows = rows[size:]
	}

	return values
}

const statementSeparator = "; "

// joinStatements joins two statements for one round trip. Each may be "".
func joinStatements(first, second string) string {
	if first == "" || second == "" {
		return first + second
	}

	return first + statementSeparator + second
}

// flushBytes is how much of a pipeline is sent at once. It keeps the driver's buffer small.
const flushBytes = 256 << 10

// nextRowCount returns how many rows the next statement holds: the maximum, an eighth of
// it and so on, or 1. This way, few statements have to be prepared.
func (w *writer) nextRowCount(left int) int {
	if w.stmt.oncePerKey && w.singleRowTxns > 0 {
		return 1
	}

	for n := w.stmt.maxRowCount(); n > 1; n /= 8 {
		if n <= left {
			return n
		}
	}

	return 1
}

// prepareRows prepares the statements for n rows, unless they exist.
func (w *writer) prepareRows(ctx context.Context, n int) error {
	for n > 0 {
		k := w.nextRowCount(n)
		if w.rowStatements[k] == nil {
			types := slices.Repeat(lists.Map(w.types, func(typ columnType) uint32 { return typ.oid }), k)
			w.rowStatements[k] = dial.NewStatement(w.stmt.sqlForRows(k), types, w.result)
		}

		if err := w.borrowed.Declare(ctx, w.rowStatements[k]); err != nil {
			return err
		}

		n %= k
	}

	return nil
}
