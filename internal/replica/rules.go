package replica

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/replica/check"
	"github.com/mqbridge/mqb/internal/replica/rules"
	"github.com/mqbridge/mqb/internal/replica/state"
)

const changedRules = "its filters, its masks or the key of their hash have changed"

func versionsOf(placements []db.Placement) []*db.Table {
	return lists.Map(placements, func(placement db.Placement) *db.Table { return placement.From })
}

// beginRules adds the given rules to the stored ones. It stores none that has a problem, since it would stay.
func (r *run) beginRules(ctx context.Context) error {
	if r.sync.Rules.IsEmpty() && len(r.sync.Selection.ExcludedColumns) == 0 && !r.state.Rules.IsActive() {
		return nil
	}

	next, err := r.sync.withExclusions(r.state.Rules).With(r.sync.Rules)
	if err != nil {
		return err
	}

	if next, err = r.followRenames(ctx, next, ""); err != nil {
		return err
	}

	r.sync.Excluder.Store(next)
	placements, err := r.sync.Placements(ctx)
	if err != nil {
		return err
	}

	problems, err := r.sync.checkRules(ctx, r.state, placements)
	if err := cmp.Or(err, check.StopFor(r.logWarnings(problems))); err != nil {
		return err
	}

	// A new mask may name a column that has another name in the changes that are still to be applied.
	unchanged := next.Without(next.Without(r.state.Rules))
	for _, placement := range placements {
		if table := r.state.Tables[placement.Name]; table != nil && table.IsFollowed() && !next.Bind(placement.From).Continues(unchanged.Bind(placement.From)) {
			r.markStale(table, changedRules)
		}
	}

	if next, err = r.sync.see(ctx, next, versionsOf(placements)); err == nil {
		r.adoptRules(next)
	}

	return err
}

// see lets rules reach some tables, and casts their constants.
func (s *Sync) see(ctx context.Context, set rules.Set, tables []*db.Table) (rules.Set, error) {
	set = set.Seeing(tables)
	if caster, ok := s.Source.(db.Caster); ok && set.HasMasks() {
		return set.Casting(ctx, caster, tables)
	}

	return set, nil
}

// logWarnings returns the other problems.
func (r *run) logWarnings(problems []db.Problem) (grave []db.Problem) {
	for _, problem := range problems {
		if !problem.IsWarning {
			grave = append(grave, problem)
		} else if !r.job.IsChecked {
			r.sync.Log.Warn(problem.What, "fix", problem.Fix)
		}
	}

	return grave
}

// A catalog may show a rename a moment before the log has it, so a rule without a match is tried again.
const maxUnmatchedRounds, unmatchedPause = 3, 200 * time.Millisecond

// planRules lets the rules reach the tables that were just listed.
func (r *run) planRules(ctx context.Context, placements []db.Placement) error {
	if !r.state.Rules.IsActive() {
		return nil
	}

	next, err := r.followRenames(ctx, r.state.Rules, "")
	if err != nil {
		return err
	}

	r.listed = versionsOf(placements)
	if next, err = r.requireMatches(ctx, next); err != nil {
		return err
	}

	if next, err = r.sync.see(ctx, next, slices.Concat(r.findings.formerNames, r.listed)); err == nil {
		r.adoptRules(next)
		r.findings.formerNames = nil
	}

	return err
}

// requireMatches stops the sync if a rule matches nothing, since its values may have got a name that it doesn't know.
func (r *run) requireMatches(ctx context.Context, next rules.Set) (rules.Set, error) {
	for problems, round := next.CheckMatches(r.listed), 1; len(problems) > 0; round++ {
		if round > maxUnmatchedRounds {
			return next, check.StopFor(problems)
		}

		if err := wait.Sleep(ctx, unmatchedPause); err != nil {
			return next, err
		}

		tables, err := r.sync.Source.Tables(ctx)
		if err != nil {
			return next, err
		}

		if next, err = r.followRenames(ctx, next, ""); err != nil {
			return next, err
		}

		problems = next.CheckMatches(tables)
	}

	return next, nil
}

// adoptRules stores rules in the same commit as the need to copy the tables for which they mean something else.
func (r *run) adoptRules(next rules.Set) {
	for _, table := range r.state.FindOutdated(next) {
		r.markStale(table, changedRules)
	}

	r.saveRules(next)
}

func (r *run) saveRules(next rules.Set) {
	r.state.Rules, r.state.Unsaved[state.RulesItem] = next, state.Encode(next)
	r.sync.Excluder.Store(next)
}

// extendRules is adoptRules inside a round. It leaves new copies to the next plan, which finds the same renames.
func (r *run) extendRules(next rules.Set) error {
	switch {
	case bytes.Equal(state.Encode(next), state.Encode(r.state.Rules)):
	case len(r.state.FindOutdated(next)) > 0:
		return errReplan
	default:
		r.saveRules(next)
	}

	return nil
}

// bindRules returns the binding for a version whose rows are about to be read. earlier may be nil.
func (s *Sync) bindRules(ctx context.Context, set rules.Set, earlier, version *db.Table) (*rules.Binding, []db.Problem, error) {
	binding := set.Bind(version)
	if !binding.IsMasked() && !set.ExcludesFrom(version) {
		return binding, binding.Problems, nil
	}

	found, err := s.checkDerived(ctx, set, earlier, version)
	return binding, slices.Concat(binding.Problems, slices.DeleteFunc(found, func(problem db.Problem) bool { return problem.IsWarning })), err
}

func (s *Sync) checkDerived(ctx context.Context, set rules.Set, earlier, version *db.Table) ([]db.Problem, error) {
	deriver, ok := s.Source.(db.Deriver)
	if !ok {
		return nil, nil
	}

	// The source names only inputs that the version has.
	whole := *version
	whole.Columns = slices.Concat(version.Columns, lists.Map(version.Excluded, db.ExcludedColumn.Column))

	derived, err := deriver.FindDerived(ctx, earlier, &whole)
	return set.CheckDerived(earlier, version, derived), err
}
