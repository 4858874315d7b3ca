package sqltarget

import (
	"context"
	"fmt"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
)

// Problems collects the results of a check.
type Problems []db.Problem

// Add adds a problem that stops the sync.
func (p *Problems) Add(fix, format string, args ...any) {
	*p = append(*p, db.Problem{What: fmt.Sprintf(format, args...), Fix: fix})
}

// AddSpoiling adds a problem that would cause wrong rows.
func (p *Problems) AddSpoiling(fix, format string, args ...any) {
	*p = append(*p, db.Problem{What: fmt.Sprintf(format, args...), Fix: fix, SpoilsRows: true})
}

// Warn adds a warning.
func (p *Problems) Warn(fix, format string, args ...any) {
	*p = append(*p, db.Problem{What: fmt.Sprintf(format, args...), Fix: fix, IsWarning: true})
}

// CheckNames finds tables and columns whose names the target can't tell apart. identify returns the same for such tables.
func (p *Problems) CheckNames(tables []db.Placement, identify func(db.Name) string) {
	sources := map[string]db.Name{}
	for _, table := range tables {
		if other, isTaken := sources[identify(table.Name)]; isTaken {
			p.Add("-- leave one of them out of the sync, or rename it", "the tables %s and %s would have the same name in the target", other, table.From.Name)
		}

		sources[identify(table.Name)] = table.From.Name

		columns := map[string]string{}
		for _, column := range table.From.Columns {
			if other, isTaken := columns[strings.ToLower(column.Name)]; isTaken {
				p.Add("-- leave one of them out of the sync, or rename it", "the columns %s and %s of %s would have the same name in the target", other, column.Name, table.From.Name)
			}

			columns[strings.ToLower(column.Name)] = column.Name
		}
	}
}

// CheckExisting checks a table that the target already has. It returns nil if there is none.
func (s *Session) CheckExisting(ctx context.Context, found *Problems, placed db.Placement) (*Table, error) {
	existing, err := s.db.ReadTable(ctx, placed.Name)
	if existing == nil {
		return nil, err
	}

	isView, err := s.db.IsView(ctx, placed.Name)
	if isView {
		found.AddSpoiling("DROP VIEW "+existing.Quoted+";", "%s is a view in the target", placed.Name)
	}

	if isView || err != nil {
		return nil, err
	}

	for _, column := range existing.Columns {
		if at := placed.From.Find(column.Name); column.IsComputed && at >= 0 && !placed.From.Columns[at].IsGenerated {
			found.Warn("-- unless the source computes it in the same way, make it an ordinary column", "column %s of table %s is generated, so it ignores the values of the source", column.Name, placed.Name)
		}
	}

	if existing.HasKeyOf(placed.From) {
		return existing, nil
	}

	// After the first run, another key may be a change that the engine is going to follow.
	term, _, err := s.Store.ReadState(ctx, []string{""})
	if from := placed.From; err == nil && term == 0 {
		name, collation := s.QuoteName(ShortName(FlatName(placed.Name)+"_key")), ""
		if !s.isMySQL() {
			collation = " COLLATE BINARY"
		}

		columns := JoinEach(from.Key, ", ", func(i int) string { return s.QuoteName(from.Columns[i].Name) + collation })
		found.Add(fmt.Sprintf("CREATE UNIQUE INDEX %s ON %s (%s);", name, existing.Quoted, columns),
			"table %s has no unique index on exactly the key of the source (%s)", placed.Name, s.QuoteColumns(from, from.Key))
	}

	return existing, err
}

// WarnOfTrigger adds the warning for a trigger.
func (p *Problems) WarnOfTrigger(table db.Name, quotedTrigger string) {
	p.Warn("DROP TRIGGER "+quotedTrigger+";", "table %s has the trigger %s, which also runs for the changes of the sync", table, quotedTrigger)
}
