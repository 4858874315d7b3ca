package replica

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/state"
)

// Reasons for a new copy.
const (
	alteredWithLinkedRows = "it was altered in a transaction that had changed the rows of a linked table"
	replacedTable         = "another table has got its name"
)

// versions returns the places of a destination's version and of its base in the state.
func (d *destination) versions() (stored, base **db.Table) {
	if d.isStaging {
		return &d.table.Copy.Table, &d.table.Copy.Base
	}

	return &d.table.Live, &d.table.Base
}

// version returns From, or the stored version until the stream has brought one.
func (d *destination) version() *db.Table {
	if d.From != nil {
		return d.From
	}

	stored, _ := d.versions()
	return *stored
}

func (f *follower) saveVersions(to *destination) {
	if f.state.SaveTable(to.table.Table); to.isStaging {
		f.state.SaveCopy(to.table.Table)
	}
}

// adopt makes a destination ready for the rows of a version of its table.
func (f *follower) adopt(ctx context.Context, to *destination, version *db.Table) error {
	stored, _ := to.versions()
	changes := f.sync.compare(*stored, version)
	if changes.Rewrite != "" {
		return f.copyAgain(to.table, changes.Rewrite)
	}

	return f.adoptChanges(ctx, to, changes)
}

func (f *follower) adoptChanges(ctx context.Context, to *destination, changes *db.Difference) error {
	if err := f.checkRuledChanges(to, changes); err != nil {
		return err
	}

	// The writes so far have the previous version. If that has the same columns, they may need the next ones: a
	// TRUNCATE of several tables brings a new version of each.
	if to.From != nil && (!changes.IsEmpty() || !db.HasSameColumns(to.From, changes.After)) {
		if err := f.flush(ctx); err != nil {
			return err
		}
	}

	if !changes.IsEmpty() {
		if err := f.alter(ctx, to, changes); errors.Is(err, db.ErrTouched) {
			return f.copyAgain(to.table, alteredWithLinkedRows)
		} else if err != nil {
			return err
		}
	}

	stored, _ := to.versions()
	was, is := *stored, changes.Completed()
	if !changes.IsEmpty() || was.Storage != is.Storage {
		to.table.alteredAt = time.Now()
	}

	to.From, *stored = changes.After, is
	if !bytes.Equal(state.Encode(was), state.Encode(is)) || !changes.IsEmpty() {
		to.table.NoteObsolete(changes)
		f.saveVersions(to)
	}

	return nil
}

func (f *follower) alter(ctx context.Context, to *destination, changes *db.Difference) error {
	table := to.table
	if to.isTouched && !f.sync.Target.Traits().AltersInTransaction {
		return f.copyAgain(table, "it was altered in a transaction that had changed its rows")
	}

	// The target's table may be older than the staging table, and only numbers tell which of its columns is meant.
	// Without numbers, the copy may also have read another column that has taken the old name.
	if to.isStaging && len(changes.Renamed) > 0 && (table.Live == nil && !table.IsCreated || !f.sync.isSurveyed()) {
		return f.copyAgain(table, "a column was renamed during its copy")
	}

	if changes.Before.Name != changes.After.Name {
		if err := f.rename(ctx, table, changes.After); err != nil {
			return err
		}
	}

	rewrite, err := f.alterer.AlterTable(ctx, table.Table, to.Name, changes)
	if err == nil && rewrite != "" {
		return f.copyAgain(table, rewrite)
	}

	return err
}
