package apply

import (
	"context"
	"encoding/binary"
	"slices"

	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/encode"
	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/internal/rows/displaced"
)

// Queue sends statements in their order, many in one round trip. Any call may return the error
// of an earlier statement. After an error, the queue is empty.
type Queue interface {
	// Add queues a statement. If it needs a row and finds none, the error is changes.ErrNoRow.
	Add(ctx context.Context, statement *Statement, cells [][]byte, needsRow bool) error
	// AddUpserts queues rows [i, j), which have one kind and are not changes.
	AddUpserts(ctx context.Context, txn *tx.Txn, i, j int) error
	// QueryRow runs a statement after the queued ones. It returns nil if there is no row.
	QueryRow(ctx context.Context, statement *Statement, cells [][]byte) ([]string, error)
	Flush(ctx context.Context) error
}

// Applier writes the rows of a transaction with changes, strictly in their order. So unique indexes, foreign
// keys and collations see what the source saw. The lock of the writer's connection guards it.
type Applier struct {
	target     *encode.Target
	dialect    dialect.Dialect
	queue      Queue
	statements encode.Cache[string, *Statement] // by form, columns and guard

	change       encode.Change
	cells        [][]byte // scratch
	statementKey []byte   // scratch

	displaced *displaced.Rows
}

// New returns an applier that sends its statements to the queue.
func New(to *encode.Target, d dialect.Dialect, queue Queue, rows *displaced.Rows) *Applier {
	return &Applier{target: to, dialect: d, queue: queue, displaced: rows}
}

// takeDisplaced is displaced.Rows.Take for the present change. A row consists of literals.
func (a *Applier) takeDisplaced(key [][]byte) (row []string, ok bool, err error) {
	if a.displaced.IsEmpty() {
		return nil, false, nil
	}

	found, ok, err := a.displaced.Take(a.target.Table.Name, displaced.TransactionOf(a.change.Transaction), joinCells(key))
	row, _ = found.([]string)
	return row, ok, err
}

func joinCells(cells [][]byte) (joined []byte) {
	for _, cell := range cells {
		joined = append(binary.AppendUvarint(joined, uint64(len(cell))), cell...)
	}

	return joined
}

// HasChanges reports whether any of rows [i, j) is a change.
func HasChanges(txn *tx.Txn, i, j int) bool {
	for ; i < j; i++ {
		if txn.Kind(i) == encode.ChangeRow {
			return true
		}
	}

	return false
}

// ApplyRows writes rows [i, j).
func (a *Applier) ApplyRows(ctx context.Context, txn *tx.Txn, i, j int) error {
	for i < j {
		var err error
		end := i + 1
		if txn.Kind(i) == encode.ChangeRow {
			a.cells = a.change.Decode(txn.Encoded(i, end), a.cells)
			err = a.applyChange(ctx)
		} else {
			end = txn.SameKind(i, j)
			err = a.queue.AddUpserts(ctx, txn, i, end)
		}

		if err != nil {
			return err
		}

		i = end
	}

	return a.queue.Flush(ctx)
}

func (a *Applier) applyChange(ctx context.Context) error {
	switch change := &a.change; change.Action {
	case changes.ActionWrite:
		if change.Has(encode.FlagMoves) {
			if err := a.move(ctx); err != nil {
				return err
			}
		}

		return a.write(ctx)
	case changes.ActionDelete, changes.ActionMark:
		if _, isDisplaced, err := a.takeDisplaced(a.key()); isDisplaced || err != nil {
			return err // the row that has its key now is another one
		}

		if change.Action == changes.ActionMark {
			return a.run(ctx, formMark, false)
		}

		return a.run(ctx, formDeleteGuarded, false)
	case changes.ActionDeleteAll:
		a.displaced.Clear(a.target.Table.Name)
		return a.run(ctx, formDeleteAll, false)
	case changes.ActionMarkAll:
		a.displaced.Clear(a.target.Table.Name)
		return a.run(ctx, formMarkAll, false)
	}

	return nil
}

func (a *Applier) key() [][]byte {
	return a.change.Cells[a.change.ColumnCount():][:len(a.target.Key)]
}

func (a *Applier) oldKey() [][]byte {
	return a.change.Cells[a.change.ColumnCount()+len(a.target.Key):][:len(a.target.Key)]
}

// write updates the row with the change's key, or inserts it.
func (a *Applier) write(ctx context.Context) error {
	switch {
	case a.change.Has(encode.FlagOnlyUpdates):
		return a.run(ctx, formUpdate, false)
	case a.change.Has(encode.FlagNeedsUnmarked):
		return a.run(ctx, formUpdateUnmarked, true)
	case a.change.Has(encode.FlagNeedsRow):
		return a.run(ctx, formUpdate, true)
	case !a.change.Has(encode.FlagTwoSteps):
		return a.run(ctx, formUpsert, false)
	}

	// Another partition may insert the row between the two steps, and then neither would compare the versions.
	if a.target.Version >= 0 {
		if err := a.run(ctx, formTryInsert, false); err != nil {
			return err
		}
	}

	if err := a.run(ctx, formUpdate, false); err != nil {
		return err
	}

	return a.run(ctx, formInsertMissing, false)
}

// move gives the row with the old key the new one, if the table has it. It replaces a row with the new key.
func (a *Applier) move(ctx context.Context) error {
	change := &a.change
	switch row, isDisplaced, err := a.takeDisplaced(a.oldKey()); {
	case err != nil:
		return err
	case row != nil:
		return a.restore(ctx, row)
	case isDisplaced: // by an earlier run, so the row is written as a new one
		return a.makeRoom(ctx, formSelect, formDelete)
	}

	if slices.ContainsFunc(a.target.Key, func(c int) bool { return a.target.Columns[c].IsIdentity }) {
		return a.reinsert(ctx)
	}

	if err := a.makeRoom(ctx, formSelectOccupant, formDeleteOccupant); err != nil {
		return err
	}

	if change.Has(encode.FlagNeedsUnmarked) {
		return a.run(ctx, formMoveUnmarked, change.Has(encode.FlagNeedsOldRow))
	}

	return a.run(ctx, formMove, change.Has(encode.FlagNeedsOldRow))
}

// reinsert moves a row whose key no UPDATE may set.
func (a *Applier) reinsert(ctx context.Context) error {
	row, err := a.queue.QueryRow(ctx, a.statement(formSelectOld), a.change.Cells)
	if err != nil {
		return err
	}

	if err := a.run(ctx, formDeleteOld, a.change.Has(encode.FlagNeedsOldRow)); err != nil || row == nil {
		return err
	}

	return a.restore(ctx, row)
}

// restore inserts a row that was taken out of the table, with the values of the change.
func (a *Applier) restore(ctx context.Context, row []string) error {
	if err := a.makeRoom(ctx, formSelect, formDelete); err != nil {
		return err
	}

	return a.queue.Add(ctx, a.newBuilder().buildRestore(row), a.change.Cells, false)
}

// makeRoom deletes the row that has the new key of a move. It keeps a copy if that row may be moved, too.
func (a *Applier) makeRoom(ctx context.Context, find, remove statementForm) error {
	if a.change.Has(encode.FlagMaySwap) {
		row, err := a.queue.QueryRow(ctx, a.statement(find), a.change.Cells)
		if err != nil {
			return err
		}

		if row != nil {
			a.displaced.Put(a.target.Table.Name, displaced.TransactionOf(a.change.Transaction), joinCells(a.key()), row)
		}
	}

	return a.run(ctx, remove, false)
}

func (a *Applier) run(ctx context.Context, form statementForm, needsRow bool) error {
	return a.queue.Add(ctx, a.statement(form), a.change.Cells, needsRow)
}

// statement returns the statement of a form for the columns of the present change.
func (a *Applier) statement(form statementForm) *Statement {
	a.statementKey = binary.AppendUvarint(append(a.statementKey[:0], byte(form)), uint64(len(a.change.Columns)))
	a.statementKey = append(append(a.statementKey, a.change.Columns...), a.change.Guard...)
	statement := a.statements[string(a.statementKey)]
	if statement != nil {
		return statement
	}

	statement = a.newBuilder().build(form)
	a.statements.Put(string(a.statementKey), statement)
	return statement
}

func (a *Applier) newBuilder() *statementBuilder {
	guard, guardCell := a.change.GuardTests()
	return &statementBuilder{target: a.target, dialect: a.dialect, columns: a.change.ColumnIndexes(), guard: guard, guardCell: guardCell}
}
