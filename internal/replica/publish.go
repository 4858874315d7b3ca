package replica

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/replica/check"
	"github.com/mqbridge/mqb/internal/replica/state"
)

// publication sorts the staging tables by the way in which their rows become visible.
type publication struct{ replaced, rebuilt, revealed []*state.Table }

// publish makes the staging tables visible. They have reached the position of all others.
func (f *follower) publish(ctx context.Context) error {
	f.isPublishing = true
	f.audit.Interrupt()
	if !f.waits {
		if err := f.commitReached(ctx); err != nil {
			return err
		}
	}

	var p publication
	tables := f.state.Sorted(state.HasCopy)
	for _, table := range tables {
		if err := f.prepareToPublish(ctx, table, &p); err != nil {
			return err
		}
	}

	if err := f.publishTogether(ctx, &p); err != nil {
		return err
	}

	// Each table has a commit of its own, since a transaction can lock only so many. The position stays the same.
	for _, table := range append(p.rebuilt, p.revealed...) {
		step := f.rebuild
		if table.Live == nil {
			step = f.reveal
		}

		if err := step(ctx, table); err != nil {
			return err
		}

		f.markPublished(table)
		if err := f.term.Commit(ctx, 0); err != nil {
			return err
		}
	}

	f.sync.Log.Info("tables are copied, and follow the source", "tables", len(tables))
	return errReplan
}

// prepareToPublish gives an existing table the columns of its staging table.
func (f *follower) prepareToPublish(ctx context.Context, table *state.Table, p *publication) error {
	existing, err := f.session.Describe(ctx, table.Name)
	if err != nil || existing == nil {
		table.Live, table.IsCreated, p.revealed = nil, true, append(p.revealed, table)
		return err
	}

	table.IsCreated = table.IsCreated && table.Live != nil
	changes := db.Diff(cmp.Or(table.Live, table.Copy.Table), table.Copy.Table)
	if _, err := f.alterer.AlterTable(ctx, table, table.Name, changes); errors.Is(err, db.ErrTouched) {
		return f.copyAgain(f.byID[table.Copy.Table.ID], alteredWithLinkedRows)
	} else if err != nil {
		return err
	}

	table.Live = changes.Completed()
	needsRebuild, err := f.needsRebuild(ctx, table)
	if !needsRebuild {
		p.replaced = append(p.replaced, table)
		return err
	}

	table.IsUnsure, p.rebuilt = true, append(p.rebuilt, table) // Live is ahead of it until the rebuild
	f.state.SaveTable(table)
	return nil
}

// needsRebuild reports whether a table may and must take the types or the key of its staging table.
func (f *follower) needsRebuild(ctx context.Context, table *state.Table) (bool, error) {
	if _, ok := f.session.(db.Rebuilder); !ok || !table.IsCreated {
		return false, nil
	}

	existing, err := f.session.Describe(ctx, table.Name)
	if err != nil || existing == nil {
		return false, err
	}

	staging, err := f.session.Describe(ctx, table.StagingName())
	if err != nil || staging == nil {
		return false, err
	}

	isRetyped := func(name string) bool {
		has, wanted := existing.Find(name), staging.Find(name)
		return state.IsStale(table) && has >= 0 && wanted >= 0 && !db.HasSameType(existing.System, &existing.Columns[has], &staging.Columns[wanted])
	}

	hasNewKey := check.Key(db.Placement{From: table.Live}, existing) != nil || slices.ContainsFunc(check.KeyNames(table.Live), isRetyped) ||
		(table.IsRekeyed || table.IsUnsure) && !slices.Equal(check.KeyNames(existing), check.KeyNames(staging))
	if hasNewKey && len(existing.Columns) > len(table.Live.Columns) {
		f.sync.Log.Warn("a table gets another key; rows whose key changes lose the values of columns that only the target has", "table", table.Name.String())
	}

	return hasNewKey || slices.ContainsFunc(table.Live.Columns, func(column db.Column) bool { return isRetyped(column.Name) }), nil
}

// publishTogether commits the position with all tables that the target can change in a transaction.
func (f *follower) publishTogether(ctx context.Context, p *publication) error {
	var replaced []db.Staged
	for _, table := range p.replaced {
		replaced = append(replaced, table.Staged(table.Live))
	}

	if len(replaced) > 0 {
		if err := explainOrder(f.session.Replace(ctx, replaced), nil); err != nil {
			return err
		}
	}

	published := p.replaced
	if f.sync.Target.Traits().AltersInTransaction {
		for _, table := range p.rebuilt {
			if err := f.rebuild(ctx, table); err != nil {
				return err
			}
		}

		published, p.rebuilt = append(published, p.rebuilt...), nil
		if err := f.revealTogether(ctx, p); err != nil {
			return err
		}
	}

	for _, table := range published {
		table.HasLeftover = true
		f.markPublished(table)
		if err := f.takeNewName(ctx, table); err != nil {
			return err
		}
	}

	return f.commitReached(ctx)
}

// revealTogether reveals the tables that readers know under another name.
func (f *follower) revealTogether(ctx context.Context, p *publication) error {
	for _, table := range p.revealed {
		if table.IsSuccessor {
			if err := f.reveal(ctx, table); err != nil {
				return err
			}

			f.markPublished(table)
		}
	}

	p.revealed = slices.DeleteFunc(p.revealed, func(table *state.Table) bool { return table.Copy == nil })
	return nil
}

// takeNewName renames a table for which placeTables has kept its former name.
func (f *follower) takeNewName(ctx context.Context, table *state.Table) error {
	if f.run.place(table.Live) == table.Name {
		return nil
	}

	if err := f.session.Drop(ctx, table.StagingName()); err != nil {
		return err
	}

	table.HasLeftover = false
	return f.rename(ctx, f.byID[table.Live.ID], table.Live)
}

func (f *follower) rebuild(ctx context.Context, table *state.Table) error {
	if err := f.alterer.DropObsolete(ctx, table, table.Live); err != nil {
		return err
	}

	if err := f.term.CheckGate(); err != nil {
		return err
	}

	f.sync.Log.Info("a table is rebuilt with new types or a new key", "table", table.Name.String())
	table.HasLeftover = true
	return nameTable(explainOrder(f.session.(db.Rebuilder).Rebuild(ctx, table.Staged(f.alterer.WithNullDates(table.Live))), nil), table.Name)
}

func (f *follower) reveal(ctx context.Context, table *state.Table) error {
	// Unique indexes get their present names, since only Reveal creates them.
	table.Live = new(*table.Copy.Table)
	table.Live.Indexes = slices.Clone(table.Live.Indexes)
	for i, index := range table.Live.Indexes {
		if index.IsUnique {
			table.Live.Indexes[i].FirstName = ""
		}
	}

	if err := f.session.Reveal(ctx, table.Staged(table.Live)); err != nil {
		return err
	}

	hook.At("sync.after-reveal")
	return nil
}

func (f *follower) markPublished(table *state.Table) {
	delete(f.findings.setbacks, table.Name)
	table.Base, table.Stale = nil, ""
	table.IsRekeyed, table.IsUnsure, table.IsSuccessor = false, false, false
	table.Cascades, table.HoldsOthers, table.IsReadWhole = table.Copy.Cascades, false, false
	f.state.Unsaved[table.AuditItem()] = nil
	f.state.RemoveCopy(table)
	f.state.SaveTable(table)
}

// dropLeftovers drops the staging tables whose rows have replaced a published table's rows.
func (r *run) dropLeftovers(ctx context.Context) error {
	for _, table := range r.state.Sorted(func(table *state.Table) bool { return table.HasLeftover }) {
		if err := r.term.Session.Drop(ctx, table.StagingName()); err != nil {
			return err
		}

		table.HasLeftover = false
		r.state.SaveTable(table)
		if err := r.term.Commit(ctx, 0); err != nil {
			return err
		}
	}

	return nil
}
