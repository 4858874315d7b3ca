package synccmd

import (
	"fmt"
	"io"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// writeProblems puts each fix on a line of its own, from where it can be pasted into the client of a database. It
// returns how many of the problems stop a sync.
func writeProblems(w io.Writer, problems []db.Problem) (grave int) {
	for _, problem := range problems {
		kind := "warning"
		if !problem.IsWarning {
			kind, grave = "problem", grave+1
		}

		fmt.Fprintf(w, "%s: %s\n", kind, problem.What)
		if problem.Fix != "" {
			fmt.Fprintf(w, "    %s\n", strings.TrimPrefix(problem.Fix, "-- "))
		}
	}

	return grave
}

// unloggedChanges returns a problem for each table whose changes can't all be followed.
func unloggedChanges(status replica.Status) (problems []db.Problem) {
	for _, table := range status.Tables {
		if table.Unlogged != nil {
			problems = append(problems, *table.Unlogged)
		}
	}

	return problems
}

// partialNote ends a line about a sync that has such tables.
func partialNote(tables int) string {
	if tables == 0 {
		return ""
	}

	return "; " + wording.Count(tables, "table") + " only partly synced (mqbctl sync status shows the fix)"
}
