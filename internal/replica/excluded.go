package replica

import (
	"context"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/check"
	"github.com/mqbridge/mqb/internal/replica/rules"
	"github.com/mqbridge/mqb/internal/replica/state"
)

func (s *Sync) withExclusions(stored rules.Set) rules.Set {
	return stored.Excluding(s.Selection.ExcludedColumns, s.CopyExcluded)
}

// ApplyExclusions makes the source leave out what the stored and the given rules exclude, and returns them all.
func (s *Sync) applyExclusions(stored rules.Set) rules.Set {
	all := s.withExclusions(stored)
	s.Excluder.Store(all)

	return all
}

// listTables is Source.Tables, without the excluded columns that only an ID or a number identifies.
func (s *Sync) listTables(ctx context.Context) ([]*db.Table, error) {
	for {
		set := s.Excluder.Load()
		tables, err := s.Source.Tables(ctx)
		if err != nil || !set.Reveals(tables...) {
			return tables, err
		}

		s.Excluder.Store(set.Seeing(tables))
	}
}

// checkExclusions warns of excluded values that the target has already. earlier has its versions.
func (s *Sync) checkExclusions(ctx context.Context, all rules.Set, earlier map[string]*db.Table, tables []*db.Table) (problems db.Problems, err error) {
	// The source's own check refuses the given patterns.
	problems.Add(s.Choices.IsFull() && s.isSurveyed() && len(s.Selection.ExcludedColumns) == 0 && all.HasExclusions(),
		"--schema full can't leave out columns, and the target remembers exclusions", "-- End them with --copy-excluded, or use --schema tables.")

	for _, table := range tables {
		copied := earlier[table.ID]
		if copied == nil || !all.ExcludesFrom(table) {
			continue
		}

		for _, name := range all.Revealed(copied) {
			problems.Warn(true, name+" is excluded now, but the target keeps the values that it has", "-- Drop the column in the target once the sync has caught up.")
		}

		derived, err := s.checkDerived(ctx, all, copied, table)
		if err != nil {
			return nil, err
		}

		problems = append(problems, slices.DeleteFunc(derived, check.IsGrave)...)
	}

	return problems, nil
}

// excludedPatterns returns the given and the remembered ones.
func (s *Sync) excludedPatterns() []string {
	return slices.Compact(slices.Sorted(slices.Values(append(s.Excluder.Load().ExcludedPatterns(), s.Selection.ExcludedColumns...))))
}

// checkPatterns warns of each pattern that leaves out no column. It can't refuse them, since a column may be yet to come.
func (s *Sync) checkPatterns(ctx context.Context, patterns []string, placements []db.Placement) (problems db.Problems) {
	what := "selected column"
	if _, ok := s.Source.(db.Sampler); ok {
		what = "field in a sample of the documents"
	}

	for _, pattern := range patterns {
		isUsed, err := s.isUsed(ctx, pattern, placements)
		if err != nil {
			problems.Warn(true, fmt.Sprintf("--exclude-columns: %s was not checked: %v", pattern, err), "")
		} else if !isUsed {
			problems.Warn(true, "--exclude-columns: "+pattern+" matches no "+what, "-- Check its spelling, and whether something was renamed. In a route, the key is exclude_columns.")
			s.unusedPatterns.Store(pattern, true)
		}
	}

	return problems
}

func (s *Sync) isUsed(ctx context.Context, pattern string, placements []db.Placement) (isUsed bool, err error) {
	set := s.withExclusions(s.Excluder.Load())
	sampler, isSampled := s.Source.(db.Sampler)
	for i := 0; i < len(placements) && !isUsed && err == nil; i++ {
		if isUsed = set.Uses(pattern, placements[i].From); isSampled && !isUsed {
			isUsed, err = s.sampleOnce(ctx, sampler, placements[i].From, pattern)
		}
	}

	return isUsed, err
}

// sampleOnce keeps each round from reading the same documents again.
func (s *Sync) sampleOnce(ctx context.Context, sampler db.Sampler, table *db.Table, pattern string) (bool, error) {
	key := [2]string{pattern, table.ID}
	if isUsed, ok := s.samples.Load(key); ok {
		return isUsed.(bool), nil
	}

	isUsed, err := sampler.FindsExcluded(ctx, table, pattern)
	if err == nil {
		s.samples.Store(key, isUsed)
	}

	return isUsed, err
}

// RecallExclusions makes the source leave out the columns that the target remembers.
func (s *Sync) RecallExclusions(ctx context.Context) error {
	return s.store().WithState(ctx, func(_ db.Session, known *state.State) error {
		s.applyExclusions(known.Rules)
		return nil
	})
}

// WarnOfPatterns logs the patterns that leave out no column of some tables, unless this Sync has named them before.
func (s *Sync) WarnOfPatterns(ctx context.Context, placements []db.Placement) {
	patterns := slices.DeleteFunc(s.excludedPatterns(), func(pattern string) bool {
		_, isNamed := s.unusedPatterns.Load(pattern)
		return isNamed
	})

	for _, problem := range s.checkPatterns(ctx, patterns, placements) {
		s.Log.Warn(problem.What, "fix", problem.Fix)
	}
}

// noteExcluded completes the versions that an earlier release has stored.
func (r *run) noteExcluded(placements []db.Placement) {
	for _, placement := range placements {
		table, present := r.state.Tables[placement.Name], placement.From
		if table == nil || table.Live == nil || len(table.Live.Excluded) > 0 || len(present.Excluded) == 0 {
			continue
		}

		if table.Live.ID == present.ID && db.HasSameColumns(table.Live, present) {
			table.Live = new(*table.Live)
			table.Live.Excluded = present.Excluded
			r.state.SaveTable(table)
		}
	}
}

// refuseLeak comes before a new copy of a table. It stops the sync if an excluded column may have got a name that no
// rule could follow, as when another table replaces its own.
func (r *run) refuseLeak(table *state.Table, version *db.Table) error {
	return check.StopFor(r.sync.findLeaks(table.Newest(), version))
}

// findLeaks returns the columns that may have the values of one that the user still wants to leave out. before may be nil.
func (s *Sync) findLeaks(before, after *db.Table) (problems db.Problems) {
	if before == nil {
		return nil
	}

	set := s.Excluder.Load()
	for _, excluded := range before.Excluded {
		for i, column := range after.Columns {
			if mayBeRenamed(before, after, excluded, &column) && set.Excludes(before, excluded) && !set.Decides(after, &column) {
				problems.Add(true, fmt.Sprintf("the excluded column %s.%s seems to be %s.%s now, so its values would be copied", before.Name.Table, excluded.Name, after.Name.Table, column.Name),
					rules.ExcludeFix(after, i))
			}
		}
	}

	return problems
}

func mayBeRenamed(before, after *db.Table, was db.ExcludedColumn, is *db.Column) bool {
	if was.Number != 0 && before.ID == after.ID { // the rules follow numbers
		return false
	}

	// If as many columns are left out as before, a pattern has the new name.
	return before.Find(is.Name) < 0 && len(after.Excluded) < len(before.Excluded) &&
		!slices.ContainsFunc(after.Excluded, func(other db.ExcludedColumn) bool { return other.Name == was.Name })
}
