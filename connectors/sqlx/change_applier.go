package sqlx

import (
	"context"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/tx"
)

// statementQueue sends statements in their order, many in one round trip. Any call may return the error
// of an earlier statement. After an error, the queue is empty.
type statementQueue interface {
	// add queues a statement. If it needs a row and finds none, the error is changes.ErrNoRow.
	add(ctx context.Context, statement *changeStatement, cells [][]byte, needsRow bool) error
	// addUpserts queues rows [i, j), which have one kind and are not changes.
	addUpserts(ctx context.Context, txn *tx.Txn, i, j int) error
	// queryRow runs a statement after the queued ones. It returns nil if there is no row.
	queryRow(ctx context.Context, statement *changeStatement, cells [][]byte) ([]string, error)
	flush(ctx context.Context) error
}

// applier writes the rows of a transaction with changes, strictly in their order. So unique indexes, foreign
// keys and collations see what the source saw. The lock of the writer's connection guards it.
type applier struct {
	target     *target
	dialect    dialect
	queue      statementQueue
	statements statementCache[string, *changeStatement] // by form and columns

	change       change
	cells        [][]byte // scratch
	statementKey []byte   // scratch

	displaced *displacedRows
}

// newApplier returns an applier that sends its statements to the queue.
func newApplier(to *target, d dialect, queue statementQueue, displaced *displacedRows) *applier {
	return &applier{target: to, dialect: d, queue: queue, displaced: displaced}
}

// displacedRows are rows whose key a move has taken. A source that swaps keys reports one move after the
// other, so the first one finds its new key taken. That row waits here for its own move, which is in the
// same transaction of the source, but perhaps in a later one of the output.
type displacedRows struct {
	displacedState
	committed displacedState
}

type displacedState struct {
	transaction string
	rows        map[string][][]string // literals, by key; the oldest row first
}

func (s displacedState) clone() displacedState {
	return displacedState{s.transaction, maps.Clone(s.rows)}
}

// rollBack returns to the state of the last commit.
func (d *displacedRows) rollBack() { d.displacedState = d.committed.clone() }

func (d *displacedRows) commit() {
	if d.transaction == "" { // nothing would ever end it
		d.rows = nil
	}

	d.committed = d.clone()
}

// take removes the row that had a key when a transaction of the source began. It returns nil if there is none.
func (d *displacedRows) take(transaction []byte, key [][]byte) []string {
	if string(transaction) != d.transaction && len(d.rows) > 0 {
		d.rows = nil // they were rows that the source didn't have
	}

	if len(d.rows) == 0 {
		return nil
	}

	at := joinCells(key)
	rows := d.rows[at]
	if len(rows) == 0 {
		return nil
	}

	if d.rows[at] = rows[1:]; len(rows) == 1 {
		delete(d.rows, at)
	}

	return rows[0]
}

func (d *displacedRows) put(transaction []byte, key [][]byte, row []string) {
	if d.rows == nil {
		d.rows = map[string][][]string{}
	}

	at := joinCells(key)
	d.transaction, d.rows[at] = string(transaction), append(slices.Clip(d.rows[at]), row)
}

func joinCells(cells [][]byte) string {
	var joined []byte
	for _, cell := range cells {
		joined = append(binary.AppendUvarint(joined, uint64(len(cell))), cell...)
	}

	return string(joined)
}

// hasChanges reports whether any of rows [i, j) is a change.
func hasChanges(txn *tx.Txn, i, j int) bool {
	for ; i < j; i++ {
		if txn.Kind(i) == changeRow {
			return true
		}
	}

	return false
}

// applyRows writes rows [i, j).
func (a *applier) applyRows(ctx context.Context, txn *tx.Txn, i, j int) error {
	for i < j {
		var err error
		end := i + 1
		if txn.Kind(i) == changeRow {
			a.cells = a.change.decode(txn.Encoded(i, end), a.cells)
			err = a.applyChange(ctx)
		} else {
			end = txn.SameKind(i, j)
			err = a.queue.addUpserts(ctx, txn, i, end)
		}

		if err != nil {
			return err
		}

		i = end
	}

	return a.queue.flush(ctx)
}

func (a *applier) applyChange(ctx context.Context) error {
	switch change := &a.change; change.action {
	case changes.ActionWrite:
		if change.has(flagMoves) {
			if err := a.move(ctx); err != nil {
				return err
			}
		}

		return a.write(ctx)
	case changes.ActionDelete, changes.ActionMark:
		if a.displaced.take(change.transaction, a.key()) != nil {
			return nil // the row that has its key now is another one
		}

		if change.action == changes.ActionMark {
			return a.run(ctx, formMark, false)
		}

		return a.run(ctx, formDelete, false)
	case changes.ActionDeleteAll:
		a.displaced.rows = nil
		return a.run(ctx, formDeleteAll, false)
	case changes.ActionMarkAll:
		a.displaced.rows = nil
		return a.run(ctx, formMarkAll, false)
	}

	return nil
}

func (a *applier) key() [][]byte {
	return a.change.cells[a.change.columnCount():][:len(a.target.key)]
}

func (a *applier) oldKey() [][]byte {
	return a.change.cells[a.change.columnCount()+len(a.target.key):]
}

// write updates the row with the change's key, or inserts it.
func (a *applier) write(ctx context.Context) error {
	switch {
	case a.change.has(flagNeedsRow):
		return a.run(ctx, formUpdate, true)
	case !a.change.has(flagTwoSteps):
		return a.run(ctx, formUpsert, false)
	}

	if err := a.run(ctx, formUpdate, false); err != nil {
		return err
	}

	return a.run(ctx, formInsertMissing, false)
}

// move gives the row with the old key the new one, if the table has it. It replaces a row with the new key.
func (a *applier) move(ctx context.Context) error {
	change := &a.change
	if row := a.displaced.take(change.transaction, a.oldKey()); row != nil {
		return a.restore(ctx, row)
	}

	if slices.ContainsFunc(a.target.key, func(c int) bool { return a.target.columns[c].isIdentity }) {
		return a.reinsert(ctx)
	}

	if err := a.makeRoom(ctx, formSelectOccupant, formDeleteOccupant); err != nil {
		return err
	}

	return a.run(ctx, formMove, change.has(flagNeedsOldRow))
}

// reinsert moves a row whose key no UPDATE may set.
func (a *applier) reinsert(ctx context.Context) error {
	row, err := a.queue.queryRow(ctx, a.statement(formSelectOld), a.change.cells)
	if err != nil {
		return err
	}

	if err := a.run(ctx, formDeleteOld, a.change.has(flagNeedsOldRow)); err != nil || row == nil {
		return err
	}

	return a.restore(ctx, row)
}

// restore inserts a row that was taken out of the table, with the values of the change.
func (a *applier) restore(ctx context.Context, row []string) error {
	if err := a.makeRoom(ctx, formSelect, formDelete); err != nil {
		return err
	}

	return a.queue.add(ctx, a.newBuilder().buildRestore(row), a.change.cells, false)
}

// makeRoom deletes the row that has the new key of a move. It keeps a copy if that row may be moved, too.
func (a *applier) makeRoom(ctx context.Context, find, remove statementForm) error {
	if a.change.has(flagMaySwap) {
		row, err := a.queue.queryRow(ctx, a.statement(find), a.change.cells)
		if err != nil {
			return err
		}

		if row != nil {
			a.displaced.put(a.change.transaction, a.key(), row)
		}
	}

	return a.run(ctx, remove, false)
}

func (a *applier) run(ctx context.Context, form statementForm, needsRow bool) error {
	return a.queue.add(ctx, a.statement(form), a.change.cells, needsRow)
}

// statement returns the statement of a form for the columns of the present change.
func (a *applier) statement(form statementForm) *changeStatement {
	a.statementKey = append(append(a.statementKey[:0], byte(form)), a.change.columns...)
	statement := a.statements[string(a.statementKey)]
	if statement != nil {
		return statement
	}

	statement = a.newBuilder().build(form)
	a.statements.put(string(a.statementKey), statement)
	return statement
}

func (a *applier) newBuilder() *statementBuilder {
	return &statementBuilder{target: a.target, dialect: a.dialect, columns: a.change.columnIndexes()}
}
