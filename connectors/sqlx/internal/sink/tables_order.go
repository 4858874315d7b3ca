package sink

import (
	"cmp"
	"context"
	"slices"

	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/encode"
)

// minSavedRuns is how many round trips grouping must save to be worth a look at the catalog.
const minSavedRuns = 32

// arrange decides the order of the rows. That of the source satisfies foreign keys, so it stays, with two exceptions:
//   - Tables without foreign keys and triggers get their rows together, which saves round trips.
//   - One TRUNCATE of the source lists its tables in any order. Children are emptied before their parents.
func (s *tableSet) arrange(ctx context.Context) error {
	runs, hasTruncates := 1, false
	for i := 1; i < len(s.rows); i++ {
		if s.rows[i].table != s.rows[i-1].table {
			runs++
			hasTruncates = hasTruncates || s.rows[i].isTruncate() && s.rows[i-1].isTruncate()
		}
	}

	if runs-len(s.written) < minSavedRuns && !hasTruncates {
		return nil
	}

	query := tableQueries[s.root.out.Dialect]
	links, err := s.driver.queryPairs(ctx, query.links, slices.Repeat([]any{s.schema}, query.linkArgs)...)
	if err != nil {
		return err
	}

	children, isLinked := map[string][]string{}, map[string]bool{}
	for _, link := range links {
		child, parent := link[0], link[1]
		children[parent], isLinked[child], isLinked[parent] = append(children[parent], child), true, true
	}

	if slices.ContainsFunc(s.written, func(table *namedTable) bool { return isLinked[table.name] }) {
		s.sortTruncates(children)
	} else {
		slices.SortFunc(s.rows, func(a, b tableRow) int { return cmp.Or(a.table.rank-b.table.rank, a.index-b.index) })
	}

	return nil
}

func (r tableRow) isTruncate() bool {
	if r.table.txn.Kind(r.index) != encode.ChangeRow {
		return false
	}

	return changes.Action(r.table.txn.Encoded(r.index, r.index+1)[0]) == changes.ActionDeleteAll
}

// sortTruncates puts children first among truncates that follow each other.
func (s *tableSet) sortTruncates(children map[string][]string) {
	heights := map[string]int{}

	var height func(table string) int
	height = func(table string) int {
		if heights[table] == 0 {
			heights[table] = 1 // ends a cycle
			for _, child := range children[table] {
				heights[table] = max(heights[table], height(child)+1)
			}
		}

		return heights[table]
	}

	for i := 0; i < len(s.rows); i++ {
		from := i
		for i < len(s.rows) && s.rows[i].isTruncate() {
			i++
		}

		slices.SortStableFunc(s.rows[from:i], func(a, b tableRow) int { return height(a.table.name) - height(b.table.name) })
	}
}
