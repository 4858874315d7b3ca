// Package check holds the error for the problems that stop a sync, and the checks that its parts share.
package check

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

// SourceTimeout keeps a source that hangs from hiding what the target knows.
const SourceTimeout = 30 * time.Second

// ProblemsError lists the problems that stop a sync.
type ProblemsError struct{ Problems []db.Problem }

func (e *ProblemsError) Error() string {
	texts := make([]string, len(e.Problems))
	for i, problem := range e.Problems {
		texts[i] = problem.What
		if problem.Fix != "" {
			texts[i] += " (" + strings.TrimPrefix(problem.Fix, "-- ") + ")"
		}
	}

	return strings.Join(texts, "; ")
}

// StopFor returns nil if there are no problems.
func StopFor(problems []db.Problem) error {
	if len(problems) > 0 {
		return fault.Permanent(&ProblemsError{problems}, "")
	}

	return nil
}

func UnlessPermanent(err error) error {
	if fault.Classify(err) == fault.ClassPermanent {
		return nil
	}

	return err
}

func IsGrave(problem db.Problem) bool { return !problem.IsWarning }

// Key returns a problem unless the target finds rows by the key of the source.
func Key(table db.Placement, existing *db.Table) *db.Problem {
	want := KeyNames(table.From)
	isSame := func(names []string) bool {
		return slices.Equal(slices.Sorted(slices.Values(names)), slices.Sorted(slices.Values(want)))
	}
	isIndexed := slices.ContainsFunc(existing.Indexes, func(index db.Index) bool { return index.IsUnique && isSame(index.Columns) })
	if len(want) == 0 || isSame(KeyNames(existing)) || isIndexed {
		return nil
	}

	columns := strings.Join(want, ", ")
	return &db.Problem{
		What: fmt.Sprintf("%s of the target doesn't have the key of the source (%s)", table.Name, columns),
		Fix:  fmt.Sprintf("-- Run ALTER TABLE %s ADD PRIMARY KEY (%s), or rename the table so that the sync creates a new one.", table.Name, columns),
	}
}

func KeyNames(table *db.Table) []string {
	names := make([]string, len(table.Key))
	for i, column := range table.Key {
		names[i] = table.Columns[column].Name
	}

	return names
}
