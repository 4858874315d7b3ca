package replica

import (
	"cmp"
	"context"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/inbox"
	"github.com/mqbridge/mqb/message"
)

// fetchRows is how many rows are read at a time. Each has a large value.
const fetchRows = 64

// aheadRows says which rows of the staging tables may be ahead of the stream. Each fetch delays their publication, so
// a table whose keys change all the time must get by without fetches at last.
type aheadRows struct {
	// Before until, any row may be ahead. After it, only those with one of the hashed keys. These are
	// collected once the stream has passed the copy itself, so they are few.
	until db.Position
	keys  map[uint64]bool
}

func hashKey(table *db.Table, row db.Row) (hash uint64) {
	for _, column := range table.Key {
		hash = xxh3.HashSeed(row[column], hash)
	}

	return hash
}

// mayBeAhead reports whether a staging table may have a later state of either key of a move.
func (f *follower) mayBeAhead(move write) bool {
	if f.ahead.keys == nil && len(f.incomplete) == 0 && f.sync.Source.HasReached(f.reached, f.ahead.until) {
		f.ahead = aheadRows{until: f.state.Until, keys: map[uint64]bool{}}
	}

	return f.ahead.keys == nil || !f.sync.Source.HasReached(f.reached, f.ahead.until) ||
		f.ahead.keys[hashKey(move.to.From, move.old)] || f.ahead.keys[hashKey(move.to.From, move.new)]
}

// noteIncomplete remembers rows whose unchanged values a staging table may lack, or have from another row.
func (f *follower) noteIncomplete(to *destination, rows ...db.Row) {
	if len(to.incomplete) == 0 {
		f.incomplete = append(f.incomplete, to)
	}

	// Only the key is kept, since the table may get other columns before the fetch.
	for _, row := range rows {
		if f.ahead.keys != nil {
			f.ahead.keys[hashKey(to.From, row)] = true
		}

		for n, column := range to.From.Key {
			to.incomplete = append(to.incomplete, f.sourceKey(to, n, row[column]))
		}
	}
}

// fetchIncomplete reads those rows from the source. They may be ahead of the stream, like all rows of a copy, so their
// tables are published later. If a row is gone, a later change deletes it or gives its new key.
func (f *follower) fetchIncomplete(ctx context.Context) (err error) {
	if len(f.incomplete) == 0 {
		return nil
	}

	for _, to := range f.incomplete {
		if err := f.adoptPending(ctx, to); err != nil {
			return err
		}

		// Rows are read by the names of their columns, and a migration may have given those to others.
		err := f.fetch(ctx, to)
		if err := cmp.Or(f.checkUnaltered(ctx, to), err); err != nil {
			return err
		}

		to.incomplete = nil
	}

	f.incomplete = f.incomplete[:0]
	if err := f.sync.addWitness(ctx, f.state.Slot, f.state.Unsaved); err != nil {
		return err
	}

	f.state.Until, err = f.sync.Source.Now(ctx)
	return err
}

func (f *follower) fetch(ctx context.Context, to *destination) error {
	if err := f.bind(to); err != nil {
		return err
	}

	// A snapshot waits until the changes of the stream are visible. Before that, a lookup would undo them.
	snapshot, err := f.sync.Source.Snapshot(ctx, []*db.Table{to.From})
	if err != nil {
		return err
	}
	defer snapshot.Close()

	var found inbox.Chunk
	for values := range slices.Chunk(to.incomplete, fetchRows*len(to.From.Key)) {
		var writes []write
		found.Reset()
		err := f.sync.Source.Lookup(ctx, to.From, inbox.RowsWithKeys(to.From, values), to.editor.Passing(func(row db.Row) error {
			writes = append(writes, write{to: to, op: message.OpUpdate, new: found.Keep(row)})
			return nil
		}))
		if err == nil && f.state.Rules.IsActive() { // masked values may have got one of these names
			err = f.checkUnaltered(ctx, to)
		}

		if err == nil && len(writes) > 0 {
			err = f.applyFetched(ctx, writes)
		}

		if err != nil {
			return err
		}
	}

	return nil
}

func (f *follower) applyFetched(ctx context.Context, writes []write) error {
	if f.sync.needsWitnessFirst() {
		items := map[string][]byte{}
		if err := f.sync.addWitness(ctx, f.state.Slot, items); err != nil {
			return err
		}

		if err := f.term.CommitIn(ctx, f.session, f.state.Term, items); err != nil {
			return err
		}
	}

	return f.applyWrites(ctx, writes)
}

// checkUnaltered ends the round unless the source still has the columns of a staging table.
func (f *follower) checkUnaltered(ctx context.Context, to *destination) error {
	if f.sync.isSurveyed() {
		if stamp, err := f.survey.stamper.Stamp(ctx); err != nil || stamp == f.survey.stamp && !to.isDropped {
			return err
		}
	}

	isAltered, err := f.sync.isAlteredSince(ctx, to.From)
	switch {
	case !isAltered:
		return err
	case f.sync.isSurveyed():
		return errReplan // the next round knows the new version from its start
	}

	return f.copyAgain(to.table, alteredDuringCopy)
}

const alteredDuringCopy = "it was altered while it was copied"

// isAlteredSince reports whether a table is gone, or has changed by more than new columns.
func (s *Sync) isAlteredSince(ctx context.Context, version *db.Table) (bool, error) {
	tables, err := s.Source.Tables(ctx)
	return err == nil && !slices.ContainsFunc(tables, func(present *db.Table) bool { return s.isExtended(version, present) }), err
}

// isExtended reports whether a later version of a table has at most new columns.
func (s *Sync) isExtended(before, after *db.Table) bool {
	if before.ID != after.ID {
		return false
	}

	changes := s.compare(before, after)
	changes.Added = nil
	return changes.IsEmpty()
}
