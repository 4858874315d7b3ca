package cascade

import (
	"context"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/rules"
	"github.com/mqbridge/mqb/message"
)

// requireExactChild fails if the target may have other values than the source in the columns of a step.
func (p *planner) requireExactChild(ctx context.Context, step *Step, parent *db.Table) error {
	for n, i := range step.columns {
		// The child has only values of its parent, and one that would change the key of a synced table stops the sync.
		if p.applier.Choices.MaySubstitute(step.to.version(), i) && !p.isInSyncedKey(parent, step.ParentColumns[n]) {
			return maybeSubstituted(step.to.version(), i)
		}
	}

	return p.requireUnrounded(ctx, step.to, step.columns)
}

// requireExactParent is the same for columns that others refer to.
func (p *planner) requireExactParent(ctx context.Context, to *Table, names []string) error {
	columns, err := findColumns(to.version(), names)
	if err != nil {
		return err
	}

	for _, i := range columns {
		if p.applier.Choices.MaySubstitute(to.version(), i) {
			return maybeSubstituted(to.version(), i)
		}
	}

	return p.requireUnrounded(ctx, to, columns)
}

func maybeSubstituted(table *db.Table, column int) error {
	return unprovable("needs the column " + table.Columns[column].Name + ", in which zero dates or NUL characters may have been replaced")
}

func (p *planner) isInSyncedKey(table *db.Table, name string) bool {
	synced := p.applier.Follower.Newest(table.ID)
	if synced == nil {
		return false
	}

	columns, err := findColumns(synced, []string{name})
	return err == nil && slices.Contains(synced.Key, columns[0])
}

// requireUnrounded fails if the user has given one of the columns a type in which two values may have become one.
func (p *planner) requireUnrounded(ctx context.Context, to *Table, columns []int) error {
	for _, i := range columns {
		column := &to.version().Columns[i]
		if column.Type != message.TypeDecimal && column.Type != message.TypeTimestamp && column.Type != message.TypeInstant {
			continue
		}

		existing, err := p.describeTarget(ctx, to)
		if err != nil {
			return err
		}

		at, err := findColumns(existing, []string{column.Name})
		if err != nil {
			return err
		}

		if has := &existing.Columns[at[0]]; (has.Type != column.Type || has.Scale < column.Scale) && !p.applier.Session.Holds(to.version(), i, has) {
			return unprovable("needs the column " + column.Name + ", whose type in the target may round its values")
		}
	}

	return nil
}

// masksAny reports whether a table has some columns of a foreign key, and masks one. It may be nil.
func masksAny(set rules.Set, table *db.Table, names []string) bool {
	if table == nil || !set.IsActive() {
		return false
	}

	columns, _ := findColumns(table, names)
	return set.Bind(table).Masks(columns...)
}

// requireUnruledStep fails if a step would send masked values to the target, or move rows across a filter.
func (p *planner) requireUnruledStep(step *Step, parent *db.Table) error {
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
func (p *planner) requireUnruledParent(table *db.Table, names []string) error {
	if masksAny(p.rules, table, names) || p.rules.IsActive() && p.rules.Bind(table).IsFiltered() {
		return unprovable("passes through rows that are filtered or masked")
	}

	return nil
}

// CheckRules names the tables that a cascade makes the sync copy again because of the rules.
func CheckRules(ctx context.Context, from db.Source, set rules.Set, tables []*db.Table) (problems db.Problems, err error) {
	source, ok := from.(db.Cascader)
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
