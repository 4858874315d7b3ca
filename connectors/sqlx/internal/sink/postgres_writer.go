package sink

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mqbridge/mqb/checkpoint"
	ckpt "github.com/mqbridge/mqb/checkpoint/postgres"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/apply"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/encode"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/postgres/pgbinary"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

// postgresWriter is the tx.Session of PostgreSQL.
type postgresWriter struct {
	*postgresSession
	committer
	sink *PostgresSink
	plan
	// target is set with columns: auto. It is nil until a missing table was created.
	target atomic.Pointer[encode.Target]

	rowStatements map[int]*postgres.Statement // by the number of rows; guarded by connLock
	values        [][]byte                    // scratch; guarded by connLock
	rowFormats    []int16                     // formats for the longest statement; guarded by connLock
	stagedRows    int                         // rows since the temporary tables were truncated; guarded by connLock
	singleRowTxns int                         // transactions to write row by row; guarded by connLock

	sortedQueue *pipeline // of upsertSorted; guarded by connLock

	isNamed    bool // it writes one table of a template
	keepsOrder bool // the upserts of this transaction are written one by one; guarded by connLock
}

var _ tx.Session = (*postgresWriter)(nil)

// NewEncoder implements tx.Session.
func (w *postgresWriter) NewEncoder() (encoder tx.Encoder, unencoded bool) {
	if w.tables != nil {
		return messageKeeper{}, true
	}

	if w.list != nil {
		return encode.ListEncoder(lists.Map(w.list, w.newStatementEncoder)), false
	}

	if w.stmt != nil {
		return w.newStatementEncoder(w.plan), false
	}

	if target := w.target.Load(); target != nil && !w.sink.Config.FitsTable() {
		return encode.TableEncoder{Encoder: w.newRowEncoder(target), Table: target.Table.Name}, false
	}

	return encode.PayloadEncoder{}, true
}

func (w *postgresWriter) newStatementEncoder(p plan) tx.Encoder {
	if p.copy && p.stmt.TakesWholePayload() {
		if c := encode.WholeCodec(p.types[0]); c != pgbinary.None {
			return encode.WholePayloadEncoder{Codec: c}
		}
	}

	encoder := encode.NewStatementEncoder(p.stmt, p.types, p.copy, w.claim.Identity())
	encoder.Configure(w.sink.Config, w.claim.Rounded)
	if p.copy {
		encoder.UseBinary()
	}

	return encode.TableEncoder{Encoder: encoder, Table: p.stmt.Table}
}

func (w *postgresWriter) prepareTxn(ctx context.Context, txn *tx.Txn, swap *connectors.Swap) error {
	w.chooseStages()

	if err := w.equip(ctx, txn.Rows()); err != nil {
		return w.checkTakeover(ctx, swap, opPrepare, err)
	}

	return nil
}

func (w *postgresWriter) sendTxn(ctx context.Context, txn *tx.Txn, swap *connectors.Swap) error {
	var covered *connectors.RowsError
	if err := w.writeRows(ctx, txn); errors.As(err, &covered) {
		return err // rows that were written before
	} else if err != nil {
		return w.findRefusedRows(ctx, txn, swap, opRows, err)
	}

	dead := txn.DeadLetters()
	if dead == nil {
		return nil
	}

	letterWriter := dead.Session().(*postgresWriter)
	letterWriter.stagedRows = 0
	letterWriter.singleRowTxns = 1 // otherwise a repeated key would fail the rows as well
	err := letterWriter.sendRows(ctx, dead, 0, dead.Rows(), "")
	if err == nil {
		return nil
	}

	if rollback := w.Rollback(ctx); rollback != nil {
		return rollback
	}

	if altered := w.checkShapes(ctx, txn); altered != nil {
		err = altered
	}

	return w.checkTakeover(ctx, swap, opLetters, err)
}

func (w *postgresWriter) finishTxn(ctx context.Context, txn *tx.Txn, swap *connectors.Swap) error {
	return w.end(ctx, txn, swap)
}

// mayRepeat leaves deadlocks to the retries of the run. They are rare, since upserts sort their keys.
func (w *postgresWriter) mayRepeat(error) bool { return false }

// fenceAndCommit needs one round trip, so a process can't freeze between the fence and COMMIT. Within a load, it only
// keeps the rows. Each check fails with a division by zero.
func (w *postgresWriter) fenceAndCommit(ctx context.Context, unchecked *tx.Txn, swap *connectors.Swap) error {
	var shapes []tableinfo.Shape
	if unchecked != nil {
		shapes = w.writtenShapes(unchecked)
	}

	if w.isOpen {
		swap = nil // CommitLoad has it
	}

	passed, err := w.sendChecks(ctx, shapes, swap)
	switch {
	case postgres.Code(err) != postgres.CodeDivisionByZero:
	case passed < len(shapes):
		return fmt.Errorf("table %s %w", shapes[passed].Table, errAltered)
	case passed == len(shapes) && swap != nil:
		return checkpoint.ErrConflict
	}

	return err
}

// sendChecks checks the shapes of the tables and the fence, if there is one, and commits. In a load
// without a fence it only keeps the rows. passed is the number of checks that succeeded.
func (w *postgresWriter) sendChecks(ctx context.Context, shapes []tableinfo.Shape, swap *connectors.Swap) (passed int, err error) {
	batch := &pgconn.Batch{}
	for _, shape := range shapes {
		shape.AddCheck(batch, w.borrowed)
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

// Rollback implements tx.Inbox. It ends a failed transaction. It returns nil if the connection is lost, since the
// transaction ended with it.
func (w *postgresWriter) Rollback(ctx context.Context) error {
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

// singleRowsAfterRepeat is how many transactions are written row by row after a key was
// repeated within a statement. Such keys often come again.
const singleRowsAfterRepeat = 64

// writeRows starts the transaction and writes its rows. A statement of several rows may
// fail because a key is repeated in it. Then the rows are written one by one, so that the
// later one updates the earlier. An upsert by columns writes only the last row of each key.
// It also sorts them, which a second unique index or a foreign key may refuse. Then they are written in order.
func (w *postgresWriter) writeRows(ctx context.Context, txn *tx.Txn) error {
	w.singleRowTxns, w.keepsOrder = max(0, w.singleRowTxns-1), false
	for {
		begin, err := w.begin(ctx, txn)
		if err == nil {
			err = w.sendRows(ctx, txn, 0, txn.Rows(), begin)
		}

		switch once := w.list == nil && (w.stmt == nil || w.stmt.OncePerKey); {
		case once && w.singleRowTxns == 0 && postgres.Code(err) == postgres.CodeCardinality:
			w.singleRowTxns = singleRowsAfterRepeat
		case w.edits != nil && !w.keepsOrder && mayDependOnOrder(err):
			w.keepsOrder = true
		default:
			return err
		}

		if err := w.Rollback(ctx); err != nil {
			return err
		}
	}
}

// sendRows writes rows [i, j) of a transaction. It sends the statement in the argument first (BEGIN,
// SAVEPOINT) in the same round trip.
func (w *postgresWriter) sendRows(ctx context.Context, txn *tx.Txn, i, j int, first string) error {
	switch target := w.target.Load(); {
	case i == j: // only the position moves
		return w.exec(ctx, first)
	case w.tables != nil:
		return w.sendTables(ctx, i, j, first)
	case target != nil && target.Key != nil && (w.keepsOrder || !w.hasStage(target) || apply.HasChanges(txn, i, j)):
		return w.applyRows(ctx, target, txn, i, j, first)
	case target != nil && target.Version >= 0 && txn.SameKind(i, j) < j:
		return w.upsertSorted(ctx, target, txn, i, j, first)
	case target != nil:
		return w.copyRows(ctx, target, txn, i, j, first)
	case w.list != nil:
		return w.sendList(ctx, txn, i, j, first)
	case w.copy:
		for i < j {
			k := txn.SameKind(i, j)
			sql := joinStatements(first, "COPY "+w.stmt.CopyTo+" FROM STDIN"+encode.FormatClause(txn.Kind(i)))
			if _, err := w.pg.CopyFrom(ctx, encode.CopyReader(txn, i, k), sql); err != nil {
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
	sendStatements(p, first)

	width := w.stmt.ValueCount()
	unsent := 0
	for i < j {
		n := w.nextRowCount(j - i)
		w.values = w.values[:0]
		rows := txn.Encoded(i, i+n)
		unsent += len(rows)
		w.values = encode.AppendParameters(w.values, rows)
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
func (w *postgresWriter) nextRowCount(left int) int {
	if w.stmt.OncePerKey && w.singleRowTxns > 0 {
		return 1
	}

	for n := w.stmt.MaxRowCount(); n > 1; n /= 8 {
		if n <= left {
			return n
		}
	}

	return 1
}

// prepareRows prepares the statements for n rows, unless they exist.
func (w *postgresWriter) prepareRows(ctx context.Context, n int) error {
	for n > 0 {
		k := w.nextRowCount(n)
		if w.rowStatements[k] == nil {
			types := slices.Repeat(lists.Map(w.types, func(typ tableinfo.ColumnType) uint32 { return typ.OID }), k)
			w.rowStatements[k] = postgres.NewStatement(w.stmt.SqlForRows(k), types, w.result)
		}

		if err := w.borrowed.Declare(ctx, w.rowStatements[k]); err != nil {
			return err
		}

		n %= k
	}

	return nil
}

// maxStaged is how many rows a temporary table holds in a transaction before it is
// truncated. DELETE is cheaper for a few rows, but later statements of the transaction
// read the deleted rows again.
const maxStaged = 1024

// copyRows writes rows [i, j) of a transaction with one COPY for each run of equal kinds. It sends the
// statement in the argument first together with the first COPY.
func (w *postgresWriter) copyRows(ctx context.Context, x *encode.Target, txn *tx.Txn, i, j int, first string) error {
	for i < j {
		k := txn.SameKind(i, j)
		f := x.CopyStatement(txn.Kind(i), w.singleRowTxns > 0)
		sql := f.Copy + f.After
		switch {
		case w.stagedRows >= maxStaged:
			// Truncate before the savepoint, or a rollback would restore the rows.
			first = joinStatements("TRUNCATE "+x.StageTable()+", "+x.NumberedTable(), first)
			w.stagedRows = 0
		case w.stagedRows > 0:
			sql = "DELETE FROM " + f.Stage + "; " + sql
		}

		sql = joinStatements(first, sql)
		if f.After != "" {
			w.stagedRows += k - i
		}

		if _, err := w.pg.CopyFrom(ctx, encode.CopyReader(txn, i, k), sql); err != nil {
			return err
		}

		i, first = k, ""
	}

	return nil
}
