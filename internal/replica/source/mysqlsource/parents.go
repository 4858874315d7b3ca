package mysqlsource

import (
	"bytes"
	"context"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
	"github.com/mqbridge/mqb/message"
)

var _ db.CascadeStream = (*stream)(nil)

// Reasons for a new copy.
const (
	changedCascades = "the foreign keys that cascade into it have changed"
	hiddenCascades  = "the log doesn't show which rows have cascaded into it"
)

// link is a cascade with a synced table that it can reach.
type link struct {
	*db.Cascade
	reached *followed
}

// parent is a table whose changes cascade into synced tables. It needn't be synced itself.
type parent struct {
	links                            []link
	cascadesDeletes, cascadesUpdates bool
	// touchedIn is the number of the last transaction with a cascade.
	touchedIn uint64

	// stored has the columns of tableMap, and referenced those that links refer to. It is nil if the log lacks their names.
	tableMap   *capture.TableMap
	stored     []binlog.Column
	referenced *db.Table
	picks      []int
}

func (s *stream) Watch(table db.Name, cascades []db.Cascade) bool {
	reached := s.find(binlog.Name(table))
	if reached == nil {
		return false
	}

	for i, cascade := range cascades {
		name, child := binlog.Name(cascade.Parent), binlog.Name(cascade.Child)
		if s.parents[name] == nil {
			s.parents[name] = &parent{}
		}

		p, added := s.parents[name], link{&cascades[i], reached}
		p.links, s.linksByChild[child] = append(p.links, added), append(s.linksByChild[child], added)
		p.cascadesDeletes, p.cascadesUpdates = p.cascadesDeletes || cascade.OnDelete != "", p.cascadesUpdates || cascade.OnUpdate != ""
	}

	return true
}

func (s *stream) isWanted(name binlog.Name) bool { return s.parents[name] != nil || s.hasTable(name) }

// findParent returns the table of some rows if they may cascade. If it can't tell how, it asks for new copies instead.
func (s *stream) findParent(ctx context.Context, rows *capture.Rows) (*parent, error) {
	p := s.parents[rows.Map.Folded]
	if p == nil || rows.SkipsForeignKeys || !(rows.Op == message.OpDelete && p.cascadesDeletes || rows.Op == message.OpUpdate && p.cascadesUpdates) {
		return nil, nil
	}

	if p.tableMap == nil || !p.tableMap.Equals(rows.Map) {
		if err := s.describeParent(ctx, p, rows.Map); err != nil {
			return nil, err
		}
	}

	mayChange := rows.Op == message.OpDelete || slices.ContainsFunc(p.picks, func(i int) bool { return capture.IsLogged(rows.LoggedAfter, i) })
	lacksOld := slices.ContainsFunc(p.picks, func(i int) bool { return !capture.IsLogged(rows.Logged, i) })
	if p.referenced == nil || rows.HasPartialJSON || mayChange && lacksOld {
		s.rewriteReached(p, hiddenCascades)
		return nil, s.requireSettings(ctx)
	}

	return p, nil
}

func (s *stream) describeParent(ctx context.Context, p *parent, tableMap *capture.TableMap) error {
	logged, err := s.ParseMap(ctx, tableMap)
	if err != nil {
		return err
	}

	present, err := s.ReadTable(ctx, tableMap.Folded)
	if err != nil {
		return err
	}

	p.tableMap, p.stored, p.referenced, p.picks = tableMap, logged.Columns, nil, nil
	if !logged.HasNames {
		return nil
	}

	p.referenced = s.newVersion(tableMap.Folded, nil, nil).Table
	for i := range p.stored {
		if !slices.ContainsFunc(p.links, func(l link) bool { return slices.Contains(l.ParentColumns, strings.ToLower(p.stored[i].Name)) }) {
			continue
		}

		// If the type is uncertain and wrong, it differs from the child's type, which is then copied again.
		column, _, err := s.completeColumn(ctx, &followed{}, present, p.stored, i)
		if err != nil {
			return err
		}

		p.stored[i].Alias, p.picks = column.Alias, append(p.picks, i)
		p.referenced.Columns = append(p.referenced.Columns, capture.DescribeColumn(&column))
	}

	return nil
}

// queueReferenced reports whether it has queued an event for the decoded change of a parent.
func (s *stream) queueReferenced(rows *pendingRows) bool {
	p := rows.parent
	if rows.Op == message.OpUpdate && !slices.ContainsFunc(p.picks, func(i int) bool { return !bytes.Equal(s.before.Value(i), s.after.Value(i)) }) {
		return false
	}

	if p.touchedIn != s.transaction.number {
		p.touchedIn = s.transaction.number
		for _, l := range p.links {
			s.touch(l.reached)
		}
	}

	if rows.isXA {
		return false
	}

	s.referenced = capture.AppendValues(s.referenced[:0], &s.before, p.picks)
	if rows.Op == message.OpUpdate {
		s.referenced = capture.AppendValues(s.referenced, &s.after, p.picks)
	}

	s.queue = append(s.queue, db.Event{
		Kind: db.EventReferenced, Table: p.referenced, Op: rows.Op,
		Old: s.referenced[:len(p.picks)], New: s.referenced[len(p.picks):], HasChange: rows.table != nil,
	})
	return true
}

// rewriteReached asks for new copies of the tables that a parent can reach. p may be nil.
func (s *stream) rewriteReached(p *parent, reason string) {
	for i := 0; p != nil && i < len(p.links); i++ {
		s.rewrite(p.links[i].reached, reason)
	}
}

// noteParentEffect follows a statement that hides the changes of a parent, or gives its name to another table.
func (s *stream) noteParentEffect(effect binlog.Effect, statement *binlog.Statement) {
	switch {
	case effect.Kind == binlog.Write && effect.Table.Table == "":
		for _, p := range s.parents {
			s.rewriteReached(p, hiddenCascades)
		}
	case effect.Kind == binlog.Write:
		s.rewriteReached(s.parents[effect.Table], hiddenCascades)
	case effect.Kind == binlog.Drop, effect.Kind == binlog.Arrive, effect.Kind == binlog.Create && !statement.IsConditional:
		s.rewriteReached(s.parents[effect.Table], changedCascades)
	}
}

// alterLinks asks for new copies of the tables whose cascades a statement may change.
func (s *stream) alterLinks(statement *binlog.Alteration, query string) {
	renames := func(columns []string) bool {
		return slices.ContainsFunc(statement.Renamed, func(rename binlog.Rename) bool {
			return !strings.EqualFold(rename.From, rename.To) && slices.Contains(columns, strings.ToLower(rename.From))
		})
	}

	for _, l := range s.linksByChild[statement.Table] {
		if renames(l.Columns) || slices.ContainsFunc(statement.DroppedConstraints, func(name string) bool { return strings.EqualFold(name, l.Name) }) {
			s.rewrite(l.reached, changedCascades)
		}
	}

	if p := s.parents[statement.Table]; p != nil {
		getsCascade := binlog.HasCascade(query)
		for _, l := range p.links {
			if getsCascade || renames(l.ParentColumns) {
				s.rewrite(l.reached, changedCascades)
			}
		}
	}
}
