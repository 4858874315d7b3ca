package sqltarget

import (
	"context"
	"fmt"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
)

// problems collects the results of a check.
type problems []db.Problem

func (p *problems) add(fix, format string, args ...any) {
	*p = append(*p, db.Problem{What: fmt.Sprintf(format, args...), Fix: fix})
}

func (p *problems) warn(fix, format string, args ...any) {
	*p = append(*p, db.Problem{What: fmt.Sprintf(format, args...), Fix: fix, IsWarning: true})
}

// checkNames finds tables and columns whose names the target can't tell apart. identify returns the same for such tables.
func (p *problems) checkNames(tables []db.Placement, identify func(db.Name) string) {
	sources := map[string]db.Name{}
	for _, table := range tables {
		if other, isTaken := sources[identify(table.Name)]; isTaken {
			p.add("-- leave one of them out of the sync, or rename it", "the tables %s and %s would have the same name in the target", other, table.From.Name)
		}

		sources[identify(table.Name)] = table.From.Name

		columns := map[string]string{}
		for _, column := range table.From.Columns {
			if other, isTaken := columns[strings.ToLower(column.Name)]; isTaken {
				p.add("-- leave one of them out of the sync, or rename it", "the columns %s and %s of %s would have the same name in the target", other, column.Name, table.From.Name)
			}

			columns[strings.ToLower(column.Name)] = column.Name
		}
	}
}

// checkExisting checks a table that the target already has. It returns nil if there is none.
func (s *session) checkExisting(ctx context.Context, found *problems, placed db.Placement) (*table, error) {
	existing, err := s.db.describe(ctx, placed.Name)
	if existing == nil {
		return nil, err
	}

	isView, err := s.db.isView(ctx, placed.Name)
	if isView {
		found.add("DROP VIEW "+existing.quoted+";", "%s is a view in the target", placed.Name)
	}

	if isView || err != nil {
		return nil, err
	}

	if existing.hasKeyOf(placed.From) {
		return existing, nil
	}

	// After the first run, another key may be a change that the engine is going to follow.
	term, _, err := s.readState(ctx, []string{""})
	if from := placed.From; err == nil && term == 0 {
		name, collation := s.QuoteName(shortName(flatName(placed.Name)+"_key")), ""
		if !s.isMySQL() {
			collation = " COLLATE BINARY"
		}

		columns := joinEach(from.Key, ", ", func(i int) string { return s.QuoteName(from.Columns[i].Name) + collation })
		found.add(fmt.Sprintf("CREATE UNIQUE INDEX %s ON %s (%s);", name, existing.quoted, columns),
			"table %s has no unique index on exactly the key of the source (%s)", placed.Name, s.quoteColumns(from, from.Key))
	}

	return existing, err
}

func (p *problems) warnOfTrigger(table db.Name, quotedTrigger string) {
	p.warn("DROP TRIGGER "+quotedTrigger+";", "table %s has the trigger %s, which also runs for the changes of the sync", table, quotedTrigger)
}
