package replica

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/replica/check"
	"github.com/mqbridge/mqb/internal/replica/rules"
	"github.com/mqbridge/mqb/internal/replica/state"
)

// renameReader reads the renames that some rules have yet to follow. It finds none unless the source is a db.Renamer.
type renameReader struct {
	sync *Sync
	// position is the sync's. The stored rules have followed all renames before it.
	position db.Position
	log      db.RenameLog
}

// renamedUntil returns the position after which rules may lack a rename.
func (s *Sync) renamedUntil(set rules.Set, position db.Position) db.Position {
	if position == "" || set.Renamed != "" && s.Source.HasReached(set.Renamed, position) {
		return set.Renamed
	}

	return position
}

// follow returns the rules at a goal, or at the present for "". A later call takes that result.
func (r *renameReader) follow(ctx context.Context, set rules.Set, goal db.Position) (_ rules.Set, renames []db.Rename, err error) {
	source, ok := r.sync.Source.(db.Renamer)
	if !ok || !set.IsActive() {
		return set, nil, nil
	}

	if goal == "" {
		if goal, err = r.sync.Source.Now(ctx); err != nil {
			return set, nil, err
		}
	}

	if from := r.sync.renamedUntil(set, r.position); from == "" {
		return set.Following(nil, goal), nil, nil
	} else if r.log == nil {
		r.log = source.Renames(from)
	}

	renames, reached, err := r.log.ReadUntil(ctx, goal)
	if err == nil {
		return set.Following(renames, reached), renames, nil
	}

	// A new start is the remedy for a log that can't be read.
	if r.position != "" || !slices.Contains([]fault.Class{fault.ClassGap, fault.ClassForeign, fault.ClassPermanent}, fault.Classify(err)) {
		return set, nil, err
	}

	r.sync.Log.Warn("exclusions, filters and masks can't follow the renames in a lost part of the log, and go by the names that they know")
	r.close()

	return set.Following(nil, goal), nil, nil
}

func (r *renameReader) close() {
	if r.log != nil {
		r.log.Close()
		r.log = nil
	}
}

func (r *run) followRenames(ctx context.Context, set rules.Set, goal db.Position) (rules.Set, error) {
	reader := renameReader{sync: r.sync, position: r.state.Position}
	defer reader.close()

	next, _, err := reader.follow(ctx, set, goal)
	return next, err
}

// keepRenamePosition comes before the sync gives up its position.
func (s *Sync) keepRenamePosition(known *state.State) {
	if known.Rules.Renamed != "" {
		known.Rules.Renamed = s.renamedUntil(known.Rules, known.Position)
		known.Unsaved[state.RulesItem] = state.Encode(known.Rules)
	}
}

// followStreamedRenames keeps the rules ahead of all changes that have arrived.
func (f *follower) followStreamedRenames(ctx context.Context) error {
	stream, ok := f.inbox.Stream.(db.RenameStream)
	if !ok || !f.state.Rules.IsActive() || stream.LastRename() == f.lastRename {
		return nil
	}

	f.lastRename = stream.LastRename()
	next, err := f.run.followRenames(ctx, f.state.Rules, f.lastRename)
	if err != nil {
		return err
	}

	// The stream has described these changes without the new names of the excluded columns.
	if !next.ExcludesAs(f.state.Rules) {
		return errReplan
	}

	return f.run.extendRules(next)
}

// followLoggedNames ends the round if a column was added under a hidden name, and renamed before the catalog was
// read. The next plan lets the rules reach it. numbers is the result of db.Trace.Match.
func (f *follower) followLoggedNames(to *destination, logged *db.Table, numbers []int) error {
	if !f.state.Rules.MayHide(to.latest) {
		return nil
	}

	stored, base := to.versions()
	known, names := cmp.Or(*base, *stored).Columns, to.trace.Names(logged)
	former := &db.Table{ID: to.latest.ID, Name: to.latest.Name, System: to.latest.System}

	for _, column := range to.latest.Columns {
		at := slices.Index(numbers, column.Number)
		if at < 0 || names[at] == column.Name || f.state.Rules.Decides(to.latest, &column) ||
			slices.ContainsFunc(known, func(other db.Column) bool { return other.Number == column.Number }) {
			continue
		}

		if column.Name = names[at]; f.state.Rules.Hides(former, &column) {
			former.Columns = append(former.Columns, column)
		}
	}

	if former.Columns == nil {
		return nil
	}

	f.findings.formerNames = append(f.findings.formerNames, former)

	return errReplan
}

// renameGuard keeps a copy from loading rows that it has read by a name which had passed to another column or table.
type renameGuard struct {
	mu sync.Mutex
	renameReader
	rules     rules.Set
	isRenamed map[db.Name]bool
}

// hold passes rows on when the log has shown that their table had no rename before they were read.
func (g *renameGuard) hold(table *db.Table, rows db.Rows) db.Rows {
	if g.isRenamed == nil {
		return rows
	}

	return witnessedRows{rows, func(ctx context.Context) (err error) {
		g.mu.Lock()
		defer g.mu.Unlock()

		var renames []db.Rename
		g.rules, renames, err = g.follow(ctx, g.rules, "")
		for _, rename := range renames {
			g.isRenamed[rename.To] = true
		}

		if g.isRenamed[table.Name] {
			return fmt.Errorf("%w: %s", db.ErrInterrupted, alteredDuringCopy)
		}

		return err
	}}
}

// prepareRules lets the rules reach the tables of the snapshot, and checks them.
func (c *copier) prepareRules(ctx context.Context) error {
	r := c.owner
	if !r.state.Rules.IsActive() {
		return nil
	}

	next, err := r.followRenames(ctx, r.state.Rules, "")
	if err != nil {
		return err
	}

	if next.Reveals(c.snapshot.Tables()...) {
		return errReplan
	}

	if next, err = r.sync.see(ctx, next, c.snapshot.Tables()); err != nil {
		return err
	}

	if err := r.extendRules(next); err != nil {
		return err
	}

	if _, ok := r.sync.Source.(db.Renamer); ok {
		c.guard.renameReader, c.guard.rules, c.guard.isRenamed = renameReader{sync: r.sync, position: r.state.Position}, r.state.Rules, map[db.Name]bool{}
	}

	return r.requireBindings(ctx, c.snapshot.Tables())
}

func (r *run) requireBindings(ctx context.Context, tables []*db.Table) error {
	if !r.state.Rules.IsActive() {
		return nil
	}

	earlier := r.state.KnownVersions()
	for _, table := range tables {
		if _, problems, err := r.sync.bindRules(ctx, r.state.Rules, earlier[table.ID], table); err != nil {
			return err
		} else if len(problems) > 0 {
			return check.StopFor(problems)
		}
	}

	return nil
}

// mayStoreRanges is false if the ranges of a copy would have masked values. Only a Surveyor divides pages instead of keys.
func (r *run) mayStoreRanges(version *db.Table) bool {
	return r.sync.isSurveyed() || !r.state.Rules.Bind(version).Masks(version.Key...)
}
