package replica

import (
	"context"
	"errors"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/hook"
)

// publish makes the staging tables visible. They have reached the position of all others.
func (f *follower) publish(ctx context.Context) error {
	if !f.waits {
		if err := f.commitReached(ctx); err != nil {
			return err
		}
	}

	var replaced []db.Staged
	var revealed []*tableState
	for _, table := range f.sorted(hasCopy) {
		existing, err := f.session.Describe(ctx, table.Name)
		if err != nil {
			return err
		}

		if existing == nil {
			revealed = append(revealed, table)
			continue
		}

		// The stream may have altered the staging table.
		before := table.Live
		if before == nil {
			before = table.copy.Table
		}

		if _, err := f.alterTable(ctx, table.Name, f.compare(before, table.copy.Table), &table.Kept); errors.Is(err, db.ErrTouched) {
			return f.copyAgain(f.byID[table.copy.Table.ID], alteredWithLinkedRows)
		} else if err != nil {
			return err
		}

		replaced = append(replaced, f.staged(table, table.copy.Table))
		table.HasLeftover = true
		f.markPublished(table)
	}

	if len(replaced) > 0 {
		if err := explainOrder(f.session.Replace(ctx, replaced)); err != nil {
			return err
		}
	}

	if err := f.commitReached(ctx); err != nil {
		return err
	}

	// Each table has a commit of its own, since a transaction can lock only so many. The position stays the same.
	for _, table := range revealed {
		if err := f.session.Reveal(ctx, f.staged(table, table.copy.Table)); err != nil {
			return err
		}

		hook.At("sync.after-reveal")
		f.markPublished(table)
		if err := f.commit(ctx, 0); err != nil {
			return err
		}
	}

	f.Log.Info("tables are copied, and follow the source", "tables", len(replaced)+len(revealed))
	return errReplan
}

func (f *follower) markPublished(table *tableState) {
	table.Live, table.Stale = table.copy.Table, ""
	f.removeCopy(table)
	f.saveTable(table)
}

// dropLeftovers drops the staging tables whose rows have replaced those of a published table.
func (r *run) dropLeftovers(ctx context.Context) error {
	for _, table := range r.sorted(func(table *tableState) bool { return table.HasLeftover }) {
		if err := r.session.Drop(ctx, r.stagingName(table)); err != nil {
			return err
		}

		table.HasLeftover = false
		r.saveTable(table)
		if err := r.commit(ctx, 0); err != nil {
			return err
		}
	}

	return nil
}
