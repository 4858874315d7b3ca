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

	isRepeated := f.findings.lastRefusal == err.Error()
	for _, to := range f.destinations {
		if to.isAltered || !isRepeated && !to.isStaging && to.table.copy != nil && !f.isPublishing {
			f.noteStale(to.table, "the target refuses changes")
		}
	}

	if isRepeated && len(f.findings.staleTables) == 0 {
		return err
	}

	f.findings.lastRefusal, f.findings.suspectsIndexes = err.Error(), len(f.findings.staleTables) == 0
	return errReplan
}

// dropSuspectIndexes drops the indexes that the source has dropped. Those that aren't unique stay until then, since
// they seldom refuse a row and readers may need them.
func (r *run) dropSuspectIndexes(ctx context.Context, placements []db.Placement) error {
	if !r.findings.suspectsIndexes {
		return nil
	}

	r.findings.suspectsIndexes = false
	for _, placement := range placements {
		table := r.state.tables[placement.Name]
		if table == nil || table.Live == nil || !table.IsCreated {
			continue
		}

		if changes := db.Diff(table.Live, placement.From); isStale(table) || changes.Rewrite == "" {
			table.noteObsolete(changes)
		}

		if err := r.alterer.dropObsolete(ctx, table, table.Live); err != nil {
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
