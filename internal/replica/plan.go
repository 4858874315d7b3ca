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
		if table := r.state.tables[placement.Name]; table != nil && table.isPending() {
			pending = append(pending, placement)
		}
	}

	// A table that follows the log stays until the log has passed its end.
	for _, table := range r.state.sorted(func(table *tableState) bool { return !isPresent[table.Name] && (table.isPending() || hasCopy(table)) }) {
		if err := r.abandonCopy(ctx, table); err != nil {
			return nil, err
		}
	}

	if err := r.markPositions(ctx, len(pending) > 0); err != nil {
		return nil, err
	}

	if err := r.term.commit(ctx, 0); err != nil {
		return nil, err
	}

	if err := r.checkUsersTables(ctx, placements); err != nil {
		return nil, err
	}

	return pending, r.checkProgress(placements)
}

// takeFindings marks the tables that the last round, or a crash, has left in need of a new copy.
func (r *run) takeFindings(ctx context.Context) error {
	followed := r.state.followedByID()
	for _, table := range r.state.sorted(hasCopy) {
		if err := r.checkStaging(ctx, table); err != nil {
			return err
		}

		if other := followed[table.copy.Table.ID]; other != nil && other != table {
			r.markStale(other, "it was renamed to "+table.copy.Table.Name.String())
		}

		if err := r.takeInterruption(table); err != nil {
			return err
		}

		if reason := r.findings.staleTables[table.copy.Table.ID]; reason != "" {
			if err := r.findings.noteSetback(table, reason); err != nil {
				return err
			}

			r.markStale(table, reason)
		}
	}

	for id, reason := range r.findings.staleTables {
		if table := followed[id]; table != nil && !isStale(table) {
			r.markStale(table, reason)
		}
	}

	clear(r.findings.staleTables)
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

	if r.state.rules.Reveals(r.listed...) { // the source has just learned a new name
		return r.captureTables(ctx)
	}

	if err := r.addTables(ctx, placements); err != nil {
		return nil, err
	}

	r.sync.WarnOfPatterns(ctx, placements)
	r.noteExcluded(placements)
	r.markSuccessors(placements)
	placements = slices.DeleteFunc(placements, func(table db.Placement) bool { return r.state.isRefused(table.Name) })
	if err := r.refuseBusy(r.capture(ctx, placements)); err != nil {
		return nil, err
	}

	if r.state.has(isAwaited) || slices.ContainsFunc(placements, func(table db.Placement) bool { return table.From.Unlogged != nil }) {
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
	tables, err := r.sync.listTables(ctx)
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
	case isCopying && r.state.Rewind == "":
		r.state.Rewind, r.state.Until = r.state.Position, ""
	case isCopying:
		r.state.Until = ""
	case !r.state.has(hasCopy):
		r.state.Rewind, r.state.Until = "", ""
	case r.state.Until == "" || !r.sync.Target.Traits().IsAtomic: // it may have rows that were fetched after the last commit
		r.state.Until, err = r.sync.Source.Now(ctx)
	}

	return err
}

// takeRequest marks the tables that an operator wants to have copied again.
func (r *run) takeRequest() {
	if r.state.request.ID == r.state.Request {
		return
	}

	if r.state.request.StartsOver {
		r.startOver()
		r.renameSlot()
	}

	r.state.Request = r.state.request.ID
	for _, table := range r.state.tables {
		if table.isNamedBy(r.state.request.Patterns) {
			table.NeedsCopy = true
			r.state.saveTable(table)
		}
	}
}

func matchesAny(patterns []string, name db.Name) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool { return db.Matches(pattern, name.Schema, name.Table) })
}

// startOver gives up the position. The tables keep their rows until all new copies replace them together.
func (r *run) startOver() {
	r.sync.keepRenamePosition(r.state)
	r.state.Position, r.state.Rewind, r.state.Until, r.state.GoneAt, r.state.Request = "", "", "", "", r.state.request.ID
	for _, table := range r.state.tables {
		if !table.IsGone {
			r.markStale(table, "an operator asked for a new start")
		}
	}
}

func (r *run) markStale(table *tableState, reason string) {
	if table.NeedsCopy = true; table.Live != nil {
		r.sync.Log.Warn("a table is copied again, and the others wait for it", "table", table.Name.String(), "reason", reason)
		table.Stale = reason
	}

	r.state.saveTable(table)
}

// addTables adds the tables that the state lacks, and marks those that another table has replaced.
func (r *run) addTables(ctx context.Context, placements []db.Placement) error {
	followed := r.state.followedByID()
	var added []db.Placement
	for _, placement := range placements {
		table, renamed := r.state.tables[placement.Name], followed[placement.From.ID]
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

	if staging, err := r.term.session.Describe(ctx, table.stagingName()); err != nil || staging != nil {
		return err
	}

	revealed, err := r.term.session.Describe(ctx, table.Name)
	if err != nil {
		return err
	}

	if revealed != nil && table.Live == nil {
		table.Live = table.copy.Table
		r.markStale(table, "a run ended just after the table had appeared")
	}

	table.NeedsCopy, table.IsUnsure = true, isStale(table) // a rebuild may have taken the staging table
	r.state.saveTable(table)
	return nil
}

// markRewritten finds all tables that need a new copy, once one does. A transaction may have rewritten several, and
// their copies must appear together.
func (r *run) markRewritten(placements []db.Placement) {
	if !r.state.has(isAwaited) {
		return
	}

	for _, placement := range placements {
		// The log of MySQL has its rewrites, and its catalog would make a renamed column look like a new one.
		if table := r.state.tables[placement.Name]; table != nil && table.isFollowed() && placement.From.System != message.SystemMySQL {
			if reason := r.sync.compare(table.Live, placement.From).Rewrite; reason != "" {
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
	if err := r.term.session.Drop(ctx, table.stagingName()); err != nil {
		return err
	}

	r.state.removeCopy(table)
	delete(r.findings.setbacks, table.Name)
	table.NeedsCopy = false
	switch {
	case table.Live == nil:
		r.state.removeTable(table)
	case isStale(table):
		r.markGone(table)
		if r.state.GoneAt, err = r.sync.Source.Now(ctx); err != nil {
			return err
		}
	default:
		r.state.saveTable(table)
	}

	return r.term.commit(ctx, 0)
}

func (r *run) markGone(table *tableState) {
	r.sync.Log.Warn("the source no longer has a table, or it is left out now; the target keeps it", "table", table.Name.String())
	table.IsGone, table.Stale = true, ""
	r.state.saveTable(table)
}

func (t *tableState) stagingName() db.Name {
	return db.Name{Schema: t.Name.Schema, Table: db.OwnPrefix + "copy_" + t.hash()}
}

func (t *tableState) staged(version *db.Table) db.Staged {
	return db.Staged{Placement: db.Placement{From: version, Name: t.Name}, Staging: t.stagingName()}
}
