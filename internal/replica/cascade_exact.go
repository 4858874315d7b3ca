package replica

import (
	"context"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/message"
)

// requireExactChild fails if the target may have other values than the source in the columns of a step.
func (p *cascadePlanner) requireExactChild(ctx context.Context, step *cascadeStep, parent *db.Table) error {
	for n, i := range step.columns {
		// The child has only values of its parent, and one that would change the key of a synced table stops the sync.
		if p.applier.Choices.MaySubstitute(step.to.version(), i) && !p.isInSyncedKey(parent, step.ParentColumns[n]) {
			return maybeSubstituted(step.to.version(), i)
		}
	}

	return p.requireUnrounded(ctx, step.to, step.columns)
}

// requireExactParent is the same for columns that others refer to.
func (p *cascadePlanner) requireExactParent(ctx context.Context, to *cascadeTable, names []string) error {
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

func (p *cascadePlanner) isInSyncedKey(table *db.Table, name string) bool {
	synced := p.applier.Follower.Newest(table.ID)
	if synced == nil {
		return false
	}

	columns, err := findColumns(synced, []string{name})
	return err == nil && slices.Contains(synced.Key, columns[0])
}

// requireUnrounded fails if the user has given one of the columns a type in which two values may have become one.
func (p *cascadePlanner) requireUnrounded(ctx context.Context, to *cascadeTable, columns []int) error {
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
