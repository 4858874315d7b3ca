package replica

import (
	"context"
	"errors"
	"time"

	"github.com/mqbridge/mqb/internal/db"
)

const alteredWithLinkedRows = "it was altered in a transaction that had changed the rows of a linked table"

// adopt makes a destination ready for the rows of a version of its table.
func (f *follower) adopt(ctx context.Context, table *followed, to *destination, version *db.Table) error {
	stored, kept := &table.Live, &table.Kept
	if to.isStaging {
		stored, kept = &table.copy.Table, new([]string)
	}

	changes := f.compare(*stored, version)
	if changes.rewrite != "" {
		return f.copyAgain(table, changes.rewrite)
	}

	// The writes so far have the previous version. If that has the same columns, they may need the next ones: a
	// TRUNCATE of several tables brings a new version of each.
	if to.From != nil && (!changes.isEmpty() || !hasSameColumns(to.From, version)) {
		if err := f.flush(ctx); err != nil {
			return err
		}
	}

	if !changes.isEmpty() {
		if err := f.alter(ctx, table, to, changes, kept); errors.Is(err, db.ErrTouched) {
			return f.copyAgain(table, alteredWithLinkedRows)
		} else if err != nil {
			return err
		}
	}

	to.From = version
	if completed := changes.completed(); !changes.isEmpty() || completed.Storage != (*stored).Storage {
		*stored, table.alteredAt = completed, time.Now()
		if f.saveTable(table.tableState); to.isStaging {
			f.saveCopy(table.tableState)
		}
	}

	return nil
}

func (f *follower) alter(ctx context.Context, table *followed, to *destination, changes *difference, kept *[]string) error {
	if to.isTouched && !f.Target.Traits().AltersInTransaction {
		return f.copyAgain(table, "it was altered in a transaction that had changed its rows")
	}

	if to.isStaging && table.Live == nil && len(changes.renamed) > 0 {
		// The target may have had the table before the sync, and nothing says which names it has.
		return f.copyAgain(table, "a column was renamed during its first copy")
	}

	if changes.before.Name != changes.after.Name {
		if err := f.rename(ctx, table, changes.after); err != nil {
			return err
		}
	}

	rewrite, err := f.alterTable(ctx, to.Name, changes, kept)
	if err == nil && rewrite != "" {
		return f.copyAgain(table, rewrite)
	}

	return err
}

// rename follows the new name of a table if that is free. Otherwise the table is copied under its new name.
func (f *follower) rename(ctx context.Context, table *followed, version *db.Table) error {
	name := f.place(version, f.defaultSchema)
	existing, err := f.session.Describe(ctx, name)
	if err != nil {
		return err
	}

	if existing != nil || f.tables[name] != nil || name.Schema != table.Name.Schema || table.copy != nil || table.NeedsCopy {
		return f.copyAgain(table, "it was renamed to "+version.Name.String())
	}

	if err := f.session.Alter(ctx, db.Placement{From: version, Name: name}, db.Alteration{Kind: db.RenameTable, Name: table.Name.Table}); err != nil {
		return err
	}

	f.Log.Info("a table was renamed", "table", table.Name.String(), "to", name.String())
	f.removeTable(table.tableState)
	table.Name, table.live.Name = name, name
	return nil
}

// reconcile compares the tables with an observation that the stream has passed. Everything is committed.
func (f *follower) reconcile(ctx context.Context) error {
	seen := f.observed
	f.observed = nil
	isComplete, needsPlan := true, seen.request != f.Request && seen.request != f.request.ID
	isPresent := make(map[*tableState]bool, len(seen.tables))
	for _, version := range seen.tables {
		table, namesake := f.byID[version.ID], f.tables[f.place(version, f.defaultSchema)]
		switch {
		case table == nil && namesake != nil && namesake.isFollowed():
			f.staleTables[namesake.Name] = "another table has got its name"
			return errReplan
		case table == nil:
			needsPlan = needsPlan || !f.isRefused(f.place(version, f.defaultSchema))
		case table.alteredAt.After(seen.began) || table.copy != nil:
			isPresent[table.tableState], isComplete = true, false
		default:
			isPresent[table.tableState] = true
			if err := f.adoptObserved(ctx, table, version); err != nil {
				return err
			}
		}
	}

	for _, table := range f.byID {
		if !isPresent[table.tableState] && table.copy == nil && !table.NeedsCopy && !table.IsGone {
			f.markGone(table.tableState)
			table.live, needsPlan = nil, true
		}
	}

	if len(f.unsaved) > 0 {
		if err := f.commitReached(ctx); err != nil {
			return err
		}
	}

	switch drained := f.drainResult(); {
	case f.copied != nil: // the plan follows the copy
	case needsPlan:
		return errReplan
	case f.Drains && isComplete && drained != nil:
		return drained
	case len(f.refused) > 0 && time.Since(f.plannedAt) > f.recheckPace:
		return errReplan
	}

	return nil
}

// adoptObserved is adopt for a version without rows. The stream's own version stays valid until it brings another,
// which it doesn't for a new label of an enum.
func (f *follower) adoptObserved(ctx context.Context, table *followed, version *db.Table) error {
	if table.live == nil {
		return nil
	}

	streamed, alteredAt := table.live.From, table.alteredAt
	if err := f.adopt(ctx, table, table.live, version); err != nil {
		return err
	}

	table.live.From, table.alteredAt = streamed, alteredAt
	return nil
}
