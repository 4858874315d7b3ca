package replica

import (
	"context"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/rules"
)

// masksAny reports whether a table has some columns of a foreign key, and masks one. It may be nil.
func masksAny(set rules.Set, table *db.Table, names []string) bool {
	if table == nil || !set.IsActive() {
		return false
	}

	columns, _ := findColumns(table, names)
	return set.Bind(table).Masks(columns...)
}

// requireUnruledStep fails if a step would send masked values to the target, or move rows across a filter.
func (p *cascadePlanner) requireUnruledStep(step *cascadeStep, parent *db.Table) error {
	switch child := step.to.version(); {
	case !p.rules.IsActive():
	case masksAny(p.rules, child, step.Columns) || masksAny(p.rules, parent, step.ParentColumns):
		return unprovable("has a masked column")
	case step.effect != nil && slices.ContainsFunc(step.columns, p.rules.Bind(child).FiltersBy):
		return unprovable("has changed a column that a filter reads")
	}

	return nil
}

// requireUnruledParent fails if the target can't tell all values through which a cascade passes.
func (p *cascadePlanner) requireUnruledParent(table *db.Table, names []string) error {
	if masksAny(p.rules, table, names) || p.rules.IsActive() && p.rules.Bind(table).IsFiltered() {
		return unprovable("passes through rows that are filtered or masked")
	}

	return nil
}

// warnOfRuledCascades names the tables that a cascade makes the sync copy again because of the rules.
func (s *Sync) warnOfRuledCascades(ctx context.Context, set rules.Set, tables []*db.Table) (problems db.Problems, err error) {
	source, ok := s.Source.(db.Cascader)
	if !ok {
		return nil, nil
	}

	byName := map[db.Name]*db.Table{}
	for _, table := range tables {
		byName[table.Name] = table
	}

	found, _, err := source.Cascades(ctx, tables)
	for _, table := range tables {
		isHidden := func(cascade db.Cascade) bool {
			child := byName[cascade.Child]
			return masksAny(set, child, cascade.Columns) || masksAny(set, byName[cascade.Parent], cascade.ParentColumns) ||
				child != nil && (child != table || cascade.Parent == table.Name) && set.Bind(child).IsFiltered()
		}

		if at := slices.IndexFunc(found[table.ID], isHidden); at >= 0 {
			problems.Warn(true, fmt.Sprintf("each cascade of the foreign key %s makes the sync copy %s again, since filters or masks hide its rows", found[table.ID][at].Name, table.Name),
				"-- Unless such cascades are rare, change these rules, or use MySQL 9.6 or later.")
		}
	}

	return problems, err
}
