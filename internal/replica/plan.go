package replica

import (
	"context"
	"reflect"
	"slices"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/replica/check"
	"github.com/mqbridge/mqb/internal/replica/state"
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
		if table := r.state.Tables[placement.Name]; table != nil && table.IsPending() {
			pending = append(pending, placement)
		}
	}

	// A table that follows the log stays until the log has passed its end.
	for _, table := range r.state.Sorted(func(table *state.Table) bool {
		return !isPresent[table.Name] && (table.IsPending() || state.HasCopy(table))
	}) {
		if err := r.abandonCopy(ctx, table); err != nil {
			return nil, err
		}
	}

	if err := r.markPositions(ctx, len(pending) > 0); err != nil {
		return nil, err
	}

	if err := r.term.Commit(ctx, 0); err != nil {
		return nil, err
	}

	if err := r.checkUsersTables(ctx, placements); err != nil {
		return nil, err
	}

	return pending, r.checkProgress(placements)
}

// takeFindings marks the tables that the last round, or a crash, has left in need of a new copy.
func (r *run) takeFindings(ctx context.Context) error {
	followed := r.state.FollowedByID()
	for _, table := range r.state.Sorted(state.HasCopy) {
		if err := r.checkStaging(ctx, table); err != nil {
			return err
		}

		if other := followed[table.Copy.Table.ID]; other != nil && other != table {
			r.markStale(other, "it was renamed to "+table.Copy.Table.Name.String())
		}

		if err := r.takeInterruption(table); err != nil {
			return err
		}

		if reason := r.findings.staleTables[table.Copy.Table.ID]; reason != "" {
			if err := r.findings.noteSetback(table, reason); err != nil {
				return err
			}

			r.markStale(table, reason)
		}
	}

	for id, reason := range r.findings.staleTables {
		if table := followed[id]; table != nil && !state.IsStale(table) {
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

	if r.state.Rules.Reveals(r.listed...) { // the source has just learned a new name
		return r.captureTables(ctx)
	}

	if err := r.addTables(ctx, placements); err != nil {
		return nil, err
	}

	r.sync.WarnOfPatterns(ctx, placements)
	r.noteExcluded(placements)
	r.markSuccessors(placements)
	placements = slices.DeleteFunc(placements, func(table db.Placement) bool { return r.state.IsRefused(table.Name) })
	if err := r.refuseBusy(r.capture(ctx, placements)); err != nil {
		return nil, err
	}

	if r.state.Has(state.IsAwaited) || slices.ContainsFunc(placements, func(table db.Placement) bool { return table.From.Unlogged != nil }) {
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

// markPositions sets where the changes for staging tables begin, and where these may be published.
func (r *run) markPositions(ctx context.Context, isCopying bool) (err error) {
	switch {
	case isCopying && r.state.Rewind == "":
		r.state.Rewind, r.state.Until = r.state.Position, ""
	case isCopying:
		r.state.Until = ""
	case !r.state.Has(state.HasCopy):
		r.state.Rewind, r.state.Until = "", ""
	case r.state.Until == "" || !r.sync.Target.Traits().IsAtomic: // it may have rows that were fetched after the last commit
		r.state.Until, err = r.sync.Source.Now(ctx)
	}

	return err
}

// takeRequest marks the tables that an operator wants to have copied again.
func (r *run) takeRequest() {
	if r.state.Asked.ID == r.state.Request {
		return
	}

	if r.state.Asked.StartsOver {
		r.startOver()
		r.renameSlot()
	}

	r.state.Request = r.state.Asked.ID
	for _, table := range r.state.Tables {
		if table.IsNamedBy(r.state.Asked.Patterns) {
			table.NeedsCopy = true
			r.state.SaveTable(table)
		}
	}
}

// startOver gives up the position. The tables keep their rows until all new copies replace them together.
func (r *run) startOver() {
	r.sync.keepRenamePosition(r.state)
	r.state.Position, r.state.Rewind, r.state.Until, r.state.GoneAt, r.state.Request = "", "", "", "", r.state.Asked.ID
	for _, table := range r.state.Tables {
		if !table.IsGone {
			r.markStale(table, "an operator asked for a new start")
		}
	}
}

func (r *run) markStale(table *state.Table, reason string) {
	if table.NeedsCopy = true; table.Live != nil {
		r.sync.Log.Warn("a table is copied again, and the others wait for it", "table", table.Name.String(), "reason", reason)
		table.Stale = reason
	}

	r.state.SaveTable(table)
}

// addTables adds the tables that the state lacks, and marks those that another table has replaced.
func (r *run) addTables(ctx context.Context, placements []db.Placement) error {
	followed := r.state.FollowedByID()
	var added []db.Placement
	for _, placement := range placements {
		table, renamed := r.state.Tables[placement.Name], followed[placement.From.ID]
		switch {
		case table == nil && renamed == nil:
			added = append(added, placement)
		case table == nil: // the log will tell the new name
		case table.IsGone:
			table.IsGone = false
			r.markStale(table, "the source has a table with this name again")
		case table.Copy != nil && table.Copy.Table.ID != placement.From.ID:
			r.markStale(table, replacedTable)
		}
	}

	return r.admit(ctx, added)
}

// checkStaging asks for a new copy if a loaded staging table is missing. A target without transactions for names
// may have revealed it just before a crash. Readers can see it then, so the others must not get ahead of it.
func (r *run) checkStaging(ctx context.Context, table *state.Table) error {
	if !table.IsLoaded() {
		return nil
	}

	if staging, err := r.term.Session.Describe(ctx, table.StagingName()); err != nil || staging != nil {
		return err
	}

	revealed, err := r.term.Session.Describe(ctx, table.Name)
	if err != nil {
		return err
	}

	if revealed != nil && table.Live == nil {
		table.Live = table.Copy.Table
		r.markStale(table, "a run ended just after the table had appeared")
	}

	table.NeedsCopy, table.IsUnsure = true, state.IsStale(table) // a rebuild may have taken the staging table
	r.state.SaveTable(table)
	return nil
}

// markRewritten finds all tables that need a new copy, once one does. A transaction may have rewritten several, and
// their copies must appear together.
func (r *run) markRewritten(placements []db.Placement) {
	if !r.state.Has(state.IsAwaited) {
		return
	}

	for _, placement := range placements {
		// The log of MySQL has its rewrites, and its catalog would make a renamed column look like a new one.
		if table := r.state.Tables[placement.Name]; table != nil && table.IsFollowed() && placement.From.System != message.SystemMySQL {
			if reason := r.sync.compare(table.Live, placement.From).Rewrite; reason != "" {
				r.markStale(table, reason)
			}
		}
	}
}

// abandonCopy ends the copy of a table that the source no longer has.
func (r *run) abandonCopy(ctx context.Context, table *state.Table) (err error) {
	if err := r.term.Session.Drop(ctx, table.StagingName()); err != nil {
		return err
	}

	r.state.RemoveCopy(table)
	delete(r.findings.setbacks, table.Name)
	table.NeedsCopy = false
	switch {
	case table.Live == nil:
		r.state.RemoveTable(table)
	case state.IsStale(table):
		r.markGone(table)
		if r.state.GoneAt, err = r.sync.Source.Now(ctx); err != nil {
			return err
		}
	default:
		r.state.SaveTable(table)
	}

	return r.term.Commit(ctx, 0)
}

func (r *run) markGone(table *state.Table) {
	r.sync.Log.Warn("the source no longer has a table, or it is left out now; the target keeps it", "table", table.Name.String())
	table.IsGone, table.Stale = true, ""
	r.state.SaveTable(table)
}

// checkUsersTables stops with the statements for all tables at once, if one of the pending tables needs some.
func (r *run) checkUsersTables(ctx context.Context, placements []db.Placement) error {
	var problems []db.Problem
	for _, isPending := range []bool{true, false} {
		for _, placement := range placements {
			table := r.state.Tables[placement.Name]
			if table == nil || table.IsCreated || table.Live == nil || table.NeedsCopy != isPending {
				continue
			}

			// The log hasn't reached the changes of the other tables yet, and each would stop the sync again.
			if !isPending {
				changes := db.Diff(table.Live, placement.From)
				if !changes.IsRekeyed && !slices.ContainsFunc(changes.Retyped, func(i int) bool { return !changes.IsWidened(i) }) {
					continue
				}

				r.markStale(table, changes.Rewrite)
			}

			if err := r.refuseLeak(table, placement.From); err != nil {
				return err
			}

			if err := r.requireBindings(ctx, []*db.Table{placement.From}); err != nil {
				return err
			}

			fitted, err := r.alterer.FitExisting(ctx, table, placement.From)
			if err != nil {
				return err
			}

			if fitted.Problem != nil {
				problems = append(problems, *fitted.Problem)
			}
		}

		if len(problems) == 0 {
			return nil
		}
	}

	return fault.Permanent(&check.ProblemsError{Problems: problems}, "")
}

// noteUnlogged stores which tables have changes that the log lacks.
func (r *run) noteUnlogged(placements []db.Placement) {
	for _, placement := range placements {
		table, problem := r.state.Tables[placement.Name], placement.From.Unlogged
		if table == nil || reflect.DeepEqual(table.Unlogged, problem) {
			continue
		}

		if problem != nil && table.Live != nil { // the check has warned of the others
			r.sync.Log.Warn(problem.What, "fix", problem.Fix)
		}

		table.Unlogged = problem
		r.state.SaveTable(table)
	}
}

// awaitCopy waits for a copy. It returns errReplan early if a table loses its key, because the source refuses
// the updates of that table until the next Capture.
func (r *run) awaitCopy(ctx context.Context, copied <-chan struct{}) error {
	if !r.sync.isSurveyed() {
		<-copied
		return nil
	}

	for pause := watchPace; ; {
		select {
		case <-copied:
			return nil
		case <-time.After(pause):
		}

		began := time.Now()
		placements, err := r.placeTables(ctx)
		if err != nil {
			return err
		}

		if slices.ContainsFunc(placements, r.hasLostKey) {
			return errReplan
		}

		pause = watchPause(time.Since(began))
	}
}

func (r *run) hasLostKey(placement db.Placement) bool {
	table := r.state.Tables[placement.Name]
	return table != nil && table.Unlogged == nil && placement.From.Unlogged != nil
}
