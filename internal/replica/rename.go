package replica

import (
	"context"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/state"
)

// isFreeName reports whether a table could take a name, as far as the state knows.
func (r *run) isFreeName(table *state.Table, name db.Name) bool {
	return r.state.Tables[name] == nil && name.Schema == table.Name.Schema
}

// canRename reports whether a table that follows the log can take the name of a version.
func (r *run) canRename(table *state.Table, version *db.Table) bool {
	return table.Copy == nil && !table.NeedsCopy && r.isFreeName(table, r.place(version))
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

	if existing != nil || len(rivals) > 0 || !f.run.canRename(table.Table, version) {
		return f.copyAgain(table, "it was renamed to "+version.Name.String())
	}

	// After a crash, the table is the sync's own under either name.
	renamed := *table.Table
	renamed.Name = name
	if err := f.alterer.MarkUnsure(ctx, *table.Table, renamed); err != nil {
		return err
	}

	f.audit.Interrupt()
	if err := f.session.Alter(ctx, db.Placement{From: version, Name: name}, db.Alteration{Kind: db.RenameTable, Name: table.Name.Table}); err != nil {
		return err
	}

	f.sync.Log.Info("a table was renamed", "table", table.Name.String(), "to", name.String())
	f.state.RemoveTable(table.Table)
	if table.Name = name; table.live != nil {
		table.live.Name = name
	}

	f.state.SaveTable(table.Table)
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

	unplaced := map[string]*state.Table{}
	for _, table := range r.state.Sorted(func(table *state.Table) bool { return state.IsStale(table) && !isPlaced[table.Name] }) {
		unplaced[table.Live.ID] = table
	}

	for i, placement := range placements {
		table := unplaced[placement.From.ID]
		if table == nil || !r.isFreeName(table, placement.Name) {
			continue
		}

		if existing, err := r.term.Session.Describe(ctx, placement.Name); err != nil {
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
	for _, table := range r.state.Tables {
		if table.Live != nil {
			isPublished[table.Live.ID] = true
		}
	}

	for _, placement := range placements {
		if table := r.state.Tables[placement.Name]; table != nil && table.Live == nil && isPublished[placement.From.ID] {
			table.IsSuccessor = true
			r.state.SaveTable(table)
		}
	}
}
