package replica

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/replica/inbox"
	"github.com/mqbridge/mqb/internal/replica/state"
	"github.com/mqbridge/mqb/message"
)

// applyChanges writes changes to the tables that lack them. It commits nothing.
func (f *follower) applyChanges(ctx context.Context, changes []inbox.Change) error {
	f.projected = f.projected[:0]
	f.masked.Reset()
	clear(f.plainKeys)

	for i := range changes {
		c := &changes[i]
		if c.Kind == db.EventReferenced {
			if err := f.queueCascade(ctx, c); err != nil {
				return err
			}

			continue
		}

		if f.cascades.HasBatch() && !c.IsReferenced && !f.mayOvertakeCascades(c) {
			if err := f.flush(ctx); err != nil {
				return err
			}
		}

		table := f.byID[c.Table.ID]
		if table.IsGone && c.Kind == db.EventRewritten {
			if err := f.noticeReturn(ctx, table); err != nil {
				return err
			}
		}

		if c.IsForLive && table.live != nil {
			if err := f.applyChange(ctx, table.live, c); err != nil {
				return err
			}
		}

		if c.IsForStaging {
			if err := f.applyChange(ctx, table.staging, c); err != nil {
				return err
			}
		}

		if c.Kind == db.EventChange && !table.IsGone {
			f.rows++
		}
	}

	if err := f.flush(ctx); err != nil {
		return err
	}

	return f.fetchIncomplete(ctx)
}

func (f *follower) applyChange(ctx context.Context, to *destination, c *inbox.Change) (err error) {
	next := write{to: to, op: c.Op, old: c.Old, new: c.New}
	switch {
	case c.Kind == db.EventRewritten:
		return f.copyAgain(to.table, c.Detail)
	case c.Kind == db.EventPurged:
		return f.applyPurge(ctx, to, c)
	case to.trace != nil:
		next.old, next.new, err = f.project(ctx, to, c)
	case to.From != c.Table:
		to.table.adoptedAt = time.Now()
		err = f.adopt(ctx, to, c.Table)
	}

	if err != nil || c.Kind != db.EventChange {
		return err
	}

	if next, err = f.applyRules(next); err != nil || next.op == message.OpRead {
		return err
	}

	f.touch(to)
	if to.cascaded != nil {
		to.cascaded.NoteTexts(next.new)
	}

	if key := to.From.Key; next.op == message.OpUpdate && len(key) > 0 && len(next.old) > 0 && !isSameRow(key, next.old, next.new) {
		return f.move(ctx, next)
	}

	f.writes = append(f.writes, next)
	return nil
}

func (f *follower) touch(to *destination) {
	if !to.isTouched {
		to.isTouched, f.touched = true, append(f.touched, to)
	}
}

// move changes the key of a row. A published table gets an update in its place among the other changes, so
// that its foreign keys and its own columns follow.
func (f *follower) move(ctx context.Context, c write) error {
	to, table := c.to, c.to.table
	switch isWhole := !slices.ContainsFunc(c.new, db.IsUnchanged); {
	case to.isStaging && isWhole:
		f.writes = append(f.writes, write{to: to, op: message.OpDelete, old: c.old}, write{to: to, op: message.OpInsert, new: c.new})
		return nil
	case to.isStaging && f.mayBeAhead(c):
		// The old key may have been read after the change, when it was missing or belonged to another row.
		f.writes = append(f.writes, write{to: to, op: message.OpDelete, old: c.old})
		f.noteIncomplete(to, c.new)
		return nil
	case !isWhole && !f.sync.Target.Traits().IsAtomic:
		if err := f.forbidRepeat(ctx, table); err != nil {
			return err
		}
	}

	return f.flushWith(ctx, func() error { return f.applyMove(ctx, c) })
}

func (f *follower) applyMove(ctx context.Context, c write) error {
	err := f.applySets(ctx, []*db.Set{{Placement: c.to.Placement, Moves: []db.Move{{Old: c.old, New: c.new}}}})
	if errors.Is(err, db.ErrOrder) {
		// A repair may have written the row with its new key already.
		return f.copyAgain(c.to.table, "the target refuses the new key of a row")
	}

	return err
}

// forbidRepeat marks a table for a new copy until the next commit. A repeated move would take its unchanged
// values from whichever row has the old key by then.
func (f *follower) forbidRepeat(ctx context.Context, table *followed) error {
	marked := *table.Table
	if marked.NeedsCopy = true; marked.Live != nil {
		marked.Stale = "a run ended while a row with a large value changed its key"
	}

	f.state.SaveTable(table.Table)
	return f.term.CommitIn(ctx, f.session, f.state.Term, map[string][]byte{state.TablePrefix + table.Hash(): state.Encode(&marked)})
}

// copyAgain ends the round. The open transaction is given up, since the table can't be part of it.
func (f *follower) copyAgain(table *followed, reason string) error {
	f.noteStale(table, reason)
	return errReplan
}

// noteStale uses the ID, because a rollback may take the table's name back.
func (f *follower) noteStale(table *followed, reason string) {
	if table.staging != nil && table.Copy != nil {
		f.findings.staleTables[table.Copy.Table.ID] = reason
	} else {
		f.findings.staleTables[table.Live.ID] = reason
	}
}

// noteRewrites marks all tables that a chunk wants to have copied again, so that they take one round together.
func (f *follower) noteRewrites(taken *inbox.Chunk) {
	for i := range taken.Changes {
		c := &taken.Changes[i]
		if table := f.byID[c.Table.ID]; c.Kind == db.EventRewritten && (c.IsForStaging || table.live != nil) {
			f.noteStale(table, c.Detail)
		}
	}
}

func (f *follower) flush(ctx context.Context) error { return f.flushWith(ctx, nil) }

// flushFirst applies some of the waiting writes.
func (f *follower) flushFirst(ctx context.Context, count int) error {
	if count == 0 {
		return nil
	}

	err := f.applyWrites(ctx, f.writes[:count])
	f.writes = append(f.writes[:0], f.writes[count:]...)
	return err
}

// applySets lets a route notice a target that doesn't answer.
func (f *follower) applySets(ctx context.Context, sets []*db.Set) error {
	watch := cause.WatchOf(ctx)
	watch.Begin()
	defer watch.End()

	if err := f.session.Apply(ctx, sets); err != nil {
		return cause.At(cause.Output, err)
	}

	for _, set := range sets {
		switch table := f.byID[set.From.ID]; {
		case set.Missing == 0:
		case len(set.Patches) > 0 && table.staging != nil && set.Name == table.staging.Name:
			f.noteIncomplete(table.staging, set.Patches...)
		case table.live != nil && table.live.isAltered || table.staging != nil && table.staging.isAltered:
			return f.copyAgain(table, "it was altered, and the target lacks some of its rows")
		}
	}

	return f.checkLostPatches(sets)
}

// applyWrites applies writes as sets. If a constraint refuses that, it halves them until they have the order of
// the source again, as far as it matters.
func (f *follower) applyWrites(ctx context.Context, writes []write) error {
	sets := f.collapser.collapse(writes)
	err := f.applySets(ctx, sets)
	if errors.Is(err, db.ErrOrder) && len(writes) > 1 {
		if err := f.applyWrites(ctx, writes[:len(writes)/2]); err != nil {
			return err
		}

		return f.applyWrites(ctx, writes[len(writes)/2:])
	}

	// The changes of a stale table go to its staging table, so a foreign key can't see them.
	if to := writes[0].to; errors.Is(err, db.ErrOrder) && f.waits && !to.isStaging {
		return f.copyAgain(f.byID[to.From.ID], "the target refuses its changes while another table is copied again")
	}

	for _, set := range sets {
		if table := f.byID[set.From.ID]; err == nil && set.Missing > 0 && set.Name == table.Name && !table.hasWarned {
			missing := remedy.Differences{Tables: []string{set.From.Name.String()}, Wrong: remedy.Unknown}
			f.sync.Log.Warn("the target lacks rows that the source has changed", "table", table.Name.String(), "fix", remedy.SyncRowsDiffer(f.sync.Advice, missing))
			table.hasWarned = true
		}
	}

	return explainOrder(err, writes[0].to.table.Live)
}
