package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/relay"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/replica/check"
	"github.com/mqbridge/mqb/internal/replica/rules"
	"github.com/mqbridge/mqb/internal/replica/state"
)

const (
	// defaultRangeRows is about how many rows a crash makes each connection copy again.
	defaultRangeRows = 100_000
	// snapshotTables bounds the locks that a snapshot takes. Each table has its own view, so the others get a later one.
	snapshotTables = 500
)

// copier loads staging tables from one db.Snapshot. It owns their items until it ends, and touches nothing
// else of the state, so the other tables can follow the log meanwhile.
type copier struct {
	owner    *run
	term     uint64
	slot     string
	snapshot db.Snapshot
	cascades map[string][]db.Cascade // in the view of snapshot
	guard    renameGuard
	workers  int
	tasks    []copyTask
	turn     chan struct{} // see commitRows
}

// copyTask is a range, or only the last step if all ranges of its table are loaded.
type copyTask struct {
	table  *tableCopy
	number int // -1 for none
}

type tableCopy struct {
	db.Staged
	items   *state.Table // only for the names of its items
	state   state.Copy
	rules   *rules.Binding
	missing atomic.Int32 // tasks that aren't done
}

// prepareCopy takes a snapshot, and creates or resumes the staging tables.
func (r *run) prepareCopy(ctx context.Context, pending []db.Placement) (_ *copier, err error) {
	c := &copier{owner: r, term: r.state.Term, slot: r.state.Slot, turn: make(chan struct{}, 1), workers: min(max(r.sync.Connections, 1), db.MaxSessions-1)}
	if limit := r.sync.Target.Traits().Writers; limit > 0 {
		c.workers = min(c.workers, limit)
	}

	tables := make([]*db.Table, min(len(pending), snapshotTables))
	states := map[db.Name]*state.Table{}
	for i := range tables {
		tables[i], states[pending[i].From.Name] = pending[i].From, r.state.Tables[pending[i].Name]
	}

	if err := r.awaitVisible(ctx); err != nil {
		return nil, err
	}

	if err := c.openSnapshot(ctx, tables); err != nil {
		return nil, err
	}

	defer func() {
		if err != nil {
			_ = c.snapshot.Close()
		}
	}()

	if err := c.prepareRules(ctx); err != nil {
		return nil, err
	}

	if err := r.sync.addWitness(ctx, r.state.Slot, r.state.Unsaved); err != nil { // for the view
		return nil, err
	}

	// The largest table goes first, so that the others are copied while its indexes are built.
	versions := slices.SortedStableFunc(slices.Values(c.snapshot.Tables()), func(a, b *db.Table) int { return cmp.Compare(b.Rows, a.Rows) })
	for _, version := range versions {
		table := states[version.Name]
		if table == nil || !table.IsPending() {
			continue // it was renamed a moment ago
		}

		if table.IsReadWhole {
			version = new(*version)
			version.IsReadWhole = true
		}

		resumed, err := r.findResumable(ctx, table, version)
		if err == nil && resumed == nil {
			err = r.prepareTable(ctx, c.snapshot, table, version, c.cascades[version.ID])
		}

		if err != nil {
			return nil, err
		}

		c.add(table, table.Staged(cmp.Or(resumed, version)))
	}

	return c, r.term.Commit(ctx, 0) // a later commit of this witness would replace the newer one of a range
}

// awaitVisible returns when the source shows the transactions before the position. A copy gets only later ones from
// the log, so its snapshot must have them.
func (r *run) awaitVisible(ctx context.Context) error {
	now, err := r.sync.Source.Now(ctx)
	if err != nil || r.sync.Source.HasReached(now, r.state.Position) {
		return err
	}

	r.sync.Log.Info("a copy waits for a transaction that is not visible in the source yet")
	stream, err := r.sync.Source.Follow(ctx, r.state.Slot, r.state.Position)
	if err != nil {
		return err
	}

	return stream.Close()
}

func (c *copier) add(table *state.Table, staged db.Staged) {
	copied := &tableCopy{Staged: staged, items: &state.Table{Name: table.Name}, state: *table.Copy, rules: c.owner.state.Rules.Bind(staged.From)}
	before := len(c.tasks)
	for number := range table.Copy.Ranges {
		if _, isDone := table.Copy.Done[number]; !isDone {
			c.tasks = append(c.tasks, copyTask{copied, number})
		}
	}

	if len(c.tasks) == before {
		c.tasks = append(c.tasks, copyTask{copied, -1})
	}

	copied.missing.Store(int32(len(c.tasks) - before))
}

func (c *copier) hasUnresumableTable() bool {
	return slices.ContainsFunc(c.tasks, func(task copyTask) bool { return task.table.From.NeedsOneSnapshot() })
}

func (r *run) prepareTable(ctx context.Context, snapshot db.Snapshot, table *state.Table, version *db.Table, cascades []db.Cascade) error {
	err := r.refuseLeak(table, version)
	if err != nil {
		return err
	}

	ranges := []db.Range{""}
	if !version.NeedsOneSnapshot() && r.mayStoreRanges(version) {
		if ranges, err = snapshot.Split(ctx, version, r.rangeRows(version)); err != nil {
			return err
		}
	}

	// Forget the earlier copy first, since the target may not undo Stage after a crash.
	if table.Copy != nil {
		r.state.RemoveCopy(table)
		table.NeedsCopy = true
		r.state.SaveTable(table)
		if err := r.term.Commit(ctx, 0); err != nil {
			return err
		}
	}

	fitted, err := r.alterer.FitExisting(ctx, table, version)
	if err != nil {
		return err
	}

	if fitted.Problem != nil {
		return check.StopFor([]db.Problem{*fitted.Problem})
	}

	staged := table.Staged(r.alterer.WithNullDates(version))
	staged.Lenders = fitted.Lenders
	if version.Definition != "" && r.state.Rules.Bind(version).IsMasked() { // it doesn't hold for masked values
		staged.From = new(*staged.From)
		staged.From.Definition = ""
	}

	if err := r.term.Session.Stage(ctx, staged); err != nil {
		return err
	}

	table.NeedsCopy, table.Copy = false, &state.Copy{Table: version, View: snapshot.View(), Ranges: ranges, Cascades: cascades, Estimate: version.Rows}
	r.state.SaveTable(table)
	r.state.SaveCopy(table)
	return r.term.Commit(ctx, 0)
}

// rangeRows gives each connection the same number of ranges, so that none copies the end of a table alone.
func (r *run) rangeRows(table *db.Table) int64 {
	connections := int64(max(r.sync.Connections, 1))
	if rounds := table.Rows / defaultRangeRows / connections; rounds > 0 && r.sync.RangeRows == 0 {
		return table.Rows / (rounds * connections)
	}

	return cmp.Or(r.sync.RangeRows, defaultRangeRows)
}

// findResumable returns the version with which a copy continues, or nil if its loaded ranges can't stay. Changes that both
// they and the log have are applied twice, which only a key makes harmless.
func (r *run) findResumable(ctx context.Context, table *state.Table, version *db.Table) (*db.Table, error) {
	if table.NeedsCopy || version.NeedsOneSnapshot() {
		return nil, nil
	}

	// The first version tells the source in which files the ranges are. New columns come with the log.
	if source, ok := r.sync.Source.(db.Surveyor); ok && r.sync.isExtended(table.Copy.Table, version) {
		if first := source.Restore(table.Copy.Table); first.Spell != nil {
			version = first
		}
	}

	if !r.sync.compare(table.Copy.Table, version).IsEmpty() {
		return nil, nil
	}

	staging, err := r.term.Session.Describe(ctx, table.StagingName())
	if staging == nil {
		return nil, err
	}

	if isRetyped, err := r.isRetypedByUser(ctx, table, staging); isRetyped || err != nil {
		return nil, err
	}

	return version, nil
}

// isRetypedByUser reports whether the user has created a table or changed its types since its first copy began. That is
// a remedy for a value that doesn't fit.
func (r *run) isRetypedByUser(ctx context.Context, table *state.Table, staging *db.Table) (bool, error) {
	if table.Live != nil {
		return false, nil
	}

	existing, err := r.term.Session.Describe(ctx, table.Name)
	return existing != nil && slices.ContainsFunc(existing.Columns, func(is db.Column) bool {
		at := staging.Find(is.Name)
		return at >= 0 && (is.Type != staging.Columns[at].Type || is.Size != staging.Columns[at].Size || is.Scale != staging.Columns[at].Scale)
	}), err
}

// run loads all ranges, and closes the snapshot.
func (c *copier) run(ctx context.Context) error {
	defer c.snapshot.Close()
	defer c.guard.close()

	var next atomic.Int64
	group, ctx := panics.WithContext(relay.WithThrottle(ctx, relay.NewThrottle(c.owner.sync.MaxRate)))
	for range min(c.workers, len(c.tasks)) {
		group.Go(func() error {
			session, err := c.owner.sync.store().Connect(ctx, c.term)
			if err != nil {
				return err
			}
			defer session.Close()

			for i := next.Add(1) - 1; i < int64(len(c.tasks)); i = next.Add(1) - 1 {
				if err := c.runTask(ctx, session, c.tasks[i]); err != nil {
					return err
				}
			}

			return nil
		})
	}

	return group.Wait()
}

func (c *copier) runTask(ctx context.Context, session db.Session, task copyTask) error {
	table := task.table
	if _, isInterrupted := c.owner.findings.interruptions.Load(table.Name); isInterrupted {
		return nil
	}

	if task.number >= 0 {
		rows, err := c.load(ctx, session, task)
		if errors.Is(err, db.ErrInterrupted) {
			c.owner.findings.interruptions.Store(table.Name, err)
			return session.Rollback(ctx)
		} else if err != nil {
			return err
		}

		if err := c.commitRows(ctx, session, map[string][]byte{table.items.RangeItem(task.number): strconv.AppendInt(nil, rows, 10)}); err != nil {
			return err
		}

		hook.At("sync.after-range")
		if c.owner.job.OnCommit != nil {
			c.owner.job.OnCommit(rows, "")
		}
	}

	if table.missing.Add(-1) > 0 {
		return nil
	}

	if err := session.Index(ctx, table.Staged); err != nil {
		return err
	}

	if err := c.noteLastView(ctx, table); err != nil {
		return err
	}

	table.state.IsLoaded = true
	return c.owner.term.CommitIn(ctx, session, c.term, map[string][]byte{state.CopyPrefix + table.items.Hash(): state.Encode(table.state)})
}

// maxDeadlocks is how often a range is loaded again before the run fails.
const maxDeadlocks = 10

func (c *copier) load(ctx context.Context, session db.Session, task copyTask) (int64, error) {
	table := task.table
	for deadlocks := 0; ; deadlocks++ {
		rows := c.snapshot.Rows(table.From, table.state.Ranges[task.number])
		edited := table.rules.NewEditor(c.owner.sync.Rules.Key).Rows(c.guard.hold(table.From, rows))
		count, err := session.Load(ctx, table.Staged, c.witnessed(session, edited))
		if viewed, ok := rows.(db.ViewedRows); ok && err == nil && table.From.NeedsOneSnapshot() && viewed.View() != "" {
			err = c.adoptView(ctx, session, table, viewed.View())
		}

		if !errors.Is(err, db.ErrDeadlock) || deadlocks == maxDeadlocks {
			return count, c.explainFailure(ctx, table, err)
		}

		if err := session.Rollback(ctx); err != nil {
			return 0, err
		}
	}
}

// explainFailure finds rows that are newer than their staging table, such as those with a new label of an enum.
func (c *copier) explainFailure(ctx context.Context, table *tableCopy, failure error) error {
	if failure == nil || fault.Classify(failure) != fault.ClassPermanent {
		return failure
	}

	if isAltered, _ := c.owner.sync.isAlteredSince(ctx, table.From); isAltered {
		return fmt.Errorf("%w: %s", db.ErrInterrupted, alteredDuringCopy)
	}

	return failure
}
