package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/replica/check"
	"github.com/mqbridge/mqb/internal/replica/sides"
	"github.com/mqbridge/mqb/internal/replica/state"
)

// The pause between two checks of the refused tables doubles each time, within these bounds.
const minRecheckPace, maxRecheckPace = time.Second, time.Minute

// admit adds new tables. One with a problem waits, since somebody's new table must not stop all others.
func (r *run) admit(ctx context.Context, added []db.Placement) error {
	if len(r.state.Refused) == 0 {
		r.recheckPace = 0
	}

	r.state.Refused, r.plannedAt = nil, time.Now()
	r.recheckPace = min(max(2*r.recheckPace, minRecheckPace), maxRecheckPace)
	r.state.Unsaved[state.RefusedItem] = nil
	return r.admitChecked(ctx, added)
}

// admitChecked halves a list with problems until it has found the tables that have them.
func (r *run) admitChecked(ctx context.Context, tables []db.Placement) (err error) {
	var problems []db.Problem
	if slices.ContainsFunc(tables, func(table db.Placement) bool { return r.state.Position != "" || !r.isInspected[table.Name] }) {
		if problems, err = r.findRivals(ctx, tables); err == nil && len(problems) == 0 {
			problems, err = r.findProblems(ctx, r.term.Session, tables)
		}
	}

	if err == nil && len(problems) == 0 {
		problems, err = r.checkNewTables(ctx, tables)
	}

	switch half := len(tables) / 2; {
	case err != nil:
		return err
	case len(problems) > 0 && half > 0:
		return errors.Join(r.admitChecked(ctx, tables[:half]), r.admitChecked(ctx, tables[half:]))
	case len(problems) > 0:
		r.refuse(state.Refusal{Name: tables[0].Name, Problem: (&check.ProblemsError{Problems: problems}).Error()})
		return nil
	}

	for _, table := range tables {
		if r.state.Tables[table.Name] != nil {
			return fault.Permanent(fmt.Errorf("two tables of the source would be written to %s", table.Name), "rename a schema, or leave one table out")
		}

		r.state.SaveTable(&state.Table{Name: table.Name, NeedsCopy: true})
	}

	return nil
}

// refuseBusy takes the error of a capture. A new table that somebody is still loading waits alone.
func (r *run) refuseBusy(err error) error {
	busy, ok := errors.AsType[*db.BusyError](err)
	if !ok {
		return err
	}

	for _, version := range busy.Tables {
		table := r.state.Tables[r.place(version)]
		if table == nil || table.Live != nil || table.Copy != nil {
			return &db.BusyError{Tables: []*db.Table{version}}
		}

		r.state.RemoveTable(table)
		r.refuse(state.Refusal{Name: table.Name, Problem: "a transaction that has written it is still open", IsBusy: true})
	}

	return nil
}

func (r *run) refuse(table state.Refusal) {
	r.sync.Log.Warn("a new table is not synced yet", "table", table.Name.String(), "problem", table.Problem)
	r.state.Refused = append(r.state.Refused, table)
	r.state.Unsaved[state.RefusedItem] = state.Encode(r.state.Refused)
}

// drainResult returns the error that ends a drain, or nil if it has to wait for a busy table.
func (r *run) drainResult() error {
	if len(r.state.Refused) == 0 {
		return errDrained
	}

	if at := slices.IndexFunc(r.state.Refused, func(table state.Refusal) bool { return !table.IsBusy }); at >= 0 {
		return fault.Permanent(fmt.Errorf("%s is not synced: %s", r.state.Refused[at].Name, r.state.Refused[at].Problem), "")
	}

	return nil
}

// A sync owns the tables in its state, except those that are gone. Two syncs share no lock. So each commits its claim
// first, then reads the others' claims, and only then copies. Of two that claim a table at once, at least one sees the
// other and gives way.

// maxClaimPause bounds the random pause after which two syncs that both gave way try again.
const maxClaimPause = time.Second

// commitClaims commits the state, and makes sure that no other sync owns a table that is going to be copied.
func (r *run) commitClaims(ctx context.Context, placements []db.Placement) error {
	var claimed, recopied []db.Placement
	for _, placement := range placements {
		switch table := r.state.Tables[placement.Name]; {
		case table == nil || !table.NeedsCopy:
		case table.Live == nil && table.Copy == nil:
			claimed = append(claimed, placement)
		default: // another sync may have taken it while it was gone
			recopied = append(recopied, placement)
		}
	}

	if problems, err := r.findRivals(ctx, recopied); err != nil || len(problems) > 0 {
		return cmp.Or(err, check.StopFor(problems))
	}

	if err := r.term.Commit(ctx, 0); err != nil {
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
		r.state.RemoveTable(r.state.Tables[placement.Name])
	}

	if err := r.term.Commit(ctx, 0); err != nil {
		return err
	}

	if err := wait.Sleep(ctx, rand.N(maxClaimPause)); err != nil || r.state.Position != "" { // #nosec G404 -- it only has to vary
		return cmp.Or(err, errReplan)
	}

	problems, err := r.findRivals(ctx, claimed)
	return cmp.Or(err, check.StopFor(problems), errReplan)
}

// findRivals returns the conflicts of some tables in a run that has begun.
func (r *run) findRivals(ctx context.Context, tables []db.Placement) ([]db.Problem, error) {
	if _, ok := r.term.Session.(db.Locator); !ok || len(tables) == 0 {
		return nil, nil
	}

	found, err := r.sync.sides().Establish(ctx, r.term.Session, r.state, tables, sides.ToContinue)
	if err != nil {
		return nil, err
	}

	return found.Problems(tables), nil
}
