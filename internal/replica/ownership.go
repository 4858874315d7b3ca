package replica

import (
	"cmp"
	"context"
	"math/rand/v2"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// A sync owns the tables in its state, except those that are gone. Two syncs share no lock. So each commits its claim
// first, then reads those of the others, and only then copies. Of two that claim a table at once, at least one sees the
// other and gives way.

// maxClaimPause bounds the random pause after which two syncs that both gave way try again.
const maxClaimPause = time.Second

// isOnlyClaimed reports whether the sync has written nothing for the table.
func (t *tableState) isOnlyClaimed() bool { return t.Live == nil && t.NeedsCopy }

// commitClaims commits the state, and makes sure that no other sync owns a table that is going to be copied.
func (r *run) commitClaims(ctx context.Context, placements []db.Placement) error {
	var claimed, recopied []db.Placement
	for _, placement := range placements {
		switch table := r.state.tables[placement.Name]; {
		case table == nil || !table.NeedsCopy:
		case table.Live == nil && table.copy == nil:
			claimed = append(claimed, placement)
		default: // another sync may have taken it while it was gone
			recopied = append(recopied, placement)
		}
	}

	if problems, err := r.findRivals(ctx, recopied); err != nil || len(problems) > 0 {
		return cmp.Or(err, stopFor(problems))
	}

	if err := r.term.commit(ctx, 0); err != nil {
		return err
	}

	if problems, err := r.findRivals(ctx, claimed); err != nil || len(problems) == 0 {
		return err
	}

	return r.withdrawClaims(ctx, claimed)
}

// withdrawClaims ends the round. The next one refuses the tables that the other sync has kept.
func (r *run) withdrawClaims(ctx context.Context, claimed []db.Placement) error {
	for _, placement := range claimed {
		r.state.removeTable(r.state.tables[placement.Name])
	}

	if err := r.term.commit(ctx, 0); err != nil {
		return err
	}

	if err := wait.Sleep(ctx, rand.N(maxClaimPause)); err != nil || r.state.Position != "" { // #nosec G404 -- it only has to vary
		return cmp.Or(err, errReplan)
	}

	problems, err := r.findRivals(ctx, claimed)
	return cmp.Or(err, stopFor(problems), errReplan)
}

// findRivals returns the conflicts of some tables in a run that has begun.
func (r *run) findRivals(ctx context.Context, tables []db.Placement) ([]db.Problem, error) {
	if _, ok := r.term.session.(db.Locator); !ok || len(tables) == 0 {
		return nil, nil
	}

	found, err := r.sync.sides().establishSides(ctx, r.term.session, r.state, tables, toContinue)
	if err != nil {
		return nil, err
	}

	return found.problems(tables), nil
}
