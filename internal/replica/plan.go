package replica

import (
	"context"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/message"
)

// plan brings the state in line with the tables of the source, and returns those that have to be copied.
func (r *run) plan(ctx context.Context) (pending []db.Placement, err error) {
	if err := r.dropLeftovers(ctx); err != nil {
		return nil, err
	}

	r.takeRequest()
	if err := r.takeFindings(ctx); err != nil {
		return nil, err
	}

	placements, err := r.captureTables(ctx)
	if err != nil {
		return nil, err
	}

	if err := r.dropSuspectIndexes(ctx, placements); err != nil {
		return nil, err
	}

	isPresent := map[db.Name]bool{}
	for _, placement := range placements {
		isPresent[placement.Name] = true
		if table := r.tables[placement.Name]; table != nil && table.isPending() {
			pending = append(pending, placement)
		}
	}

	// A table that follows the log stays until the log has passed its end.
	for _, table := range r.sorted(func(table *tableState) bool { return !isPresent[table.Name] && (table.isPending() || hasCopy(table)) }) {
		if err := r.abandonCopy(ctx, table); err != nil {
			return nil, err
		}
	}

	if err := r.markPositions(ctx, len(pending) > 0); err != nil {
		return nil, err
	}

	if err := r.commit(ctx, 0); err != nil {
		return nil, err
	}

	if err := r.checkUsersTables(ctx, placements); err != nil {
		return nil, err
	}

	return pending, r.checkProgress(placements)
}

// takeFindings marks the tables that the last round, or a crash, has left in need of a new copy.
func (r *run) takeFindings(ctx context.Context) error {
	followed := r.followedByID()
	for _, table := range r.sorted(hasCopy) {
		if err := r.checkStaging(ctx, table); err != nil {
			return err
		}

		if other := followed[table.copy.Table.ID]; other != nil && other != table {
			r.markStale(other, "it was renamed to "+table.copy.Table.Name.String())
		}

		if err := r.takeInterruption(table); err != nil {
			return err
		}

		if reason := r.staleTables[table.copy.Table.ID]; reason != "" {
			if err := r.noteSetback(table, reason); err != nil {
				return err
			}

			r.markStale(table, reason)
		}
	}

	for id, reason := range r.staleTables {
		if table := followed[id]; table != nil && !isStale(table) {
			r.markStale(table, reason)
		}
	}

	clear(r.staleTables)
	r.takeDoubts()
	return nil
}

// captureTables admits new tables, and returns all whose changes the log has from now on.
func (r *run) captureTables(ctx context.Context) ([]db.Placement, error) {
	placements, err := r.placeTables(ctx)
	if err != nil {
		return nil, err
	}

	if err := r.planRules(ctx, placements); err != nil {
		return nil, err
	}

	if r.rules.Reveals(r.listed...) { // the source has just learned a new name
		return r.captureTables(ctx)
	}

	if err := r.addTables(ctx, placements); err != nil {
		return nil, err
	}

	r.WarnOfPatterns(ctx, placements)
	r.noteExcluded(placements)
	r.markSuccessors(placements)
	placements = slices.DeleteFunc(placements, func(table db.Placement) bool { return r.isRefused(table.Name) })
	if err := r.refuseBusy(r.capture(ctx, placements)); err != nil {
		return nil, err
	}

	if r.has(isAwaited) || slices.ContainsFunc(placements, func(table db.Placement) bool { return table.From.Unlogged != nil }) {
		if err := r.describeCaptured(ctx, placements); err != nil {
			return nil, err
		}
	}

	r.markRewritten(placements)
	r.noteUnlogged(placements)
	return placements, r.recheckCascades(ctx, placements)
}

// describeCaptured renews the versions, since a Capture may change them.
func (r *run) describeCaptured(ctx context.Context, placements []db.Placement) error {
	tables, err := r.listTables(ctx)
	byID := map[string]*db.Table{}
	for _, version := range tables {
		byID[version.ID] = version
	}

	for i, placement := range placements {
		if version := byID[placement.From.ID]; version != nil && version.Name == placement.From.Name {
			placements[i].From = version
		}
	}

	return err
}

func (t *tableState) isPending() bool { return t.NeedsCopy || t.copy != nil && !t.copy.IsLoaded }

// markPositions sets where the changes for staging tables begin, and where these may be published.
func (r *run) markPositions(ctx context.Context, isCopying bool) (err error) {
	switch {
	case isCopying && r.Rewind == "":
		r.Rewind, r.Until = r.Position, ""
	case isCopying:
		r.Until = ""
	case !r.has(hasCopy):
		r.Rewind, r.Until = "", ""
	case r.Until == "" || !r.Target.Traits().IsAtomic: // it may have rows that were fetched after the last commit
		r.Until, err = r.Source.Now(ctx)
	}

	return err
}

// takeRequest marks the tables that an operator wants to have copied again.
func (r *run) takeRequest() {
	if r.request.ID == r.Request {
		return
	}

	if r.request.StartsOver {
		r.startOver()
		r.renameSlot()
	}

	r.Request = r.request.ID
	for _, table := range r.tables {
		if table.isNamedBy(r.request.Patterns) {
			table.NeedsCopy = true
			r.saveTable(table)
		}
	}
}

func matchesAny(patterns []string, name db.Name) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool { return db.Matches(pattern, name.Schema, name.Table) })
}

// startOver gives up the position. The tables keep their rows until all new copies replace them together.
func (r *run) startOver() {
	r.keepRenamePosition()
	r.Position, r.Rewind, r.Until, r.GoneAt, r.Request = "", "", "", "", r.request.ID
	for _, table := range r.tables {
		if !table.IsGone {
			r.markStale(table, "an operator asked for a new start")
		}
	}
}

func (r *run) markStale(table *tableState, reason string) {
	if table.NeedsCopy = true; table.Live != nil {
		r.Log.Warn("a table is copied again, and the others wait for it", "table", table.Name.String(), "reason", reason)
		table.Stale = reason
	}

	r.saveTable(table)
}

// addTables adds the tables that the state lacks, and marks those that another table has replaced.
func (r *run) addTables(ctx context.Context, placements []db.Placement) error {
	followed := r.followedByID()
	var added []db.Placement
	for _, placement := range placements {
		table, renamed := r.tables[placement.Name], followed[placement.From.ID]
		switch {
		case table == nil && renamed == nil:
			added = append(added, placement)
		case table == nil: // the log will tell the new name
		case table.IsGone:
			table.IsGone = false
			r.markStale(table, "the source has a table with this name again")
		case table.copy != nil && table.copy.Table.ID != placement.From.ID:
			r.markStale(table, replacedTable)
		}
	}

	return r.admit(ctx, added)
}

// checkStaging asks for a new copy if a loaded staging table is missing. A target without transactions for names
// may have revealed it just before a crash. Readers can see it then, so the others must not get ahead of it.
func (r *run) checkStaging(ctx context.Context, table *tableState) error {
	if !table.isLoaded() {
		return nil
	}

	if staging, err := r.session.Describe(ctx, r.stagingName(table)); err != nil || staging != nil {
		return err
	}

	revealed, err := r.session.Describe(ctx, table.Name)
	if err != nil {
		return err
	}

	if revealed != nil && table.Live == nil {
		table.Live = table.copy.Table
		r.markStale(table, "a run ended just after the table had appeared")
	}

	table.NeedsCopy, table.IsUnsure = true, isStale(table) // a rebuild may have taken the staging table
	r.saveTable(table)
	return nil
}

// markRewritten finds all tables that need a new copy, once one does. A transaction may have rewritten several, and
// their copies must appear together.
func (r *run) markRewritten(placements []db.Placement) {
	if !r.has(isAwaited) {
		return
	}

	for _, placement := range placements {
		// The log of MySQL has its rewrites, and its catalog would make a renamed column look like a new one.
		if table := r.tables[placement.Name]; table != nil && table.isFollowed() && placement.From.System != message.SystemMySQL {
			if reason := r.compare(table.Live, placement.From).Rewrite; reason != "" {
				r.markStale(table, reason)
			}
		}
	}
}

func (s *state) followedByID() map[string]*tableState {
	tables := map[string]*tableState{}
	for _, table := range s.tables {
		if table.isFollowed() {
			tables[table.Live.ID] = table
		}
	}

	return tables
}

// abandonCopy ends the copy of a table that the source no longer has.
func (r *run) abandonCopy(ctx context.Context, table *tableState) (err error) {
	if err := r.session.Drop(ctx, r.stagingName(table)); err != nil {
		return err
	}

	r.removeCopy(table)
	delete(r.setbacks, table.Name)
	table.NeedsCopy = false
	switch {
	case table.Live == nil:
		r.removeTable(table)
	case isStale(table):
		r.markGone(table)
		if r.GoneAt, err = r.Source.Now(ctx); err != nil {
			return err
		}
	default:
		r.saveTable(table)
	}

	return r.commit(ctx, 0)
}

func (r *run) markGone(table *tableState) {
	r.Log.Warn("the source no longer has a table, or it is left out now; the target keeps it", "table", table.Name.String())
	table.IsGone, table.Stale = true, ""
	r.saveTable(table)
}

func (s *Sync) stagingName(table *tableState) db.Name {
	return db.Name{Schema: table.Name.Schema, Table: db.OwnPrefix + "copy_" + table.hash()}
}

func (s *Sync) staged(table *tableState, version *db.Table) db.Staged {
	return db.Staged{Placement: db.Placement{From: version, Name: table.Name}, Staging: s.stagingName(table)}
}
