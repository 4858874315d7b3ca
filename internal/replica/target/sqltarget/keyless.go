package sqltarget

import (
	"context"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/message"
)

// A DELETE for each row of a table without a key would read the table each time. So the rows go to a temporary
// table with the same types, and the table is read a fixed number of times for all of them.
const (
	WantedTable = db.OwnPrefix + "wanted"
	GroupsTable = db.OwnPrefix + "groups"

	// maxFilterBytes bounds the result of RoughFilter.
	maxFilterBytes = 32 << 10
)

// CreateTemporary returns the statement for an empty temporary table with some columns of another one.
func (s *Syntax) CreateTemporary(name, columns string, like *Table) string {
	if s.isMySQL() { // the server may require a key
		name += " (__mqb_id bigint AUTO_INCREMENT PRIMARY KEY)"
	}

	return "CREATE TEMPORARY TABLE " + name + " AS SELECT " + columns + " FROM " + like.Quoted + " LIMIT 0"
}

// FillWanted creates a temporary table with some rows.
func (s *Session) FillWanted(ctx context.Context, p *Plan, rows []db.Row) error {
	if err := s.Exec(ctx, s.CreateTemporary(WantedTable, p.ColumnList, p.Table)); err != nil {
		return err
	}

	inserts := s.writer.newInserts(p, WantedTable, "")
	for _, row := range rows {
		if err := s.writer.insertRow(ctx, &inserts, p, row); err != nil {
			return err
		}
	}

	return inserts.flush(ctx)
}

// RoughFilter returns a cheap condition that holds for all rows of a table that equal one of some rows. It
// prefers a column with an index. Its columns begin with a qualifier.
func (s *Session) RoughFilter(p *Plan, rows []db.Row, qualifier string) string {
	var candidates []int
	for _, i := range p.Written {
		switch to := p.To[i]; to.Type {
		case message.TypeInt, message.TypeText, message.TypeDate, message.TypeTimestamp, message.TypeInstant:
			if slices.ContainsFunc(p.Table.Indexes, func(index Index) bool { return index.Columns[0] == to.Name }) {
				candidates = slices.Insert(candidates, 0, i)
			} else {
				candidates = append(candidates, i)
			}
		}
	}

	for _, i := range candidates {
		if list, ok := s.writer.listValues(p, rows, i); ok {
			return qualifier + p.To[i].Quoted + " IN (" + list + ")"
		}
	}

	return "1"
}

// listValues returns the values of a column as a list, unless one is NULL or they are too long.
func (w *rowWriter) listValues(p *Plan, rows []db.Row, i int) (_ string, ok bool) {
	var list []byte
	for _, row := range rows {
		var err error
		if list, err = w.appendValue(append(list, ','), p.From, i, row[i], p.To[i]); err != nil || row[i] == nil || len(list) > min(maxFilterBytes, w.maxStatement/2) {
			return "", false
		}
	}

	return string(list[1:]), true
}
