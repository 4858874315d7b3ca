//go:build servers

package histories

import (
	"fmt"
	"slices"
	"strings"
)

// judge checks that the views of one target are states of the source, in their order.
// TestTheJudgeAllowsOnlyStatesOfTheSource pins its excuses.
type judge struct {
	// altersApart is for a target that can't alter a table in a transaction.
	altersApart bool
	// position is the earliest state that the last view can have been.
	position int
	// copied has the identities of the tables that the target has shown.
	copied []string
	// lastEqual has, for each name, the position at which the table last had the right rows.
	lastEqual map[string]int
}

// check returns "" if the view is one of the states, and otherwise how it differs from the closest ones.
func (j *judge) check(seen view, states []state) string {
	var reports []string
	fewest := 0

	for i := j.position; i < len(states); i++ {
		objections := j.objections(seen, states, i)
		if len(objections) == 0 {
			j.advance(seen, states, i)
			return ""
		}

		if reports == nil || len(objections) < fewest {
			reports, fewest = nil, len(objections)
		}

		if len(objections) == fewest {
			reports = append(reports, fmt.Sprintf("not commit %d of %d (%.60s): %s", i, len(states)-1, states[i].lastStatement, strings.Join(objections, "; ")))
		}
	}

	return strings.Join(slices.Compact([]string{reports[0], reports[len(reports)-1]}), "\n")
}

func (j *judge) objections(seen view, states []state, index int) (objections []string) {
	past, future := states[:index+1], states[index+1:]

	for _, table := range states[index].tables {
		difference := table.compare(seen)
		if difference != "" && !j.awaitsCopy(table, seen, past) && !(j.altersApart && (isAhead(table, seen, future) || isBehind(table, seen, past[j.lastEqual[table.name]:]))) {
			objections = append(objections, table.name+": "+difference)
		}
	}

	// The target keeps dropped tables, but it can't have future ones. TestPostgresSchemaChangesAreFollowed pins the former.
	for name := range seen {
		if !j.altersApart && versions(past, name) == nil && versions(future, name) != nil {
			objections = append(objections, name+": the table exists too early")
		}
	}

	return objections
}

// awaitsCopy reports whether a table is new. The target then lacks it, or has a dropped one with its name.
func (j *judge) awaitsCopy(table tableState, seen view, past []state) bool {
	_, exists := seen[table.name]
	return !slices.Contains(j.copied, table.identity) && (!exists || len(namesakes(table, past)) > 0)
}

// isAhead reports whether a coming migration explains a table: it has other columns, or is rebuilt already.
func isAhead(table tableState, seen view, future []state) bool {
	first := slices.IndexFunc(future, table.isMigratedIn)
	if first < 0 {
		return false
	}

	got, exists := seen[table.name]
	return !exists || len(got.rows) == len(table.rows) || matchesAny(versions(future[first:], table.name), seen)
}

// isBehind reports whether a table waits to be swapped for its rebuilt version, with the rows from before a migration.
func isBehind(table tableState, seen view, since []state) bool {
	got, exists := seen[table.name]
	return exists && slices.ContainsFunc(since[1:], table.isMigratedIn) &&
		slices.ContainsFunc(versions(since, table.name), func(t tableState) bool { return len(t.rows) == len(got.rows) })
}

func (t tableState) isMigratedIn(commit state) bool {
	return strings.Contains(commit.migrations, t.name) || strings.Contains(commit.migrations, "ALTER TYPE") && slices.ContainsFunc(t.columns, column.isEnum)
}

func (j *judge) advance(seen view, states []state, index int) {
	j.position = index
	if j.lastEqual == nil {
		j.lastEqual = map[string]int{}
	}

	for _, table := range states[index].tables {
		if table.compare(seen) != "" {
			continue
		}

		j.lastEqual[table.name] = index
		if slices.Contains(j.copied, table.identity) {
			continue
		}

		// Equal rows prove no copy if they can be those of another table with this name.
		if others := namesakes(table, states); len(others) == 0 || len(table.rows) > 0 && !matchesAny(others, seen) {
			j.copied = append(j.copied, table.identity)
		}
	}
}

func versions(states []state, name string) (found []tableState) {
	for _, state := range states {
		found = append(found, filter(state.tables, func(t tableState) bool { return t.name == name })...)
	}

	return found
}

func namesakes(table tableState, states []state) []tableState {
	return filter(versions(states, table.name), func(t tableState) bool { return t.identity != table.identity })
}

func matchesAny(tables []tableState, seen view) bool {
	return slices.ContainsFunc(tables, func(t tableState) bool { return t.compare(seen) == "" })
}
