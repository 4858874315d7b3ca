package replica

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/replica/cascade"
	"github.com/mqbridge/mqb/internal/replica/check"
	"github.com/mqbridge/mqb/internal/replica/inbox"
	"github.com/mqbridge/mqb/internal/replica/state"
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
		return nil, check.StopFor(problems)
	}

	return found, err
}

// recheckCascades finds the changes that the log doesn't tell, such as an upgrade to a server that logs cascades.
func (r *run) recheckCascades(ctx context.Context, placements []db.Placement) error {
	if r.hasCheckedCascades {
		return nil
	}

	known := slices.DeleteFunc(slices.Clone(placements), func(placement db.Placement) bool {
		table := r.state.Tables[placement.Name]
		return table == nil || !table.IsFollowed() && table.Copy == nil
	})
	present, _, err := r.sync.findCascades(ctx, r.term.Session, lists.Map(known, func(placement db.Placement) *db.Table { return placement.From }))
	if err != nil {
		return err
	}

	for _, placement := range known {
		table, cascades := r.state.Tables[placement.Name], present[placement.From.ID]
		if table.IsFollowed() && !reflect.DeepEqual(table.Cascades, cascades) || table.Copy != nil && !reflect.DeepEqual(table.Copy.Cascades, cascades) {
			r.markStale(table, changedCascades)
		}
	}

	r.hasCheckedCascades = true
	return nil
}

// takeDoubts keeps the next copy of a table from meeting the same cascade that can't be proved.
func (r *run) takeDoubts() {
	doubts, hasPublished := r.findings.doubts, r.state.Has((*state.Table).IsFollowed)
	isDoubted := func(table *state.Table) bool {
		return doubts.IsDoubted[table.Name] || doubts.NeedsOneSnapshot[table.Name]
	}
	for _, table := range r.state.Sorted(isDoubted) {
		table.HoldsOthers = table.Live == nil && hasPublished // a published table is stale
		table.IsReadWhole = table.IsReadWhole || doubts.NeedsOneSnapshot[table.Name]
		if r.state.SaveTable(table); table.Copy != nil {
			r.findings.noteProgress() // such rounds count as setbacks
		}

		if table.Live == nil {
			r.sync.Log.Warn("the copy of a table starts again", "table", table.Name.String(), "reason", "a cascade has reached it during its copy")
		}
	}

	clear(doubts.IsDoubted)
	clear(doubts.NeedsOneSnapshot)
}

// openSnapshot begins to read the first level of some tables, and finds the cascades that they have in its view.
func (c *copier) openSnapshot(ctx context.Context, tables []*db.Table) error {
	r := c.owner
	for {
		before, err := r.requireCascades(ctx, r.term.Session, tables)
		if err != nil {
			return err
		}

		first := cascade.FirstLevel(tables, before)
		if c.snapshot, err = r.sync.Source.Snapshot(ctx, first); err != nil {
			return err
		}

		c.cascades, err = r.requireCascades(ctx, r.term.Session, first)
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

// These let cascades use a follower, and one of its destinations.
type (
	cascadeLink     struct{ f *follower }
	destinationLink struct {
		f  *follower
		to *destination
	}
)

func (l destinationLink) Version() *db.Table      { return l.to.version() }
func (l destinationLink) TargetName() db.Name     { return l.to.Name }
func (l destinationLink) IsLive() bool            { return l.to.table.live != nil }
func (l destinationLink) Touch()                  { l.f.touch(l.to) }
func (l destinationLink) MarkStale(reason string) { l.f.noteStale(l.to.table, reason) }

func (l cascadeLink) FlushFirst(ctx context.Context, count int) error {
	return l.f.flushFirst(ctx, count)
}

func (l cascadeLink) Newest(id string) *db.Table {
	if table := l.f.byID[id]; table != nil {
		return table.Newest()
	}

	return nil
}

// watchCascades asks the stream for the changes that cascade into the destinations.
func (f *follower) watchCascades() {
	f.cascades = &cascade.Applier{
		Source: f.sync.Source, Session: f.session, Follower: cascadeLink{f}, Choices: f.sync.Choices, Log: f.sync.Log, Doubts: f.findings.doubts,
	}
	stream, ok := f.inbox.Stream.(db.CascadeStream)
	if !ok {
		return
	}

	for _, to := range f.destinations {
		cascades := to.table.Cascades
		if to.isStaging {
			cascades = to.table.Copy.Cascades
		}

		if len(cascades) == 0 || !stream.Watch(to.version().Name, cascades) {
			continue
		}

		to.cascaded = f.cascades.Add(destinationLink{f, to}, to.table.Table, to.isStaging, cascades)
		if to.isStaging {
			f.inbox.Watched = append(f.inbox.Watched, to.table.Copy.View, to.table.Copy.LastView)
		}
	}
}

// queueCascade follows a db.EventReferenced.
func (f *follower) queueCascade(ctx context.Context, c *inbox.Change) error {
	if f.cascades.HasBatch() && (!f.cascades.HasRoomFor(c) || !f.mayOvertakeCascades(c)) {
		if err := f.flush(ctx); err != nil {
			return err
		}
	}

	f.cascades.Queue(c, len(f.writes))
	return nil
}

func (f *follower) mayOvertakeCascades(c *inbox.Change) bool {
	var live, staging *cascade.Table
	table := f.byID[c.Table.ID]
	if table != nil && table.live != nil {
		live = table.live.cascaded
	}

	if table != nil && table.staging != nil {
		staging = table.staging.cascaded
	}

	return f.cascades.MayOvertake(c, live, staging)
}

// flushWith applies the waiting writes, then one more unless it is nil, and then their cascades. The steps are planned
// first, since the target may have some of the foreign keys, and then deletes the rows that lead to others.
func (f *follower) flushWith(ctx context.Context, last func() error) error {
	steps, err := f.cascades.Plan(ctx, f.state.Rules)
	if err != nil {
		return replanIfStale(err)
	}

	if err := f.flushFirst(ctx, len(f.writes)); err != nil {
		return err
	}

	if last != nil {
		if err := last(); err != nil {
			return err
		}
	}

	rows, err := f.cascades.Apply(ctx, steps)
	f.rows += rows
	return replanIfStale(err)
}

func replanIfStale(err error) error {
	if errors.Is(err, cascade.ErrStale) {
		return errReplan
	}

	return err
}
