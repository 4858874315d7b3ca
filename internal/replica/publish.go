package replica

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/hook"
)

// publication sorts the staging tables by the way in which their rows become visible.
type publication struct{ replaced, rebuilt, revealed []*tableState }

// publish makes the staging tables visible. They have reached the position of all others.
func (f *follower) publish(ctx context.Context) error {
	f.isPublishing = true
	f.audit.interrupt()
	if !f.waits {
		if err := f.commitReached(ctx); err != nil {
			return err
		}
	}

	var p publication
	tables := f.state.sorted(hasCopy)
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
		if err := f.term.commit(ctx, 0); err != nil {
			return err
		}
	}

	f.sync.Log.Info("tables are copied, and follow the source", "tables", len(tables))
	return errReplan
}

// prepareToPublish gives an existing table the columns of its staging table.
func (f *follower) prepareToPublish(ctx context.Context, table *tableState, p *publication) error {
	existing, err := f.session.Describe(ctx, table.Name)
	if err != nil || existing == nil {
		table.Live, table.IsCreated, p.revealed = nil, true, append(p.revealed, table)
		return err
	}

	table.IsCreated = table.IsCreated && table.Live != nil
	changes := db.Diff(cmp.Or(table.Live, table.copy.Table), table.copy.Table)
	if _, err := f.alterer.alterTable(ctx, table, table.Name, changes); errors.Is(err, db.ErrTouched) {
		return f.copyAgain(f.byID[table.copy.Table.ID], alteredWithLinkedRows)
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
	f.state.saveTable(table)
	return nil
}

// needsRebuild reports whether a table may and must take the types or the key of its staging table.
func (f *follower) needsRebuild(ctx context.Context, table *tableState) (bool, error) {
	if _, ok := f.session.(db.Rebuilder); !ok || !table.IsCreated {
		return false, nil
	}

	existing, err := f.session.Describe(ctx, table.Name)
	if err != nil || existing == nil {
		return false, err
	}

	staging, err := f.session.Describe(ctx, table.stagingName())
	if err != nil || staging == nil {
		return false, err
	}

	isRetyped := func(name string) bool {
		has, wanted := existing.Find(name), staging.Find(name)
		return isStale(table) && has >= 0 && wanted >= 0 && !db.HasSameType(existing.System, &existing.Columns[has], &staging.Columns[wanted])
	}

	hasNewKey := checkKey(db.Placement{From: table.Live}, existing) != nil || slices.ContainsFunc(keyNames(table.Live), isRetyped) ||
		(table.IsRekeyed || table.IsUnsure) && !slices.Equal(keyNames(existing), keyNames(staging))
	if hasNewKey && len(existing.Columns) > len(table.Live.Columns) {
		f.sync.Log.Warn("a table gets another key; rows whose key changes lose the values of columns that only the target has", "table", table.Name.String())
	}

	return hasNewKey || slices.ContainsFunc(table.Live.Columns, func(column db.Column) bool { return isRetyped(column.Name) }), nil
}

// publishTogether commits the position with all tables that the target can change in a transaction.
func (f *follower) publishTogether(ctx context.Context, p *publication) error {
	var replaced []db.Staged
	for _, table := range p.replaced {
		replaced = append(replaced, table.staged(table.Live))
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

	p.revealed = slices.DeleteFunc(p.revealed, func(table *tableState) bool { return table.copy == nil })
	return nil
}

// takeNewName renames a table for which placeTables has kept its former name.
func (f *follower) takeNewName(ctx context.Context, table *tableState) error {
	if f.run.place(table.Live) == table.Name {
		return nil
	}

	if err := f.session.Drop(ctx, table.stagingName()); err != nil {
		return err
	}

	table.HasLeftover = false
	return f.rename(ctx, f.byID[table.Live.ID], table.Live)
}

func (f *follower) rebuild(ctx context.Context, table *tableState) error {
	if err := f.alterer.dropObsolete(ctx, table, table.Live); err != nil {
		return err
	}

	if err := f.term.checkGate(); err != nil {
		return err
	}

	f.sync.Log.Info("a table is rebuilt with new types or a new key", "table", table.Name.String())
	table.HasLeftover = true
	return nameTable(explainOrder(f.session.(db.Rebuilder).Rebuild(ctx, table.staged(f.alterer.withNullDates(table.Live))), nil), table.Name)
}

func (f *follower) reveal(ctx context.Context, table *tableState) error {
	// Unique indexes get their present names, since only Reveal creates them.
	table.Live = new(*table.copy.Table)
	table.Live.Indexes = slices.Clone(table.Live.Indexes)
	for i, index := range table.Live.Indexes {
		if index.IsUnique {
			table.Live.Indexes[i].FirstName = ""
		}
	}

	if err := f.session.Reveal(ctx, table.staged(table.Live)); err != nil {
		return err
	}

	hook.At("sync.after-reveal")
	return nil
}

func (f *follower) markPublished(table *tableState) {
	delete(f.findings.setbacks, table.Name)
	table.Base, table.Stale = nil, ""
	table.IsRekeyed, table.IsUnsure, table.IsSuccessor = false, false, false
	table.Cascades, table.HoldsOthers, table.IsReadWhole = table.copy.Cascades, false, false
	f.state.unsaved[table.auditItem()] = nil
	f.state.removeCopy(table)
	f.state.saveTable(table)
}

// dropLeftovers drops the staging tables whose rows have replaced those of a published table.
func (r *run) dropLeftovers(ctx context.Context) error {
	for _, table := range r.state.sorted(func(table *tableState) bool { return table.HasLeftover }) {
		if err := r.term.session.Drop(ctx, table.stagingName()); err != nil {
			return err
		}

		table.HasLeftover = false
		r.state.saveTable(table)
		if err := r.term.commit(ctx, 0); err != nil {
			return err
		}
	}

	return nil
}
