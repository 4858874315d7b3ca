package mysqlsource

import (
	"cmp"
	"context"
	"slices"

	gomysql "github.com/go-mysql-org/go-mysql/mysql"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

// followed is what a stream knows about a synced table.
type followed struct {
	name binlog.Name
	// version is the last one that was reported, or nil.
	version *version
	// pending has what has happened to it since, or is nil.
	pending *alteration

	// tableMap is the last one in the log.
	tableMap *capture.TableMap
	// stored has the columns of tableMap. It is nil until version describes them.
	stored []binlog.Column

	// These are numbers of transactions.
	touchedIn, rewrittenIn uint64
}

// find returns the table with a folded name, or nil if it isn't synced.
func (s *stream) find(name binlog.Name) *followed {
	if s.tables[name] == nil && s.hasTable(name) {
		s.tables[name] = &followed{name: name}
	}

	return s.tables[name]
}

// setMap keeps the columns if the server has only opened the table anew.
func (t *followed) setMap(next *capture.TableMap) {
	if t.tableMap != next && (t.tableMap == nil || !t.tableMap.Equals(next)) {
		t.stored = nil
	}

	t.tableMap = next
}

// identifies reports whether an old row with some logged columns can be found in the target.
func (t *followed) identifies(logged []byte) bool {
	for i, column := range t.version.picks {
		if !capture.IsLogged(logged, column) && (len(t.version.Key) == 0 || slices.Contains(t.version.Key, i)) {
			return false
		}
	}

	return true
}

// describeLogged finds the version of a table map. If it can't, it leaves stored empty and asks for a new copy.
func (s *stream) describeLogged(ctx context.Context, table *followed) error {
	logged, err := s.ParseMap(ctx, table.tableMap)
	if err != nil {
		return err
	}

	if !logged.HasNames {
		return s.rewriteUnlessMisconfigured(ctx, table, "it was changed while binlog_row_metadata wasn't FULL")
	}

	present, err := s.ReadTable(ctx, table.name)
	if err != nil {
		return err
	}

	var columns []capture.Column
	for i := 0; i < len(logged.Columns) && !s.IsHidden(logged.Columns[i:], present); i++ {
		column, isCertain, err := s.completeColumn(ctx, table, present, logged.Columns, i)
		if err != nil {
			return err
		}

		if !isCertain {
			s.rewrite(table, "the log doesn't say enough about the type that column "+column.Name+" had")
			return nil
		}

		columns, logged.Columns[i].Alias = append(columns, column), column.Alias
	}

	s.adoptLogged(table, s.newVersion(table.name, columns, logged.Key))
	table.stored = logged.Columns
	return nil
}

// completeColumn adds what the log doesn't say about a type, such as ZEROFILL. That comes from the present
// table, unless the column was altered or dropped since.
func (s *stream) completeColumn(ctx context.Context, table *followed, present *capture.Table, all []binlog.Column, i int) (column capture.Column, isCertain bool, err error) {
	logged := &all[i]
	var candidates []capture.Column
	if at := present.Find(logged.Name); at >= 0 {
		if candidates = append(candidates, present.Columns[at]); logged.Type != logged.PlainType() && present.Columns[at].Scale > 0 {
			return present.Columns[at], false, nil // the format of MariaDB 5.3, which is a Problem
		}
	}

	if table.version != nil {
		name := table.pending.formerName(logged.Name)
		candidates = append(candidates, slices.DeleteFunc(slices.Clone(table.version.all), func(c capture.Column) bool { return c.Name != name })...)
	}

	// MariaDB logs a UUID or an address as BINARY, and their values are spelled differently.
	mayHaveAlias := s.IsMariaDB && logged.Type == gomysql.MYSQL_TYPE_STRING && logged.Charset == nil && (logged.Length == 4 || logged.Length == 16)
	if i < len(present.Columns) && !mayHaveAlias { // perhaps it was only renamed
		candidates = append(candidates, present.Columns[i])
	}

	masked := *logged
	masked.Labels = lists.Map(logged.Labels, capture.MaskEmoji)
	at := slices.IndexFunc(candidates, func(c capture.Column) bool { return masked.IsLike(&c.Column) || logged.IsLike(&c.Column) })
	if at >= 0 {
		column = candidates[at]
		column.Name, column.IsNullable = logged.Name, logged.IsNullable
	} else {
		column = capture.Column{Column: masked, ColumnType: masked.SQLType()}
	}

	// The present collation may take two of the logged keys for equal.
	if logged.Charset != nil {
		column.CollationName, column.CharsetName, err = s.Collation(ctx, logged.Collation)
	}

	return column, at >= 0 || !mayHaveAlias, err
}

// adoptLogged is adopt for a version of which only the columns are known. The catalog may be far ahead: it may have a
// unique index that the next rows break, or lack a partition that the log has yet to drop.
func (s *stream) adoptLogged(table *followed, next *version) {
	since := cmp.Or(table.pending, &alteration{})
	next.Inherit = func(changes *db.Difference) ([]db.Index, []db.Partition) {
		return since.inheritIndexes(changes), since.Partitions.inherit(changes)
	}

	s.adopt(table, next)
}

// adopt makes a version the present one, with what the pending alteration knows about it. An equal Table keeps
// its address.
func (s *stream) adopt(table *followed, next *version) {
	if table.pending != nil {
		table.pending.annotate(next.Table)
		s.setPending(table, nil)
	} else if table.version != nil && isSameVersion(table.version.Table, next.Table) {
		next.Table = table.version.Table
	}

	table.version, table.stored = next, nil
}

func isSameVersion(a, b *db.Table) bool {
	return a.Storage == b.Storage && slices.Equal(a.Key, b.Key)
}

// rewrite asks for a new copy of a table, and forgets its columns.
func (s *stream) rewrite(table *followed, reason string) {
	if table.rewrittenIn == s.transaction.number {
		return
	}

	s.setPending(table, nil)
	table.version, table.stored, table.rewrittenIn = nil, nil, s.transaction.number
	s.queue = append(s.queue, db.Event{Kind: db.EventRewritten, Table: s.named(table), Reason: reason})
}

// named returns a Table for an event without rows.
func (s *stream) named(table *followed) *db.Table { return s.newVersion(table.name, nil, nil).Table }

func (s *stream) rewriteEach(tables []*followed, reason string) {
	for _, table := range tables {
		s.rewrite(table, reason)
	}
}

// rewriteUnlessMisconfigured stops if the settings of the server are the cause. Each further change would need
// another copy.
func (s *stream) rewriteUnlessMisconfigured(ctx context.Context, table *followed, reason string) error {
	if err := s.requireSettings(ctx); err != nil {
		return err
	}

	s.rewrite(table, reason)
	return nil
}
