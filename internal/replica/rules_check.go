package replica

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/replica/cascade"
	"github.com/mqbridge/mqb/internal/replica/rules"
	"github.com/mqbridge/mqb/internal/replica/state"
)

// checkRules returns the problems of the given and the stored rules.
func (s *Sync) checkRules(ctx context.Context, known *state.State, placements []db.Placement) (problems db.Problems, err error) {
	problems = known.Rules.CheckCopied(s.CopyExcluded, versionsOf(placements))
	all, err := s.withExclusions(known.Rules).With(s.Rules)
	if err != nil || !all.IsActive() {
		return problems, err
	}

	if s.Choices.IsFull() && all.HasFilters() {
		return nil, s.Schema().FiltersError()
	}

	tables, earlier := versionsOf(placements), known.KnownVersions()
	if all, err = s.see(ctx, all, tables); err != nil {
		return nil, err
	}

	// Only a run reads the renames that stored rules have yet to follow, so it checks these rules itself.
	added, checked := all.Without(known.Rules), all
	if _, ok := s.Source.(db.Renamer); ok {
		checked = added
	}

	ofExclusions, err := s.checkExclusions(ctx, all, earlier, tables)
	if err != nil {
		return nil, err
	}

	problems = slices.Concat(problems, ofExclusions, checked.CheckMatches(tables))
	for _, table := range tables {
		concerned := checked
		if known.Position != "" && earlier[table.ID] == nil { // a new table with a problem waits alone
			concerned = added
		}

		if binding := concerned.Bind(table); binding.IsFiltered() || binding.IsMasked() || concerned.ExcludesFrom(table) {
			_, found, err := s.bindRules(ctx, all, earlier[table.ID], table)
			if err != nil {
				return nil, err
			}

			problems = append(problems, found...)
		}
	}

	problems = append(problems, s.warnOfRules(all, tables)...)
	if !added.IsActive() {
		return problems, nil
	}

	for _, problem := range all.CheckCopies(tables, tables) {
		problems.Warn(true, problem.What, problem.Fix)
	}

	ofCascades, err := cascade.CheckRules(ctx, s.Source, all, tables)
	return slices.Concat(problems, ofCascades, added.CheckHashedKeys(tables), warnOfKeptTables(added, known, placements)), err
}

// warnOfKeptTables names the tables that new rules match, but that no copy will replace.
func warnOfKeptTables(added rules.Set, known *state.State, placements []db.Placement) (problems db.Problems) {
	kept := known.KnownVersions()
	for _, placement := range placements {
		delete(kept, placement.From.ID)
	}

	for _, id := range slices.Sorted(maps.Keys(kept)) {
		binding := added.Bind(kept[id])
		problems.Warn(binding.IsMasked() || binding.IsFiltered() || added.Reveals(kept[id]), kept[id].Name.String()+" is no longer synced, so new rules don't change the rows that the target has kept",
			"-- Drop it in the target, unless another table has got its name.")
	}

	return problems
}

func (s *Sync) warnOfRules(all rules.Set, tables []*db.Table) (problems db.Problems) {
	given, _ := s.Rules.Parse() // all has them
	given = s.withExclusions(given)

	for _, rule := range all.Without(given).Active() {
		problems.Warn(true, fmt.Sprintf("%s still applies, since the target remembers it", rule), "-- To end it, give "+rule.Removal()+".")
	}

	for _, table := range tables {
		problems = append(problems, all.CheckOverruled(given, table)...)
		problems.Warn(table.WholeRowsFix != "" && all.Bind(table).IsFiltered(),
			table.Name.String()+" is copied again whenever a row with a large value enters its filter, since the log lacks that value", table.WholeRowsFix)
	}

	return problems
}

// checkComputed names the hidden columns that the target would fill by itself.
func (s *Sync) checkComputed(ctx context.Context, session db.Session, known *state.State, placements []db.Placement) (problems db.Problems, err error) {
	lister, ok := session.(db.ComputedLister)
	all, _ := s.withExclusions(known.Rules).With(s.Rules) // checkRules reports the error

	for _, placement := range placements {
		if !ok || !all.MayHide(placement.From) {
			continue
		}

		// The target's own check explains a missing right.
		computed, err := lister.ListComputed(ctx, placement.Name)
		if err != nil && fault.Classify(err) != fault.ClassPermanent {
			return nil, err
		}

		problems = append(problems, all.CheckComputed(placement, computed)...)
	}

	return problems, nil
}

// checkNewTables returns the problems that the rules have with tables that the sync doesn't know yet.
func (r *run) checkNewTables(ctx context.Context, placements []db.Placement) (problems []db.Problem, err error) {
	if !r.state.Rules.IsActive() || len(placements) == 0 {
		return nil, nil
	}

	earlier, tables := r.state.KnownVersions(), versionsOf(placements)
	for _, table := range tables {
		_, found, err := r.sync.bindRules(ctx, r.state.Rules, earlier[table.ID], table)
		if err != nil {
			return nil, err
		}

		problems = append(problems, found...)
	}

	// The user has chosen the rules for the tables of the first start, and got a warning.
	tables = slices.DeleteFunc(tables, func(table *db.Table) bool { return len(earlier) == 0 || earlier[table.ID] != nil })
	return append(problems, r.state.Rules.CheckCopies(tables, append(slices.Collect(maps.Values(earlier)), r.listed...))...), nil
}
