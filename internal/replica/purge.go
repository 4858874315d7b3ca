package replica

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/inbox"
)

const removedPartition = "a partition was removed, and the target can't tell its rows"

// removal is a partition whose rows are gone, with the version that describes it.
type removal struct {
	db.Partition
	version *db.Table
}

func findRemovals(before, after *db.Table) (removed []removal) {
	stays := make(map[string]bool, len(after.Partitions))
	for _, partition := range after.Partitions {
		stays[partition.ID] = true
	}

	for _, partition := range before.Partitions {
		if !stays[partition.ID] && (len(removed) == 0 || !removed[len(removed)-1].extend(partition.Conditions)) {
			removed = append(removed, removal{partition, before})
		}
	}

	return removed
}

// extend adds a range that begins where this one ends, since each purge may scan the whole table.
func (r *removal) extend(next []db.Condition) bool {
	if len(r.Conditions) != 1 || len(next) != 1 || next[0].From == nil || !bytes.Equal(r.Conditions[0].To, next[0].From) {
		return false
	}

	r.Conditions = []db.Condition{{Column: next[0].Column, From: r.Conditions[0].From, To: next[0].To}}
	return true
}

// applyPurge follows a db.EventPurged.
func (f *follower) applyPurge(ctx context.Context, to *destination, c *inbox.Change) error {
	stored, _ := to.versions()
	at := slices.IndexFunc((*stored).Partitions, func(partition db.Partition) bool { return partition.ID == c.Detail })
	if at < 0 {
		return f.copyAgain(to.table, removedPartition)
	}

	_, err := f.purge(ctx, to, removal{(*stored).Partitions[at], *stored})
	return err
}

// purge deletes the rows of partitions, and counts them.
func (f *follower) purge(ctx context.Context, to *destination, removed ...removal) (total int64, err error) {
	if len(removed) == 0 {
		return 0, nil
	}

	if err := f.flush(ctx); err != nil {
		return 0, err
	}

	f.touch(to)
	for _, partition := range removed {
		rows, err := f.purgeOne(ctx, to, partition)
		if errors.Is(err, errors.ErrUnsupported) {
			return 0, f.copyAgain(to.table, removedPartition)
		} else if err != nil {
			return 0, err
		}

		total += rows
	}

	f.rows += total
	return total, nil
}

func (f *follower) purgeOne(ctx context.Context, to *destination, partition removal) (int64, error) {
	existing, err := f.session.Describe(ctx, to.Name)
	if err != nil {
		return 0, err
	}

	purger, ok := f.session.(db.Purger)
	if !ok || existing == nil {
		return 0, errors.ErrUnsupported
	}

	table := db.Placement{From: partition.version, Name: to.Name}
	if to.trace != nil {
		table.From = to.From
	}

	conditions, origins := slices.Clone(partition.Conditions), db.Diff(partition.version, table.From).Origins
	for i := range conditions {
		column := slices.Index(origins, conditions[i].Column)
		if column < 0 || f.state.Rules.Bind(table.From).Masks(column) {
			return 0, errors.ErrUnsupported
		}

		// A column of another type may order its values in another way.
		if at := existing.Find(table.From.Columns[column].Name); at < 0 || !f.session.Holds(table.From, column, &existing.Columns[at]) {
			return 0, errors.ErrUnsupported
		}

		conditions[i].Column = column
	}

	return purger.Purge(ctx, table, conditions)
}
