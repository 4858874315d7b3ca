package replica

import (
	"context"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

// explainRefusal decides what follows if the target refuses a change. A table that was just altered may have lacked
// a constraint for a while, and one that is being copied again may be the broken one. Or the source has dropped
// an index. The same refusal a second time ends the run.
func (f *follower) explainRefusal(err error) error {
	if class := fault.Classify(err); class != fault.ClassPermanent && class != fault.ClassData || f.isDrained {
		return err
	}

	isRepeated := f.lastRefusal == err.Error()
	for _, to := range f.destinations {
		if to.isAltered || !isRepeated && !to.isStaging && to.table.copy != nil && !f.isPublishing {
			f.noteStale(to.table, "the target refuses changes")
		}
	}

	if isRepeated && len(f.staleTables) == 0 {
		return err
	}

	f.lastRefusal, f.suspectsIndexes = err.Error(), len(f.staleTables) == 0
	return errReplan
}

// dropSuspectIndexes drops the indexes that the source has dropped. Those that aren't unique stay until then, since
// they seldom refuse a row and readers may need them.
func (r *run) dropSuspectIndexes(ctx context.Context, placements []db.Placement) error {
	if !r.suspectsIndexes {
		return nil
	}

	r.suspectsIndexes = false
	for _, placement := range placements {
		table := r.tables[placement.Name]
		if table == nil || table.Live == nil || !table.IsCreated {
			continue
		}

		if changes := db.Diff(table.Live, placement.From); isStale(table) || changes.Rewrite == "" {
			table.noteObsolete(changes)
		}

		if err := r.dropObsolete(ctx, table, table.Live); err != nil {
			return err
		}
	}

	return nil
}

func (t *targetFacts) noteObsolete(changes *db.Difference) {
	for _, index := range changes.DroppedPlain {
		if name := index.TargetName(); t.IsCreated && !slices.Contains(t.ObsoleteIndexes, name) {
			t.ObsoleteIndexes = append(t.ObsoleteIndexes, name)
		}
	}
}

func (r *run) dropObsolete(ctx context.Context, table *tableState, version *db.Table) error {
	if len(table.ObsoleteIndexes) == 0 {
		return nil
	}

	for _, name := range table.ObsoleteIndexes {
		if err := r.runAlteration(ctx, db.Placement{From: version, Name: table.Name}, db.Alteration{Kind: db.DropIndex, Name: name}); err != nil {
			return err
		}
	}

	table.ObsoleteIndexes = nil
	r.saveTable(table)
	return nil
}
