package sqltarget

import (
	"context"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
)

// Apply implements db.Session.
func (s *Session) Apply(ctx context.Context, sets []*db.Set) error {
	var current db.Name
	err := s.tryWrites(ctx, func() error {
		for _, set := range sets {
			current = set.Name
			if err := s.applySet(ctx, set); err != nil {
				return err
			}
		}

		return nil
	})

	return s.Wrap(err, "write to table", current)
}

func (s *Session) applySet(ctx context.Context, set *db.Set) error {
	set.Missing = 0
	p, err := s.planWrites(ctx, set.From, set.Name)
	if err != nil {
		return err
	}

	if set.Truncate { // TRUNCATE would commit
		if err := s.Exec(ctx, "DELETE FROM "+p.Table.Quoted); err != nil {
			return err
		}
	}

	if err := s.writer.deleteRows(ctx, p, set); err != nil {
		return err
	}

	for _, move := range set.Moves {
		if err := s.writer.moveRow(ctx, p, move); err != nil {
			return err
		}
	}

	if err := s.writer.patchRows(ctx, p, set); err != nil {
		return err
	}

	return s.writer.upsertRows(ctx, p, set.Updates, set.Inserts)
}

func (w *rowWriter) deleteRows(ctx context.Context, p *Plan, set *db.Set) error {
	switch {
	case len(set.Deletes) == 0:
		return nil
	case len(p.From.Key) > 0:
		return w.forKeys(ctx, p, set.Deletes, "DELETE FROM "+p.Table.Quoted+" WHERE ", nil)
	}

	deleted, err := w.db.DeleteEqual(ctx, p, set.Deletes)
	set.Missing += len(set.Deletes) - int(deleted)
	return err
}

func (w *rowWriter) moveRow(ctx context.Context, p *Plan, move db.Move) (err error) {
	if w.item, err = w.appendUpdate(w.item[:0], p, move.Old, move.New, true); err != nil {
		return err
	}

	update := batch{writer: w}
	if err := update.addWrite(ctx, p, move.New); err != nil {
		return err
	}

	if err := update.flush(ctx); err != nil || update.matched > 0 || slices.ContainsFunc(move.New, db.IsUnchanged) {
		return err
	}

	return w.upsertRows(ctx, p, []db.Row{move.New})
}

// patchRows sends many UPDATEs at once. A join with a list of rows would give the values types other than those
// of their columns.
func (w *rowWriter) patchRows(ctx context.Context, p *Plan, set *db.Set) (err error) {
	updates := batch{writer: w, separator: ";"}
	if !w.isMySQL() { // SQLite has no round trips, and counts only the rows of the last statement
		updates.maxItems = 1
	}

	for _, row := range set.Patches {
		if w.item, err = w.appendUpdate(w.item[:0], p, row, row, false); err != nil {
			return err
		}

		if err := updates.addRow(ctx, p.From, row); err != nil {
			return err
		}
	}

	err = updates.flush(ctx)
	set.Missing += len(set.Patches) - int(updates.matched)
	return err
}

// appendUpdate appends a statement that gives the row with the key of old the values of row.
func (w *rowWriter) appendUpdate(dst []byte, p *Plan, old, row db.Row, setsKey bool) (_ []byte, err error) {
	if dst, err = w.appendAssignments(dst, p, row, setsKey); err != nil {
		return dst, err
	}

	return w.appendKeyCondition(append(dst, " WHERE "...), p, old)
}

// appendAssignments appends an UPDATE without its condition.
func (w *rowWriter) appendAssignments(dst []byte, p *Plan, row db.Row, setsKey bool) (_ []byte, err error) {
	dst = append(append(append(dst, w.update...), p.Table.Quoted...), " SET "...)
	start := len(dst)
	for _, i := range p.Written {
		if db.IsUnchanged(row[i]) || !setsKey && p.IsKey(i) {
			continue
		}

		if len(dst) > start {
			dst = append(dst, ',')
		}

		if dst, err = w.appendValue(append(append(dst, p.To[i].Quoted...), '='), p.From, i, row[i], p.To[i]); err != nil {
			return dst, err
		}
	}

	if len(dst) == start { // the statement still tells whether the row exists
		first := p.To[p.Written[0]].Quoted
		dst = append(append(append(dst, first...), '='), first...)
	}

	return dst, nil
}

func (w *rowWriter) upsertRows(ctx context.Context, p *Plan, lists ...[]db.Row) error {
	inserts := w.newInserts(p, p.Table.Quoted, p.upsert)
	for _, rows := range lists {
		for _, row := range rows {
			if err := w.insertRow(ctx, &inserts, p, row); err != nil {
				return err
			}
		}
	}

	return inserts.flush(ctx)
}

func (w *rowWriter) newInserts(p *Plan, table, tail string) batch {
	return batch{writer: w, head: w.insert + table + " (" + p.ColumnList + ") VALUES ", separator: ",", tail: tail}
}

func (w *rowWriter) insertRow(ctx context.Context, inserts *batch, p *Plan, row db.Row) (err error) {
	if w.item, err = w.appendRow(w.item[:0], p, row); err != nil {
		return err
	}

	return inserts.addWrite(ctx, p, row)
}
