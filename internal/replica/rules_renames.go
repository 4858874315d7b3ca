package replica

import (
	"cmp"
	"context"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/replica/rules"
)

// renameReader reads the renames that some rules have yet to follow. It finds none unless the source is a db.Renamer.
type renameReader struct {
	sync *Sync
	// position is that of the sync. The stored rules have followed all renames before it.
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
func (s *Sync) keepRenamePosition(known *state) {
	if known.rules.Renamed != "" {
		known.rules.Renamed = s.renamedUntil(known.rules, known.Position)
		known.unsaved[rulesItem] = encode(known.rules)
	}
}

// followStreamedRenames keeps the rules ahead of all changes that have arrived.
func (f *follower) followStreamedRenames(ctx context.Context) error {
	stream, ok := f.inbox.stream.(db.RenameStream)
	if !ok || !f.state.rules.IsActive() || stream.LastRename() == f.lastRename {
		return nil
	}

	f.lastRename = stream.LastRename()
	next, err := f.run.followRenames(ctx, f.state.rules, f.lastRename)
	if err != nil {
		return err
	}

	// The stream has described these changes without the new names of the excluded columns.
	if !next.ExcludesAs(f.state.rules) {
		return errReplan
	}

	return f.run.extendRules(next)
}

// followLoggedNames ends the round if a column was added under a hidden name, and renamed before the catalog was
// read. The next plan lets the rules reach it. numbers is the result of db.Trace.Match.
func (f *follower) followLoggedNames(to *destination, logged *db.Table, numbers []int) error {
	if !f.state.rules.MayHide(to.latest) {
		return nil
	}

	stored, base := to.versions()
	known, names := cmp.Or(*base, *stored).Columns, to.trace.Names(logged)
	former := &db.Table{ID: to.latest.ID, Name: to.latest.Name, System: to.latest.System}

	for _, column := range to.latest.Columns {
		at := slices.Index(numbers, column.Number)
		if at < 0 || names[at] == column.Name || f.state.rules.Decides(to.latest, &column) ||
			slices.ContainsFunc(known, func(other db.Column) bool { return other.Number == column.Number }) {
			continue
		}

		if column.Name = names[at]; f.state.rules.Hides(former, &column) {
			former.Columns = append(former.Columns, column)
		}
	}

	if former.Columns == nil {
		return nil
	}

	f.findings.formerNames = append(f.findings.formerNames, former)

	return errReplan
}
