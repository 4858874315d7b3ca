package pgsource

import (
	"fmt"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

// findMissedRows returns a problem if a table has rows that the sync wouldn't get, and that the user hasn't excluded.
func (s *source) findMissedRows(table *postgres.Relation) *db.Problem {
	unexcluded := db.Selection{ExcludedTables: s.Selection.ExcludedTables}
	for _, holder := range table.Holders {
		why, fix := "whose changes mqb can't follow", "-- Leave out "+table.FullName().String()+" with --exclude-tables."
		isCopied := holder.Kind == postgres.Child || holder.Kind == postgres.UnloggedChild && s.Choices.IsFull()

		switch {
		case isCopied && s.Selection.HasTable(holder.Name), holder.IsChild() && !unexcluded.HasTable(holder.Name):
			continue
		case isCopied:
			why, fix = "which is not selected", "-- Add all tables that inherit from it to --tables, or to --exclude-tables if you don't need their rows."
		case holder.IsChild():
			fix = "-- If you don't need these rows, add " + holder.Name.String() + " to --exclude-tables."
		}

		return &db.Problem{What: fmt.Sprintf("%s keeps rows in %s, %s", table.FullName(), holder, why), Fix: fix}
	}

	return nil
}
