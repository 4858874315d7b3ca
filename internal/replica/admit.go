package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

// The pause between two checks of the refused tables doubles each time, within these bounds.
const minRecheckPace, maxRecheckPace = time.Second, time.Minute

// admit adds new tables. One with a problem waits, since somebody's new table must not stop all others.
func (r *run) admit(ctx context.Context, added []db.Placement) error {
	if len(r.state.refused) == 0 {
		r.recheckPace = 0
	}

	r.state.refused, r.plannedAt = nil, time.Now()
	r.recheckPace = min(max(2*r.recheckPace, minRecheckPace), maxRecheckPace)
	r.state.unsaved[refusedItem] = nil
	return r.admitChecked(ctx, added)
}

// admitChecked halves a list with problems until it has found the tables that have them.
func (r *run) admitChecked(ctx context.Context, tables []db.Placement) (err error) {
	var problems []db.Problem
	if slices.ContainsFunc(tables, func(table db.Placement) bool { return r.state.Position != "" || !r.isInspected[table.Name] }) {
		if problems, err = r.findRivals(ctx, tables); err == nil && len(problems) == 0 {
			problems, err = r.findProblems(ctx, r.term.session, tables)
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
		r.refuse(refusal{Name: tables[0].Name, Problem: (&ProblemsError{problems}).Error()})
		return nil
	}

	for _, table := range tables {
		if r.state.tables[table.Name] != nil {
			return fault.Permanent(fmt.Errorf("two tables of the source would be written to %s", table.Name), "rename a schema, or leave one table out")
		}

		r.state.saveTable(&tableState{Name: table.Name, NeedsCopy: true})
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
		table := r.state.tables[r.place(version)]
		if table == nil || table.Live != nil || table.copy != nil {
			return &db.BusyError{Tables: []*db.Table{version}}
		}

		r.state.removeTable(table)
		r.refuse(refusal{Name: table.Name, Problem: "a transaction that has written it is still open", IsBusy: true})
	}

	return nil
}

func (r *run) refuse(table refusal) {
	r.sync.Log.Warn("a new table is not synced yet", "table", table.Name.String(), "problem", table.Problem)
	r.state.refused = append(r.state.refused, table)
	r.state.unsaved[refusedItem] = encode(r.state.refused)
}

// drainResult returns the error that ends a drain, or nil if it has to wait for a busy table.
func (r *run) drainResult() error {
	if len(r.state.refused) == 0 {
		return errDrained
	}

	if at := slices.IndexFunc(r.state.refused, func(table refusal) bool { return !table.IsBusy }); at >= 0 {
		return fault.Permanent(fmt.Errorf("%s is not synced: %s", r.state.refused[at].Name, r.state.refused[at].Problem), "")
	}

	return nil
}
