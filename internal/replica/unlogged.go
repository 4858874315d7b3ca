package replica

import (
	"context"
	"reflect"
	"slices"
	"time"

	"github.com/mqbridge/mqb/internal/db"
)

// noteUnlogged stores which tables have changes that the log lacks.
func (r *run) noteUnlogged(placements []db.Placement) {
	for _, placement := range placements {
		table, problem := r.state.tables[placement.Name], placement.From.Unlogged
		if table == nil || reflect.DeepEqual(table.Unlogged, problem) {
			continue
		}

		if problem != nil && table.Live != nil { // the check has warned of the others
			r.sync.Log.Warn(problem.What, "fix", problem.Fix)
		}

		table.Unlogged = problem
		r.state.saveTable(table)
	}
}

// awaitCopy waits for a copy. It returns errReplan early if a table loses its key, because the source refuses
// the updates of that table until the next Capture.
func (r *run) awaitCopy(ctx context.Context, copied <-chan struct{}) error {
	if !r.sync.isSurveyed() {
		<-copied
		return nil
	}

	for pause := watchPace; ; {
		select {
		case <-copied:
			return nil
		case <-time.After(pause):
		}

		began := time.Now()
		placements, err := r.placeTables(ctx)
		if err != nil {
			return err
		}

		if slices.ContainsFunc(placements, r.hasLostKey) {
			return errReplan
		}

		pause = watchPause(time.Since(began))
	}
}

func (r *run) hasLostKey(placement db.Placement) bool {
	table := r.state.tables[placement.Name]
	return table != nil && table.Unlogged == nil && placement.From.Unlogged != nil
}
