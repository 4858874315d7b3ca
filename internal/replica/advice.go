package replica

import (
	"cmp"
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/replica/state"
)

// estimateTimeout keeps a source that hangs from delaying an error.
const estimateTimeout = 3 * time.Second

// refusedError is a db.ErrOrder that no other order avoids. Its table is nil for the rows of a new copy.
type refusedError struct {
	error
	table *db.Table
}

func (e refusedError) Unwrap() error { return e.error }

func explainOrder(err error, table *db.Table) error {
	if !errors.Is(err, db.ErrOrder) {
		return err
	}

	return fault.Permanent(refusedError{err, table}, "")
}

// advise adds the remedy to the error of a run. The two sides can't, since only the run knows which tables were copied,
// and under which names.
func (r *run) advise(ctx context.Context, err error) error {
	if r.state == nil {
		return err
	}

	refused, isRefused := errors.AsType[refusedError](err)
	missing, isMissing := errors.AsType[*db.MissingError](err)
	switch unfit := db.TableToChange(err); {
	case fault.Classify(err) == fault.ClassGap:
		return r.sync.explainGap(ctx, r.state, err)
	case errors.Is(err, db.ErrUnreadable):
		return extendHint(err, remedy.SyncStuck(r.sync.Advice, r.sync.estimate(ctx, r.state)))
	case isRefused && refused.table == nil:
		return extendHint(err, remedy.SyncConstraintRefuses(r.sync.Advice, remedy.Tables{}))
	case isRefused:
		return extendHint(err, remedy.SyncConstraintRefuses(r.sync.Advice, r.sync.estimate(ctx, r.state, refused.table.Name)))
	case isMissing && r.state.Tables[missing.Table] != nil && r.state.Tables[missing.Table].Live != nil:
		return extendHint(err, remedy.SyncTableDamaged(r.sync.Advice, r.sync.estimate(ctx, r.state, r.state.Tables[missing.Table].Live.Name)))
	case unfit == nil: // a first copy that is still reading needs no remedy either, since it gets the new value
	case r.state.FollowedByID()[unfit.ID] != nil:
		return extendHint(err, remedy.SyncValueUnfit(r.sync.Advice, r.sync.estimate(ctx, r.state, r.state.FollowedByID()[unfit.ID].Live.Name)))
	case r.state.Has(func(table *state.Table) bool { return table.IsLoaded() && table.Copy.Table.ID == unfit.ID }):
		return extendHint(err, remedy.SyncValueUnfit(r.sync.Advice, r.sync.estimate(ctx, r.state)))
	}

	return err
}

func (s *Sync) explainGap(ctx context.Context, known *state.State, err error) error {
	return extendHint(err, remedy.SyncLogLost(s.Advice, s.estimate(ctx, known)))
}

// extendHint returns an error with one hint: the hint of err, followed by some advice.
func extendHint(err error, advice string) error {
	if inner, ok := errors.AsType[*fault.Error](err); ok && inner.Hint != "" {
		return fault.WithHint(hintlessError{err, inner.Hint}, inner.Hint+"; "+advice)
	}

	return fault.WithHint(err, advice)
}

type hintlessError struct {
	cause error
	hint  string
}

func (e hintlessError) Error() string {
	return strings.Replace(e.cause.Error(), " ("+e.hint+")", "", 1)
}

func (e hintlessError) Unwrap() error { return e.cause }

// estimate describes a new copy of some tables of the source, or without names of all. It reads only the catalog.
func (s *Sync) estimate(ctx context.Context, known *state.State, names ...db.Name) (copied remedy.Tables) {
	for _, name := range names {
		copied.Names = append(copied.Names, name.String())
	}

	ctx, cancel := context.WithTimeout(ctx, estimateTimeout)
	defer cancel()

	tables, _ := s.Source.Tables(ctx) // the advice holds without a number
	for _, table := range tables {
		if slices.Contains(names, table.Name) || len(names) == 0 && known.Scope.Selection.HasTable(table.Name) {
			copied.Rows += table.Rows
		}
	}

	return copied
}

// RecopyCost says what Recopy costs.
func (s *Sync) RecopyCost(ctx context.Context, patterns []string) (cost string, err error) {
	err = s.store().WithState(ctx, func(_ db.Session, known *state.State) error {
		var names []db.Name
		for _, table := range known.Sorted(func(table *state.Table) bool { return table.IsNamedBy(patterns) }) {
			names = append(names, table.Live.Name)
		}

		cost = s.estimate(ctx, known, names...).Cost()
		return nil
	})
	return cost, err
}

// workTable matches the tables that stand in for one of the user's for a while. Servers name them in their errors.
var workTable = regexp.MustCompile(db.OwnPrefix + `(copy_[0-9a-f]{24}|trial_[a-z2-7]+|rebuild_\w+|rebuilt|renamed|wanted|groups|spared)`)

// nameTable puts a table in place of its work tables, in an error about that one table.
func nameTable(err error, table db.Name) error {
	return fault.Reword(err, func(text string) string { return workTable.ReplaceAllLiteralString(text, table.Table) })
}

// nameTables is nameTable for an error about any table of the run.
func (r *run) nameTables(err error) error {
	if err == nil || r.state == nil {
		return err
	}

	names := map[string]string{}
	for _, table := range r.state.Tables {
		names[table.StagingName().Table] = table.Name.Table
	}

	return fault.Reword(err, func(text string) string {
		return workTable.ReplaceAllStringFunc(text, func(own string) string { return cmp.Or(names[own], "(temporary table)") })
	})
}

// explainRefusal decides what follows if the target refuses a change. A table that was just altered may have lacked
// a constraint for a while, and one that is being copied again may be the broken one. Or the source has dropped
// an index. The same refusal a second time ends the run.
func (f *follower) explainRefusal(err error) error {
	if class := fault.Classify(err); class != fault.ClassPermanent && class != fault.ClassData || f.isDrained {
		return err
	}

	isRepeated := f.findings.lastRefusal == err.Error()
	for _, to := range f.destinations {
		if to.isAltered || !isRepeated && !to.isStaging && to.table.Copy != nil && !f.isPublishing {
			f.noteStale(to.table, "the target refuses changes")
		}
	}

	if isRepeated && len(f.findings.staleTables) == 0 {
		return err
	}

	f.findings.lastRefusal, f.findings.suspectsIndexes = err.Error(), len(f.findings.staleTables) == 0
	return errReplan
}

// dropSuspectIndexes drops the indexes that the source has dropped. Those that aren't unique stay until then, since
// they seldom refuse a row and readers may need them.
func (r *run) dropSuspectIndexes(ctx context.Context, placements []db.Placement) error {
	if !r.findings.suspectsIndexes {
		return nil
	}

	r.findings.suspectsIndexes = false
	for _, placement := range placements {
		table := r.state.Tables[placement.Name]
		if table == nil || table.Live == nil || !table.IsCreated {
			continue
		}

		if changes := db.Diff(table.Live, placement.From); state.IsStale(table) || changes.Rewrite == "" {
			table.NoteObsolete(changes)
		}

		if err := r.alterer.DropObsolete(ctx, table, table.Live); err != nil {
			return err
		}
	}

	return nil
}
