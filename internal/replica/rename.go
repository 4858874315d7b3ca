package replica

import (
	"context"

	"github.com/mqbridge/mqb/internal/db"
)

// isFreeName reports whether a table could take a name, as far as the state knows.
func (r *run) isFreeName(table *tableState, name db.Name) bool {
	return r.state.tables[name] == nil && name.Schema == table.Name.Schema
}

// canRename reports whether a table that follows the log can take the name of a version.
func (r *run) canRename(table *tableState, version *db.Table) bool {
	return table.copy == nil && !table.NeedsCopy && r.isFreeName(table, r.place(version))
}

// rename follows the new name of a table if that is free. Otherwise the table is copied under its new name.
func (f *follower) rename(ctx context.Context, table *followed, version *db.Table) error {
	name := f.run.place(version)
	existing, err := f.session.Describe(ctx, name)
	if err != nil {
		return err
	}

	// Another sync may still be copying a table with that name.
	rivals, err := f.run.findRivals(ctx, []db.Placement{{From: version, Name: name}})
	if err != nil {
		return err
	}

	if existing != nil || len(rivals) > 0 || !f.run.canRename(table.tableState, version) {
		return f.copyAgain(table, "it was renamed to "+version.Name.String())
	}

	// After a crash, the table is the sync's own under either name.
	renamed := *table.tableState
	renamed.Name = name
	if err := f.alterer.markUnsure(ctx, *table.tableState, renamed); err != nil {
		return err
	}

	f.audit.interrupt()
	if err := f.session.Alter(ctx, db.Placement{From: version, Name: name}, db.Alteration{Kind: db.RenameTable, Name: table.Name.Table}); err != nil {
		return err
	}

	f.sync.Log.Info("a table was renamed", "table", table.Name.String(), "to", name.String())
	f.state.removeTable(table.tableState)
	if table.Name = name; table.live != nil {
		table.live.Name = name
	}

	f.state.saveTable(table.tableState)
	return nil
}

// placeTables is Placements, except that a stale table keeps its name until its new copy is published. So the views
// and rights of a table that was both renamed and rewritten stay with it.
func (r *run) placeTables(ctx context.Context) ([]db.Placement, error) {
	placements, err := r.sync.Placements(ctx)
	if err != nil || !r.sync.Target.Traits().AltersInTransaction {
		return placements, err
	}

	isPlaced := map[db.Name]bool{}
	for _, placement := range placements {
		isPlaced[placement.Name] = true
	}

	unplaced := map[string]*tableState{}
	for _, table := range r.state.sorted(func(table *tableState) bool { return isStale(table) && !isPlaced[table.Name] }) {
		unplaced[table.Live.ID] = table
	}

	for i, placement := range placements {
		table := unplaced[placement.From.ID]
		if table == nil || !r.isFreeName(table, placement.Name) {
			continue
		}

		if existing, err := r.term.session.Describe(ctx, placement.Name); err != nil {
			return nil, err
		} else if existing == nil {
			placements[i].Name = table.Name
		}
	}

	return placements, nil
}

// markSuccessors finds the published tables that are copied under a new name.
func (r *run) markSuccessors(placements []db.Placement) {
	isPublished := map[string]bool{}
	for _, table := range r.state.tables {
		if table.Live != nil {
			isPublished[table.Live.ID] = true
		}
	}

	for _, placement := range placements {
		if table := r.state.tables[placement.Name]; table != nil && table.Live == nil && isPublished[placement.From.ID] {
			table.IsSuccessor = true
			r.state.saveTable(table)
		}
	}
}
