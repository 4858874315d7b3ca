package replica

import (
	"context"
	"slices"
	"time"

	"github.com/mqbridge/mqb/internal/db"
)

// maxHeldBytes bounds the changes that stay uncommitted only so that a new column appears at the right moment. After
// them it appears early or late. Otherwise a long backlog would be one transaction, which locks the table against readers.
const maxHeldBytes = 16 << 20

// survey is what a follower knows about the catalog of a db.Surveyor. The package comment has the rules.
type survey struct {
	stamper db.Stamper
	stamp   string
	tables  []*db.Table
	// took is the duration of the last look at the catalog.
	took time.Duration

	// mark is after all alterations that were seen, and for any source after GoneAt. It is empty once the stream has passed it.
	mark      db.Position
	needsMark bool
	// isStrict means that no commit before the mark would be right. heldBytes counts the changes since it was set.
	isStrict  bool
	heldBytes int
	// unsettled has the destinations whose latest version may be ahead of the stream.
	unsettled []*destination
}

// traced is the part of a destination that only a db.Surveyor needs.
type traced struct {
	trace db.Trace
	// latest is the last version in the catalog. pending leads there from the version in the target, or is nil.
	latest  *db.Table
	pending *db.Difference
	// removed has the partitions that vanish before the mark. The first of them are purged once already.
	removed []removal
	purged  int
	// isUnsettled says that it is in that list, and isAltered that this is for more than a new file.
	isUnsettled, isAltered, isDropped bool

	projection
}

func (f *follower) beginSurvey(ctx context.Context) error {
	source, ok := f.sync.Source.(db.Surveyor)
	if !ok {
		return nil
	}

	f.survey.stamper = f.inbox.stream.(db.Stamper)
	for _, to := range f.destinations {
		stored, base := to.versions()
		to.From = source.Restore(*stored)
		if *base == nil {
			to.latest, to.trace = to.From, source.Trace(*stored)
			continue
		}

		to.latest, to.trace = *base, source.Trace(*base)
		if err := f.advance(ctx, to, to.From); err != nil {
			return err
		}
	}

	return f.surveyCatalog(ctx)
}

// surveyCatalog makes the latest versions at least as new as all changes that have arrived.
func (f *follower) surveyCatalog(ctx context.Context) error {
	s := &f.survey
	if s.stamper == nil {
		return nil
	}

	began := time.Now()
	stamp, err := s.stamper.Stamp(ctx)
	if s.took = time.Since(began); err != nil || stamp == s.stamp {
		return err
	}

	// What was applied is older than the change of the catalog, so it needn't wait for the mark.
	if len(f.touched) > 0 && s.mark == "" && !f.isInside && !f.waits {
		if err := f.commitReached(ctx); err != nil {
			return err
		}
	}

	if s.tables, err = f.sync.listTables(ctx); err != nil {
		return err
	}

	next, err := f.sync.see(ctx, f.state.rules, s.tables)
	if err != nil {
		return err
	}

	if err := f.run.extendRules(next); err != nil {
		return err
	}

	// The first survey sets a mark in any case, since what was done and undone may have left no trace.
	s.needsMark = s.needsMark || s.stamp == ""
	s.stamp, s.took = stamp, time.Since(began)
	if err := f.compareCatalog(ctx); err != nil {
		return err
	}

	if s.needsMark {
		if s.mark, err = f.sync.Source.Now(ctx); err != nil {
			return err
		}

		s.needsMark, s.heldBytes = false, 0
	}

	return f.prepareUnsettled(ctx)
}

// compareCatalog finds all tables that need a new copy, so that they take one round together.
func (f *follower) compareCatalog(ctx context.Context) error {
	byID, byName := map[string]*db.Table{}, map[db.Name]*db.Table{}
	hasReturned := false
	for _, version := range f.survey.tables {
		name := f.run.place(version)
		byID[version.ID], byName[name] = version, version
		hasReturned = hasReturned || f.state.tables[name] != nil && f.state.tables[name].IsGone
	}

	for _, to := range f.destinations {
		switch present, namesake := byID[to.From.ID], byName[to.table.Name]; {
		case to.table.IsGone:
		case namesake != nil && namesake != present:
			f.noteStale(to.table, replacedTable)
		case present == nil && !to.isDropped:
			to.isDropped = true
			f.markUnsettled(to, true)
		case present != nil:
			if err := f.advance(ctx, to, present); err != nil {
				return err
			}
		}
	}

	if len(f.findings.staleTables) > 0 || hasReturned {
		return errReplan
	}

	return nil
}

// advance gives a destination a later version of its table. It doesn't touch the target.
func (f *follower) advance(ctx context.Context, to *destination, present *db.Table) error {
	isAltered, doubt, err := to.trace.Advance(ctx, present)
	if err != nil {
		return err
	}

	stored, _ := to.versions()
	changes := db.Diff(*stored, present)
	if changes.Rewrite != "" {
		doubt = changes.Rewrite
	} else if changes.Before.Name != present.Name && !f.run.canRename(to.table.tableState, present) {
		doubt = "it was renamed to " + present.Name.String()
	}

	if doubt != "" {
		f.noteStale(to.table, doubt)
		return nil
	}

	isAltered = isAltered || to.pending == nil && !changes.IsEmpty()
	if !isAltered && !to.isUnsettled && present.Storage == to.latest.Storage {
		return nil
	}

	to.removed = append(to.removed, findRemovals(to.latest, present)...)
	to.latest, to.pending, to.logged = present, changes, nil
	f.markUnsettled(to, isAltered)

	isRenamed := len(changes.Renamed) > 0 || changes.Before.Name != present.Name
	if isRenamed && f.sync.Target.Traits().AltersInTransaction || len(to.removed) > 0 {
		f.survey.isStrict = true
	}

	return nil
}

func (f *follower) markUnsettled(to *destination, isAltered bool) {
	if !to.isUnsettled {
		f.survey.unsettled = append(f.survey.unsettled, to)
	}

	to.isUnsettled, to.isAltered, f.survey.needsMark = true, to.isAltered || isAltered, f.survey.needsMark || isAltered
}

// prepareUnsettled takes the steps that must come before the next change.
func (f *follower) prepareUnsettled(ctx context.Context) error {
	isPending := func(to *destination) bool { return to.pending != nil && !to.pending.IsEmpty() }
	if !f.sync.Target.Traits().AltersInTransaction && slices.ContainsFunc(f.survey.unsettled, isPending) {
		if len(f.touched) > 0 {
			return errReplan // the next round surveys before it writes
		}

		if err := f.adoptPending(ctx, f.survey.unsettled...); err != nil {
			return err
		}

		if err := f.term.commit(ctx, 0); err != nil {
			return err
		}
	}

	for _, to := range f.survey.unsettled {
		if _, err := f.purge(ctx, to, to.removed[to.purged:]...); err != nil {
			return err
		}

		to.purged = len(to.removed)
	}

	return nil
}

// adoptPending gives tables of the target their latest versions. The state keeps the base of each until the mark.
func (f *follower) adoptPending(ctx context.Context, destinations ...*destination) error {
	for _, to := range destinations {
		if to.pending == nil {
			continue
		}

		if stored, base := to.versions(); *base == nil {
			*base = *stored
		}

		if err := f.adoptChanges(ctx, to, to.pending); err != nil {
			return err
		}

		to.pending, to.logged = nil, nil
		f.saveVersions(to)
	}

	return nil
}

// settle is called between two transactions of the source. It reports whether the target may commit there.
func (f *follower) settle(ctx context.Context) (mayCommit bool, err error) {
	s := &f.survey
	isEarly := s.mark != "" && !f.sync.Source.HasReached(f.reached, s.mark)
	if isEarly && (s.isStrict || f.waits || s.heldBytes < maxHeldBytes) {
		return false, nil
	}

	if err := f.adoptPending(ctx, s.unsettled...); err != nil || isEarly {
		return true, err
	}

	for _, to := range s.unsettled {
		if err := f.settleTable(ctx, to); err != nil {
			return false, err
		}
	}

	s.mark, s.isStrict, s.unsettled = "", false, s.unsettled[:0]
	return true, nil
}

func (f *follower) settleTable(ctx context.Context, to *destination) error {
	if doubt := to.trace.Settle(); doubt != "" {
		return f.copyAgain(to.table, doubt)
	}

	// Rows that came after the first purge are of the removed partition, or of another that took over its values.
	if rows, err := f.purge(ctx, to, to.removed...); err != nil {
		return err
	} else if rows > 0 {
		return f.copyAgain(to.table, "a partition was dropped or detached while rows with its values were written")
	}

	_, base := to.versions()
	*base, to.traced = nil, traced{trace: to.trace, latest: to.latest, isDropped: to.isDropped}
	f.saveVersions(to)
	return nil
}
