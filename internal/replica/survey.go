package replica

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/inbox"
)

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

	f.survey.stamper = f.inbox.Stream.(db.Stamper)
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

	next, err := f.sync.see(ctx, f.state.Rules, s.tables)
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
		hasReturned = hasReturned || f.state.Tables[name] != nil && f.state.Tables[name].IsGone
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
	} else if changes.Before.Name != present.Name && !f.run.canRename(to.table.Table, present) {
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

		if err := f.term.Commit(ctx, 0); err != nil {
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
	if isEarly && (s.isStrict || f.waits || s.heldBytes < inbox.MaxHeldBytes) {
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

// projection turns the rows in the log of a db.Surveyor into rows of the version that a destination has.
type projection struct {
	// logged is the Table of the events for which it holds.
	logged *db.Table
	// picks has the index in a logged row for each column, or -1 if that was added later. It is nil if the rows fit.
	picks []int
}

// project returns the rows of a change for a destination. They are valid until applyChanges returns.
func (f *follower) project(ctx context.Context, to *destination, c *inbox.Change) (old, new db.Row, err error) {
	if to.logged != c.Table {
		if err := f.match(ctx, to, c.Table); err != nil {
			return nil, nil, err
		}
	}

	if doubt := cmp.Or(to.trace.Check(c.Old), to.trace.Check(c.New)); doubt != "" {
		return nil, nil, f.copyAgain(to.table, doubt)
	}

	return f.pick(to, c.Old), f.pick(to, c.New), nil
}

// match alters the table as late as possible, since that locks it until the commit.
func (f *follower) match(ctx context.Context, to *destination, logged *db.Table) error {
	numbers, doubt := to.trace.Match(logged)
	if doubt != "" {
		return f.copyAgain(to.table, doubt)
	}

	if err := f.followLoggedNames(to, logged, numbers); err != nil {
		return err
	}

	if to.pending != nil && (to.From.Spell == nil || !fitsBefore(to.pending, numbers) || f.state.Rules.Reveals(to.From)) {
		if err := f.adoptPending(ctx, to); err != nil {
			return err
		}
	}

	picks, isSame := make([]int, len(to.From.Columns)), len(numbers) == len(to.From.Columns)
	for i, column := range to.From.Columns {
		if picks[i] = slices.Index(numbers, column.Number); picks[i] < 0 && !column.HasFill {
			return f.copyAgain(to.table, "the log lacks its column "+column.Name)
		}

		isSame = isSame && picks[i] == i
	}

	if to.logged, to.picks = logged, picks; isSame {
		to.picks = nil
	}

	return nil
}

// fitsBefore reports whether the earlier version of a table can take rows with some columns.
func fitsBefore(changes *db.Difference, numbers []int) bool {
	isMissing := func(column db.Column) bool { return !slices.Contains(numbers, column.Number) }
	return len(changes.Retyped)+len(changes.Relaxed)+len(changes.DroppedUnique) == 0 &&
		!slices.ContainsFunc(changes.Before.Columns, isMissing) &&
		!slices.ContainsFunc(changes.Added, func(i int) bool { return !isMissing(changes.After.Columns[i]) })
}

func (f *follower) pick(to *destination, row db.Row) db.Row {
	if to.picks == nil || len(row) == 0 {
		return row
	}

	first := len(f.projected)
	for i, at := range to.picks {
		if at < 0 {
			f.projected = append(f.projected, to.From.Columns[i].Fill)
		} else {
			f.projected = append(f.projected, row[at])
		}
	}

	return slices.Clip(f.projected[first:])
}
