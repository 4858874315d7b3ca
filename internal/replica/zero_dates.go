package replica

import (
	"context"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
)

// relaxedDates returns the columns that need NULL in the target only for their zero dates. version may be nil.
func (a *tableAlterer) relaxedDates(version *db.Table) (columns []int) {
	for i := 0; version != nil && i < len(version.Columns); i++ {
		if !version.Columns[i].Nullable && a.Choices.MayBecomeNull(version, i) {
			columns = append(columns, i)
		}
	}

	return columns
}

// withNullDates returns the version from which the target defines a table. The state keeps that of the source.
func (a *tableAlterer) withNullDates(version *db.Table) *db.Table {
	columns := a.relaxedDates(version)
	if len(columns) == 0 {
		return version
	}

	relaxed := *version
	relaxed.Columns = slices.Clone(version.Columns)
	for _, i := range columns {
		relaxed.Columns[i].Nullable = true
	}

	return &relaxed
}

// allowNullDates is for the tables from before the choice, and for those to which an interrupted finish has added
// NOT NULL. A table of the user keeps its constraints.
func (a *tableAlterer) allowNullDates(ctx context.Context) error {
	for _, table := range a.Term.state.sorted(hasCopy) {
		if err := a.allowNullDatesIn(ctx, db.Placement{From: table.copy.Table, Name: table.stagingName()}); err != nil {
			return err
		}
	}

	for _, table := range a.Term.state.sorted(func(table *tableState) bool { return table.IsCreated && !table.IsGone }) {
		if err := a.allowNullDatesIn(ctx, db.Placement{From: table.Live, Name: table.Name}); err != nil {
			return err
		}
	}

	return nil
}

func (a *tableAlterer) allowNullDatesIn(ctx context.Context, table db.Placement) error {
	columns := a.relaxedDates(table.From)
	if len(columns) == 0 {
		return nil
	}

	existing, err := a.Term.session.Describe(ctx, table.Name)
	if err != nil || existing == nil {
		return err
	}

	for _, i := range columns {
		name := table.From.Columns[i].Name
		if at := existing.Find(name); at < 0 || existing.Columns[at].Nullable || slices.Contains(existing.Key, at) {
			continue
		}

		if err := a.runAlteration(ctx, table, db.Alteration{Kind: db.AllowNull, Column: i, Name: name}); err != nil {
			return err
		}

		if err := a.Term.commit(ctx, 0); err != nil {
			return err
		}
	}

	return nil
}
