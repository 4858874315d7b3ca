package alter

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/check"
	"github.com/mqbridge/mqb/internal/replica/state"
	"github.com/mqbridge/mqb/message"
)

// fitting says how a table of the target takes a new copy.
type fitting struct {
	// Lenders is db.Staged.Lenders.
	Lenders []string
	// Problem is what the owner of the table has to do first, or nil.
	Problem *db.Problem
}

// FitExisting prepares a table that the target may have already for a new copy. If possible, it leaves the table as
// it is, so that its columns change in the same commit as its rows.
func (a *Alterer) FitExisting(ctx context.Context, table *state.Table, version *db.Table) (fitting, error) {
	existing, err := a.Term.Session.Describe(ctx, table.Name)
	if err != nil {
		return fitting{}, err
	}

	if existing == nil {
		table.Live, table.Base, table.Stale, table.TargetFacts = nil, nil, "", state.TargetFacts{IsCreated: true}
		return fitting{}, nil
	}

	changes := a.Compare(cmp.Or(table.Live, version), version)
	if table.Live != nil && !changes.IsEmpty() && !state.IsStale(table) {
		table.Stale = "it was altered before its copy"
	}

	table.IsCreated, table.IsRekeyed = table.IsCreated && table.Live != nil, table.IsRekeyed || changes.IsRekeyed
	misfits := a.findMisfits(table, changes, existing)
	mayStop := !table.IsCreated && (table.IsRekeyed || len(misfits) > 0 || table.Live == nil || check.Key(db.Placement{From: table.Live}, existing) != nil)
	if a.Target.Traits().AltersInTransaction && !mayStop {
		return fitting{Lenders: a.findLenders(table, changes, existing)}, nil
	}

	if err := a.alterBeforeCopy(ctx, table, changes, misfits); err != nil {
		return fitting{}, err
	}

	if existing, err = a.Term.Session.Describe(ctx, table.Name); err != nil || existing == nil {
		return fitting{}, err
	}

	changes = db.Diff(cmp.Or(table.Live, version), version)
	if table.IsCreated {
		return fitting{Lenders: a.findLenders(table, changes, existing)}, nil
	}

	problem, err := a.explainMisfits(ctx, table, changes, existing)
	return fitting{Problem: problem}, err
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
func (a *Alterer) findMisfits(table *state.Table, changes *db.Difference, existing *db.Table) []int {
	return slices.DeleteFunc(slices.Clone(changes.Retyped), func(i int) bool {
		column := findOrigin(changes, i, existing)
		if column == nil || changes.IsWidened(i) {
			return true
		}

		// Stage adds the labels that an enum of PostgreSQL lacks.
		isSameEnum := existing.System == message.SystemPostgres && column.Native == changes.After.Columns[i].Native && len(db.LabelsOf(&column.Column)) > 0
		return !table.IsCreated && (isSameEnum || a.Term.Session.Holds(changes.After, i, column) || !a.Term.Session.Holds(changes.Before, changes.Origins[i], column))
	})
}

func (a *Alterer) findLenders(table *state.Table, changes *db.Difference, existing *db.Table) []string {
	lenders := make([]string, len(changes.After.Columns))
	for i := range lenders {
		column, name := findOrigin(changes, i, existing), changes.After.Columns[i].Name
		isRetyped := slices.Contains(changes.Retyped, i)
		switch {
		case column == nil && !table.IsCreated && changes.Before.Find(name) < 0 && !slices.Contains(table.Kept, name):
			lenders[i] = name // the user may have added it already
		case column == nil, isRetyped && a.Term.Session.Holds(changes.Before, changes.Origins[i], column):
		case !table.IsCreated:
			lenders[i] = column.Name
		case table.IsUnsure, isRetyped && !changes.IsWidened(i):
		case table.IsRekeyed && (slices.Contains(changes.After.Key, i) || slices.Contains(check.KeyNames(existing), column.Name)):
			// Some targets have other types for the columns of a key.
		default:
			lenders[i] = column.Name
		}
	}

	return lenders
}

// alterBeforeCopy commits all changes of a table except its misfits and its key.
func (a *Alterer) alterBeforeCopy(ctx context.Context, table *state.Table, changes *db.Difference, misfits []int) error {
	if _, err := a.AlterTable(ctx, table, table.Name, changes); err != nil {
		return err
	}

	if state.IsStale(table) {
		table.Live = changes.Completed()
		for _, i := range misfits {
			is, was := &table.Live.Columns[i], changes.Before.Columns[changes.Origins[i]]
			was.Name, was.Number, was.Nullable = is.Name, is.Number, is.Nullable
			*is = was
		}
	}

	a.Term.State.SaveTable(table)
	return a.Term.Commit(ctx, 0)
}

// explainMisfits returns the statements that a table of the user needs, or nil.
func (a *Alterer) explainMisfits(ctx context.Context, table *state.Table, changes *db.Difference, existing *db.Table) (*db.Problem, error) {
	placement := db.Placement{From: changes.After, Name: table.Name}
	rebuilder, ok := a.Term.Session.(db.Rebuilder)
	if !ok || table.Live == nil {
		return check.Key(placement, existing), nil
	}

	var causes []string
	misfits := a.findMisfits(table, changes, existing)
	for _, i := range misfits {
		causes = append(causes, changes.DescribeRetyped(i))
	}

	needsKey := check.Key(placement, existing) != nil || table.IsRekeyed && hasFormerKey(table, changes.After, existing)
	if needsKey {
		causes = append(causes, "its key is "+cmp.Or(strings.Join(check.KeyNames(changes.After), ", "), "gone"))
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
func hasFormerKey(table *state.Table, version, existing *db.Table) bool {
	key := check.KeyNames(existing)
	isOwn := func(name string) bool { return version.Find(name) < 0 && !slices.Contains(table.Kept, name) }
	mayBeNull := func(name string) bool { return version.Find(name) < 0 || version.Columns[version.Find(name)].Nullable }
	return !slices.ContainsFunc(key, isOwn) && (slices.ContainsFunc(key, mayBeNull) || check.Key(db.Placement{From: existing}, version) != nil)
}

// relaxedDates returns the columns that need NULL in the target only for their zero dates. version may be nil.
func (a *Alterer) relaxedDates(version *db.Table) (columns []int) {
	for i := 0; version != nil && i < len(version.Columns); i++ {
		if !version.Columns[i].Nullable && a.Choices.MayBecomeNull(version, i) {
			columns = append(columns, i)
		}
	}

	return columns
}

// WithNullDates returns the version from which the target defines a table. The state keeps the source's version.
func (a *Alterer) WithNullDates(version *db.Table) *db.Table {
	columns := a.relaxedDates(version)
	if len(columns) == 0 {
		return version
	}

	relaxed := *version
	relaxed.Columns = slices.Clone(version.Columns)
	for _, i := range columns {
		relaxed.Columns[i].Nullable = true
	}

	return &relaxed
}

// AllowNullDates is for the tables from before the choice, and for those to which an interrupted finish has added
// NOT NULL. A table of the user keeps its constraints.
func (a *Alterer) AllowNullDates(ctx context.Context) error {
	for _, table := range a.Term.State.Sorted(state.HasCopy) {
		if err := a.allowNullDatesIn(ctx, db.Placement{From: table.Copy.Table, Name: table.StagingName()}); err != nil {
			return err
		}
	}

	for _, table := range a.Term.State.Sorted(func(table *state.Table) bool { return table.IsCreated && !table.IsGone }) {
		if err := a.allowNullDatesIn(ctx, db.Placement{From: table.Live, Name: table.Name}); err != nil {
			return err
		}
	}

	return nil
}

func (a *Alterer) allowNullDatesIn(ctx context.Context, table db.Placement) error {
	columns := a.relaxedDates(table.From)
	if len(columns) == 0 {
		return nil
	}

	existing, err := a.Term.Session.Describe(ctx, table.Name)
	if err != nil || existing == nil {
		return err
	}

	for _, i := range columns {
		name := table.From.Columns[i].Name
		if at := existing.Find(name); at < 0 || existing.Columns[at].Nullable || slices.Contains(existing.Key, at) {
			continue
		}

		if err := a.Run(ctx, table, db.Alteration{Kind: db.AllowNull, Column: i, Name: name}); err != nil {
			return err
		}

		if err := a.Term.Commit(ctx, 0); err != nil {
			return err
		}
	}

	return nil
}
