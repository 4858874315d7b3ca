package replica

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/message"
)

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
	sampler, isSampled := s.Source.(db.Sampler)
	for i := 0; i < len(placements) && !isUsed && err == nil; i++ {
		if table := placements[i].From; isSampled {
			isUsed, err = s.sampleOnce(ctx, sampler, table, pattern)
		} else {
			isUsed = slices.ContainsFunc(table.Excluded, func(column db.ExcludedColumn) bool { return isCause(pattern, table, column) })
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

// isCause reports whether a pattern names a column that is left out. MySQL may ignore the case of names.
func isCause(pattern string, table *db.Table, column db.ExcludedColumn) bool {
	if fold := strings.ToLower; table.System == message.SystemMySQL {
		return db.Matches(fold(pattern), fold(table.Name.Schema), fold(table.Name.Table), fold(column.Name))
	}

	return db.Matches(pattern, table.Name.Schema, table.Name.Table, column.Name)
}

// WarnOfPatterns logs the patterns that leave out no column of some tables, unless this Sync has named them before.
func (s *Sync) WarnOfPatterns(ctx context.Context, placements []db.Placement) {
	patterns := slices.DeleteFunc(slices.Clone(s.Selection.ExcludedColumns), func(pattern string) bool {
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
		table, present := r.tables[placement.Name], placement.From
		if table == nil || table.Live == nil || len(table.Live.Excluded) > 0 || len(present.Excluded) == 0 {
			continue
		}

		if table.Live.ID == present.ID && db.HasSameColumns(table.Live, present) {
			table.Live = new(*table.Live)
			table.Live.Excluded = present.Excluded
			r.saveTable(table)
		}
	}
}

// refuseLeak comes before a new copy of a table. It stops the sync if a rename has taken a column out of the reach
// of its pattern.
func (r *run) refuseLeak(table *tableState, version *db.Table) error {
	problems := r.findLeaks(table.newest(), version)
	if table.IsSuccessor {
		for _, former := range r.sorted(func(other *tableState) bool { return other.Live != nil && other.Live.ID == version.ID }) {
			problems = append(problems, r.findLeaks(former.Live, version)...)
		}
	}

	return stopFor(problems)
}

// checkLeaks is refuseLeak for Check. Without numbers, only the log can tell a renamed column from a new one.
func (s *Sync) checkLeaks(known *state, placements []db.Placement) (problems []db.Problem) {
	byID := map[string]*db.Table{}
	for _, table := range known.tables {
		if version := table.newest(); version != nil && !table.IsGone {
			byID[version.ID] = version
		}
	}

	for _, placement := range placements {
		for _, problem := range s.findLeaks(byID[placement.From.ID], placement.From) {
			problem.IsWarning = !s.isSurveyed()
			problems = append(problems, problem)
		}
	}

	return problems
}

// findLeaks returns the columns that may have the values of one that the user still wants to leave out. before may be nil.
func (s *Sync) findLeaks(before, after *db.Table) (problems db.Problems) {
	if before == nil {
		return nil
	}

	for _, excluded := range before.Excluded {
		if !slices.ContainsFunc(s.Selection.ExcludedColumns, func(pattern string) bool { return isCause(pattern, before, excluded) }) {
			continue
		}

		for _, column := range after.Columns {
			if name := after.Name.Table + "." + column.Name; mayBeRenamed(before, after, excluded, &column) {
				problems.Add(true, fmt.Sprintf("the excluded column %s.%s seems to be %s now, so its values would be copied", before.Name.Table, excluded.Name, name),
					"-- Add "+name+" to --exclude-columns (exclude_columns). To copy it after all, remove that pattern once the sync has caught up.")
			}
		}
	}

	return problems
}

func mayBeRenamed(before, after *db.Table, was db.ExcludedColumn, is *db.Column) bool {
	if was.Number != 0 && before.ID == after.ID {
		return was.Number == is.Number
	}

	// If as many columns are left out as before, a pattern has the new name.
	return before.Find(is.Name) < 0 && len(after.Excluded) < len(before.Excluded) &&
		!slices.ContainsFunc(after.Excluded, func(other db.ExcludedColumn) bool { return other.Name == was.Name })
}
