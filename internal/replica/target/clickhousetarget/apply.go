package clickhousetarget

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/message"
)

// statementBytes is the size of rows at which a statement is sent.
const statementBytes = 4 << 20

// Apply implements db.Session.
func (s *session) Apply(ctx context.Context, sets []*db.Set) error {
	for _, set := range sets {
		if err := s.applySet(ctx, set); err != nil {
			return wrapError("write to table "+set.Name.String(), err)
		}
	}

	return nil
}

// readLayout is called for each write, since the server would squeeze values into a column that somebody has narrowed.
func (t *target) readLayout(ctx context.Context, from *db.Table, name db.Name) (*layout, error) {
	if err := refuse(t.checkTable(db.Placement{From: from, Name: name}, nil)); err != nil {
		return nil, err
	}

	columns, err := t.readColumns(ctx, name)
	if err != nil {
		return nil, err
	}

	return newLayout(from, name, columns)
}

func (s *session) applySet(ctx context.Context, set *db.Set) error {
	l, err := s.readLayout(ctx, set.From, set.Name)
	if err != nil {
		return err
	}

	if set.Truncate {
		// TRUNCATE has no place for a fence.
		version, err := s.nextVersion(ctx, l.name)
		if err == nil {
			err = s.deleteRows(ctx, l, "1", version)
		}

		if err != nil {
			return err
		}
	}

	for _, move := range set.Moves {
		if err := s.applyMove(ctx, l, move); err != nil {
			return err
		}
	}

	set.Missing, err = s.applyRows(ctx, l, set)
	return err
}

// deleteRows marks the rows that meet a condition as deleted.
func (s *session) deleteRows(ctx context.Context, l *layout, condition string, version uint64) error {
	key := keyNames(l.from)
	return s.execute(ctx, fmt.Sprintf("%s SELECT %s, %d, 1 FROM %s FINAL WHERE %s AND %s",
		s.insertInto(l.name, key), key, version, s.quoteTable(l.name), condition, s.fence()))
}

// applyRows writes deletes, patches, updates and inserts. Their keys differ, so they share a version.
func (s *session) applyRows(ctx context.Context, l *layout, set *db.Set) (missing int, err error) {
	version, err := s.nextVersion(ctx, l.name)
	if err != nil {
		return 0, err
	}

	// An insert replaces a whole row, so the values that the source didn't send have to be read.
	merged, whole := set.Patches, slices.Concat(set.Updates, set.Inserts)
	if l.hasOtherColumns() {
		merged, whole = slices.Concat(merged, whole), nil
	}

	isFound, err := s.mergeRows(ctx, l, merged, version)
	if err != nil {
		return 0, err
	}

	for i, row := range merged {
		if !isFound[i] && i < len(set.Patches) {
			missing++
		} else if !isFound[i] {
			whole = append(whole, row)
		}
	}

	out := s.newInsert(l.name, l.shared())
	for _, row := range set.Deletes {
		if out.rows, err = s.encoder.appendDelete(out.rows, l, row, len(out.columns), version); err != nil {
			return 0, err
		}

		if err := out.sendIfFull(ctx); err != nil {
			return 0, err
		}
	}

	for _, row := range whole {
		if out.rows, err = s.encoder.appendRow(out.rows, l, row, nil, version); err != nil {
			return 0, err
		}

		if err := out.sendIfFull(ctx); err != nil {
			return 0, err
		}
	}

	return missing, out.send(ctx)
}

// mergeRows writes rows over the stored ones with their keys. It reports which of them exist.
func (s *session) mergeRows(ctx context.Context, l *layout, rows []db.Row, version uint64) (isFound []bool, err error) {
	isFound = make([]bool, len(rows))
	out := s.newInsert(l.name, l.columns)
	err = s.lookUp(ctx, l, quoteColumns(l.columns), rows, func(i int, stored db.Row) (err error) {
		isFound[i] = true
		if out.rows, err = s.encoder.appendRow(out.rows, l, rows[i], stored, version); err != nil {
			return err
		}

		return out.sendIfFull(ctx)
	})
	if err != nil {
		return nil, err
	}

	return isFound, out.send(ctx)
}

// applyMove deletes the old key and writes the new one in one insert, so no crash loses the unchanged values.
func (s *session) applyMove(ctx context.Context, l *layout, move db.Move) error {
	isPartial := slices.ContainsFunc(move.New, db.IsUnchanged)
	var stored db.Row
	if isPartial || l.hasOtherColumns() {
		err := s.lookUp(ctx, l, quoteColumns(l.columns), []db.Row{move.Old}, func(_ int, row db.Row) error {
			stored = make(db.Row, len(row))
			for i, value := range row {
				stored[i] = bytes.Clone(value)
			}

			return nil
		})
		if err != nil || stored == nil && isPartial {
			return err
		}

		if stored == nil { // an earlier term may have moved the row, with the other columns
			_, err := s.applyRows(ctx, l, &db.Set{Updates: []db.Row{move.New}})
			return err
		}
	}

	version, err := s.nextVersion(ctx, l.name)
	if err != nil {
		return err
	}

	// If the keys are equal here, such as 1.0 and 1.00, the later row wins.
	out := s.newInsert(l.name, l.columns[:max(len(move.New), len(stored))])
	if out.rows, err = s.encoder.appendDelete(out.rows, l, move.Old, len(out.columns), version); err != nil {
		return err
	}

	if out.rows, err = s.encoder.appendRow(out.rows, l, move.New, stored, version); err != nil {
		return err
	}

	return out.send(ctx)
}

// insert collects encoded rows, and sends them with a fence.
type insert struct {
	session *session
	table   db.Name
	columns []message.Column
	rows    []byte
}

func (s *session) newInsert(table db.Name, columns []message.Column) *insert {
	return &insert{session: s, table: table, columns: columns}
}

func (in *insert) sendIfFull(ctx context.Context) error {
	if len(in.rows) < statementBytes {
		return nil
	}

	return in.send(ctx)
}

func (in *insert) send(ctx context.Context) error {
	if len(in.rows) == 0 {
		return nil
	}

	var structure strings.Builder
	for i, column := range in.columns {
		fmt.Fprintf(&structure, "c%d %s, ", i, column.Native)
	}

	s, rows := in.session, rowsAsTable(structure.String()+ownColumns, in.rows)
	in.rows = in.rows[:0]
	return s.execute(ctx, s.insertInto(in.table, quoteColumns(in.columns)...)+" SELECT * FROM "+rows+" WHERE "+s.fence())
}
