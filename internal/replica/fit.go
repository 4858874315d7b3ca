package replica

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/message"
)

// fitting says how a table of the target takes a new copy.
type fitting struct {
	// lenders is db.Staged.Lenders.
	lenders []string
	// problem is what the owner of the table has to do first, or nil.
	problem *db.Problem
}

// fitExisting prepares a table that the target may have already for a new copy. If possible, it leaves the table as
// it is, so that its columns change in the same commit as its rows.
func (a *tableAlterer) fitExisting(ctx context.Context, table *tableState, version *db.Table) (fitting, error) {
	existing, err := a.Term.session.Describe(ctx, table.Name)
	if err != nil {
		return fitting{}, err
	}

	if existing == nil {
		table.Live, table.Base, table.Stale, table.targetFacts = nil, nil, "", targetFacts{IsCreated: true}
		return fitting{}, nil
	}

	changes := a.Compare(cmp.Or(table.Live, version), version)
	if table.Live != nil && !changes.IsEmpty() && !isStale(table) {
		table.Stale = "it was altered before its copy"
	}

	table.IsCreated, table.IsRekeyed = table.IsCreated && table.Live != nil, table.IsRekeyed || changes.IsRekeyed
	misfits := a.findMisfits(table, changes, existing)
	mayStop := !table.IsCreated && (table.IsRekeyed || len(misfits) > 0 || table.Live == nil || checkKey(db.Placement{From: table.Live}, existing) != nil)
	if a.Target.Traits().AltersInTransaction && !mayStop {
		return fitting{lenders: a.findLenders(table, changes, existing)}, nil
	}

	if err := a.alterBeforeCopy(ctx, table, changes, misfits); err != nil {
		return fitting{}, err
	}

	if existing, err = a.Term.session.Describe(ctx, table.Name); err != nil || existing == nil {
		return fitting{}, err
	}

	changes = db.Diff(cmp.Or(table.Live, version), version)
	if table.IsCreated {
		return fitting{lenders: a.findLenders(table, changes, existing)}, nil
	}

	problem, err := a.explainMisfits(ctx, table, changes, existing)
	return fitting{problem: problem}, err
}

// findOrigin returns the column of the target that has the earlier values of a column, or nil.
func findOrigin(changes *db.Difference, column int, existing *db.Table) *db.Column {
	if origin := changes.Origins[column]; origin >= 0 {
		if at := existing.Find(changes.Before.Columns[origin].Name); at >= 0 {
			return &existing.Columns[at]
		}
	}

	return nil
}

// findMisfits returns the columns that need a new type which can't take their old values. In a table of the user,
// a column with a type of the user's choice stays as it is, and each value is checked.
func (a *tableAlterer) findMisfits(table *tableState, changes *db.Difference, existing *db.Table) []int {
	return slices.DeleteFunc(slices.Clone(changes.Retyped), func(i int) bool {
		column := findOrigin(changes, i, existing)
		if column == nil || changes.IsWidened(i) {
			return true
		}

		// Stage adds the labels that an enum of PostgreSQL lacks.
		isSameEnum := existing.System == message.SystemPostgres && column.Native == changes.After.Columns[i].Native && len(db.LabelsOf(&column.Column)) > 0
		return !table.IsCreated && (isSameEnum || a.Term.session.Holds(changes.After, i, column) || !a.Term.session.Holds(changes.Before, changes.Origins[i], column))
	})
}

func (a *tableAlterer) findLenders(table *tableState, changes *db.Difference, existing *db.Table) []string {
	lenders := make([]string, len(changes.After.Columns))
	for i := range lenders {
		column, name := findOrigin(changes, i, existing), changes.After.Columns[i].Name
		isRetyped := slices.Contains(changes.Retyped, i)
		switch {
		case column == nil && !table.IsCreated && changes.Before.Find(name) < 0 && !slices.Contains(table.Kept, name):
			lenders[i] = name // the user may have added it already
		case column == nil, isRetyped && a.Term.session.Holds(changes.Before, changes.Origins[i], column):
		case !table.IsCreated:
			lenders[i] = column.Name
		case table.IsUnsure, isRetyped && !changes.IsWidened(i):
		case table.IsRekeyed && (slices.Contains(changes.After.Key, i) || slices.Contains(keyNames(existing), column.Name)):
			// Some targets have other types for the columns of a key.
		default:
			lenders[i] = column.Name
		}
	}

	return lenders
}

// alterBeforeCopy commits all changes of a table except its misfits and its key.
func (a *tableAlterer) alterBeforeCopy(ctx context.Context, table *tableState, changes *db.Difference, misfits []int) error {
	if _, err := a.alterTable(ctx, table, table.Name, changes); err != nil {
		return err
	}

	if isStale(table) {
		table.Live = changes.Completed()
		for _, i := range misfits {
			is, was := &table.Live.Columns[i], changes.Before.Columns[changes.Origins[i]]
			was.Name, was.Number, was.Nullable = is.Name, is.Number, is.Nullable
			*is = was
		}
	}

	a.Term.state.saveTable(table)
	return a.Term.commit(ctx, 0)
}

// explainMisfits returns the statements that a table of the user needs, or nil.
func (a *tableAlterer) explainMisfits(ctx context.Context, table *tableState, changes *db.Difference, existing *db.Table) (*db.Problem, error) {
	placement := db.Placement{From: changes.After, Name: table.Name}
	rebuilder, ok := a.Term.session.(db.Rebuilder)
	if !ok || table.Live == nil {
		return checkKey(placement, existing), nil
	}

	var causes []string
	misfits := a.findMisfits(table, changes, existing)
	for _, i := range misfits {
		causes = append(causes, changes.DescribeRetyped(i))
	}

	needsKey := checkKey(placement, existing) != nil || table.IsRekeyed && hasFormerKey(table, changes.After, existing)
	if needsKey {
		causes = append(causes, "its key is "+cmp.Or(strings.Join(keyNames(changes.After), ", "), "gone"))
	}

	if len(causes) == 0 {
		return nil, nil
	}

	statements, err := rebuilder.ExplainRebuild(ctx, placement, misfits, needsKey)
	return &db.Problem{
		What: fmt.Sprintf("%s must be altered in the target, and is then copied again: %s", table.Name, strings.Join(causes, ", and ")),
		Fix:  strings.Join(statements, "; ") + ";",
	}, err
}

// hasFormerKey reports whether the target's key has columns of the source that don't identify a row there.
func hasFormerKey(table *tableState, version, existing *db.Table) bool {
	key := keyNames(existing)
	isOwn := func(name string) bool { return version.Find(name) < 0 && !slices.Contains(table.Kept, name) }
	mayBeNull := func(name string) bool { return version.Find(name) < 0 || version.Columns[version.Find(name)].Nullable }
	return !slices.ContainsFunc(key, isOwn) && (slices.ContainsFunc(key, mayBeNull) || checkKey(db.Placement{From: existing}, version) != nil)
}

// checkUsersTables stops with the statements for all tables at once, if one of the pending tables needs some.
func (r *run) checkUsersTables(ctx context.Context, placements []db.Placement) error {
	var problems []db.Problem
	for _, isPending := range []bool{true, false} {
		for _, placement := range placements {
			table := r.state.tables[placement.Name]
			if table == nil || table.IsCreated || table.Live == nil || table.NeedsCopy != isPending {
				continue
			}

			// The log hasn't reached the changes of the other tables yet, and each would stop the sync again.
			if !isPending {
				changes := db.Diff(table.Live, placement.From)
				if !changes.IsRekeyed && !slices.ContainsFunc(changes.Retyped, func(i int) bool { return !changes.IsWidened(i) }) {
					continue
				}

				r.markStale(table, changes.Rewrite)
			}

			if err := r.refuseLeak(table, placement.From); err != nil {
				return err
			}

			if err := r.requireBindings(ctx, []*db.Table{placement.From}); err != nil {
				return err
			}

			fitted, err := r.alterer.fitExisting(ctx, table, placement.From)
			if err != nil {
				return err
			}

			if fitted.problem != nil {
				problems = append(problems, *fitted.problem)
			}
		}

		if len(problems) == 0 {
			return nil
		}
	}

	return fault.Permanent(&ProblemsError{problems}, "")
}
