package replica

import (
	"context"
	"fmt"
	"reflect"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

const changedCascades = "the foreign keys that cascade into it have changed"

// findCascades returns those that the log lacks, by the ID of the table that they reach.
func (s *Sync) findCascades(ctx context.Context, session db.Session, tables []*db.Table) (map[string][]db.Cascade, []db.Problem, error) {
	source, ok := s.Source.(db.Cascader)
	if !ok || len(tables) == 0 {
		return nil, nil, nil
	}

	found, problems, err := source.Cascades(ctx, tables)
	if _, ok := session.(db.Matcher); ok {
		return found, problems, err
	}

	for _, table := range tables {
		if cascades := found[table.ID]; len(cascades) > 0 {
			problems = append(problems, db.Problem{
				What: fmt.Sprintf("foreign key %s of %s has CASCADE or SET NULL, which the source doesn't log and this target can't apply", cascades[0].Name, table.Name),
				Fix:  "-- Leave out the table, or use MySQL 9.6 or later with innodb_native_foreign_keys = OFF.",
			})
		}
	}

	return found, problems, err
}

// requireCascades fails if the cascades of a table can't be followed.
func (r *run) requireCascades(ctx context.Context, session db.Session, tables []*db.Table) (map[string][]db.Cascade, error) {
	found, problems, err := r.sync.findCascades(ctx, session, tables)
	if problems = slices.DeleteFunc(problems, func(problem db.Problem) bool { return problem.IsWarning }); len(problems) > 0 {
		return nil, fault.Permanent(&ProblemsError{problems}, "")
	}

	return found, err
}

// recheckCascades finds the changes that the log doesn't tell, such as an upgrade to a server that logs cascades.
func (r *run) recheckCascades(ctx context.Context, placements []db.Placement) error {
	if r.hasCheckedCascades {
		return nil
	}

	known := slices.DeleteFunc(slices.Clone(placements), func(placement db.Placement) bool {
		table := r.state.tables[placement.Name]
		return table == nil || !table.isFollowed() && table.copy == nil
	})
	present, _, err := r.sync.findCascades(ctx, r.term.session, lists.Map(known, func(placement db.Placement) *db.Table { return placement.From }))
	if err != nil {
		return err
	}

	for _, placement := range known {
		table, cascades := r.state.tables[placement.Name], present[placement.From.ID]
		if table.isFollowed() && !reflect.DeepEqual(table.Cascades, cascades) || table.copy != nil && !reflect.DeepEqual(table.copy.Cascades, cascades) {
			r.markStale(table, changedCascades)
		}
	}

	r.hasCheckedCascades = true
	return nil
}

// takeDoubts keeps the next copy of a table from meeting the same cascade that can't be proved.
func (r *run) takeDoubts() {
	hasPublished := r.state.has((*tableState).isFollowed)
	for _, table := range r.state.sorted(func(table *tableState) bool {
		return r.findings.doubts.IsDoubted[table.Name] || r.findings.doubts.NeedsOneSnapshot[table.Name]
	}) {
		table.HoldsOthers = table.Live == nil && hasPublished // a published table is stale
		table.IsReadWhole = table.IsReadWhole || r.findings.doubts.NeedsOneSnapshot[table.Name]
		if r.state.saveTable(table); table.copy != nil {
			r.findings.noteProgress() // such rounds count as setbacks
		}

		if table.Live == nil {
			r.sync.Log.Warn("the copy of a table starts again", "table", table.Name.String(), "reason", "a cascade has reached it during its copy")
		}
	}

	clear(r.findings.doubts.IsDoubted)
	clear(r.findings.doubts.NeedsOneSnapshot)
}

func passesThrough(cascades []db.Cascade, table db.Name) bool {
	return slices.ContainsFunc(cascades, func(cascade db.Cascade) bool { return cascade.Child == table })
}

// firstLevel returns the tables whose cascades pass through none of the others. Those of a cycle come together.
func firstLevel(tables []*db.Table, cascades map[string][]db.Cascade) []*db.Table {
	byName := map[db.Name][]db.Cascade{}
	for _, table := range tables {
		byName[table.Name] = cascades[table.ID]
	}

	first := slices.DeleteFunc(slices.Clone(tables), func(table *db.Table) bool {
		return slices.ContainsFunc(cascades[table.ID], func(cascade db.Cascade) bool {
			ofMiddle, isPending := byName[cascade.Child]
			return isPending && !passesThrough(ofMiddle, table.Name)
		})
	})
	if len(first) == 0 {
		return tables
	}

	return first
}

// openSnapshot begins to read the first level of some tables, and finds the cascades that they have in its view.
func (c *copier) openSnapshot(ctx context.Context, tables []*db.Table) error {
	r := c.owner
	for {
		before, err := r.requireCascades(ctx, r.term.session, tables)
		if err != nil {
			return err
		}

		first := firstLevel(tables, before)
		if c.snapshot, err = r.sync.Source.Snapshot(ctx, first); err != nil {
			return err
		}

		c.cascades, err = r.requireCascades(ctx, r.term.session, first)
		if err == nil && !slices.ContainsFunc(first, func(table *db.Table) bool { return !reflect.DeepEqual(before[table.ID], c.cascades[table.ID]) }) {
			return nil
		}

		if _ = c.snapshot.Close(); err != nil {
			return err
		}
	}
}

// adoptView takes the later view in which a table was read. The sync skips its statements, so the cascades must be the same.
func (c *copier) adoptView(ctx context.Context, session db.Session, table *tableCopy, view db.View) error {
	table.state.View = view
	present, err := c.owner.requireCascades(ctx, session, []*db.Table{table.From})
	if err == nil && !reflect.DeepEqual(present[table.From.ID], table.state.Cascades) {
		return fmt.Errorf("%w: %s", db.ErrInterrupted, changedCascades)
	}

	return err
}

// noteLastView is called when a table is loaded.
func (c *copier) noteLastView(ctx context.Context, table *tableCopy) error {
	if len(table.state.Cascades) == 0 || table.From.NeedsOneSnapshot() {
		return nil
	}

	now, err := c.owner.sync.Source.Now(ctx)
	table.state.LastView = db.View(now)
	return err
}
