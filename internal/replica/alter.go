package replica

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/fault"
	"github.com/mqbridge/mqb/message"
)

// alterer carries a difference to a table of the target. It looks at that table before each step, since an
// operator or an interrupted run may have taken the step already.
type alterer struct {
	*run
	*difference
	table    db.Placement
	existing *db.Table
	// kept has the columns of the target that the source has dropped.
	kept *[]string
	// needsCopy says why the rows have to be copied again after all, or is "".
	needsCopy string
}

// alterTable gives a table of the target the columns of a new version. It never drops one.
func (r *run) alterTable(ctx context.Context, name db.Name, changes *difference, kept *[]string) (rewrite string, err error) {
	a := &alterer{run: r, difference: changes, table: db.Placement{From: changes.after, Name: name}, kept: kept}
	if a.existing, err = r.session.Describe(ctx, name); err != nil || a.existing == nil {
		return "the target no longer has it", err
	}

	for _, step := range []func(context.Context) error{a.dropIndexes, a.keepDropped, a.renameColumns, a.addColumns, a.changeTypes, a.allowNulls} {
		if err := step(ctx); err != nil {
			return "", err
		}
	}

	return a.needsCopy, nil
}

func (a *alterer) alter(ctx context.Context, table db.Placement, change db.Alteration) (err error) {
	if err := a.checkGate(); err != nil {
		return err
	}

	a.Log.Info("a table is altered", "statement", a.session.Explain(table, change))
	if err := a.session.Alter(ctx, table, change); err != nil {
		return err
	}

	if a.existing, err = a.session.Describe(ctx, table.Name); err == nil && a.existing == nil {
		err = fmt.Errorf("%s was dropped in the target", table.Name)
	}

	return err
}

func (a *alterer) dropIndexes(ctx context.Context) error {
	for _, name := range a.droppedIndexes {
		if err := a.alter(ctx, a.table, db.Alteration{Kind: db.DropIndex, Name: name}); err != nil {
			return err
		}
	}

	return nil
}

func (a *alterer) keepDropped(ctx context.Context) error {
	for _, i := range a.dropped {
		name := a.before.Columns[i].Name
		at := a.existing.Find(name)
		if at < 0 {
			continue
		}

		a.Log.Warn("the source no longer has a column, or it is left out now; the target keeps it", "table", a.table.Name.String(), "column", name)
		if *a.kept = append(*a.kept, name); !a.existing.Columns[at].Nullable && !slices.Contains(a.existing.Key, at) {
			if err := a.alter(ctx, a.table, db.Alteration{Kind: db.AllowNull, Name: name}); err != nil {
				return err
			}
		}
	}

	return nil
}

// moveAside renames a column of the target, and returns its new name.
func (a *alterer) moveAside(ctx context.Context, name, suffix string) (string, error) {
	const room = 48 // of 63 bytes
	stem := name
	for len(stem) > room {
		runes := []rune(stem)
		stem = string(runes[:len(runes)-1])
	}

	free := stem + suffix
	for n := 2; a.existing.Find(free) >= 0 || a.after.Find(free) >= 0; n++ {
		free = stem + suffix + strconv.Itoa(n)
	}

	renamed := &db.Table{System: a.existing.System, Name: a.after.Name, Columns: []db.Column{a.existing.Columns[a.existing.Find(name)]}}
	renamed.Columns[0].Name = free
	return free, a.alter(ctx, db.Placement{From: renamed, Name: a.table.Name}, db.Alteration{Kind: db.RenameColumn, Name: name})
}

// freeKeptName makes room for a column that gets the name of a dropped one.
func (a *alterer) freeKeptName(ctx context.Context, name string) (err error) {
	at := slices.Index(*a.kept, name)
	if at < 0 {
		return nil
	}

	if a.existing.Find(name) < 0 {
		*a.kept = slices.Delete(*a.kept, at, at+1)
		return nil
	}

	(*a.kept)[at], err = a.moveAside(ctx, name, "_dropped")
	a.Log.Warn("a dropped column was renamed, since the source uses its name again", "table", a.table.Name.String(), "column", name, "to", (*a.kept)[at])
	return err
}

func (a *alterer) renameColumns(ctx context.Context) (err error) {
	// Columns may have swapped their names, so those whose name another one needs get a temporary name first.
	names := make([]string, len(a.renamed))
	for n, i := range a.renamed {
		names[n] = a.before.Columns[a.origins[i]].Name
		isNeeded := slices.ContainsFunc(a.renamed, func(other int) bool { return a.after.Columns[other].Name == names[n] })
		if isNeeded && a.existing.Find(names[n]) >= 0 {
			if names[n], err = a.moveAside(ctx, names[n], "_renamed"); err != nil {
				return err
			}
		}
	}

	for n, i := range a.renamed {
		if a.existing.Find(names[n]) < 0 {
			continue
		}

		name := a.after.Columns[i].Name
		if err := a.freeKeptName(ctx, name); err != nil {
			return err
		}

		if a.existing.Find(name) >= 0 {
			return fault.Permanent(fmt.Errorf("column %s of %s was renamed to %s, and the target has both", names[n], a.after.Name, name), "drop one of them in the target")
		}

		if err := a.alter(ctx, a.table, db.Alteration{Kind: db.RenameColumn, Column: i, Name: names[n]}); err != nil {
			return err
		}
	}

	return nil
}

func (a *alterer) addColumns(ctx context.Context) error {
	for i, column := range a.after.Columns {
		isNew := a.origins[i] < 0
		if isNew {
			if err := a.freeKeptName(ctx, column.Name); err != nil {
				return err
			}
		}

		exists := a.existing.Find(column.Name) >= 0
		switch {
		case exists && isNew && column.Fill != nil:
			a.needsCopy = fmt.Sprintf("the target had its new column %s already, perhaps with other values", column.Name)
		case !exists && !isNew:
			a.needsCopy = fmt.Sprintf("the target lacked its column %s", column.Name)
		}

		if !exists {
			if err := a.alter(ctx, a.table, db.Alteration{Kind: db.AddColumn, Column: i}); err != nil {
				return err
			}
		}

		// A target that ignores the case of names takes a similar column for this one.
		if a.existing.Find(column.Name) < 0 {
			return fault.Permanent(fmt.Errorf("%s of the target has column %s in another letter case", a.table.Name, column.Name), "rename it there")
		}
	}

	return nil
}

// changeTypes widens the columns that have the type of the source. One that the user gave another type stays
// as it is, and each value is checked.
func (a *alterer) changeTypes(ctx context.Context) error {
	for _, i := range a.retyped {
		was, is := &a.before.Columns[a.origins[i]], &a.after.Columns[i]
		existing := &a.existing.Columns[a.existing.Find(is.Name)]
		if a.isRespelled(was, is, existing) {
			a.needsCopy = fmt.Sprintf("column %s was changed from %s to %s, and the target has its values as text", is.Name, was.Native, is.Native)
		}

		if a.session.Holds(a.after, i, existing) || !a.session.Holds(a.before, a.origins[i], existing) {
			continue
		}

		change := db.Alteration{Kind: db.ChangeType, Column: i, Name: is.Name}
		if !isWider(&was.Column, &is.Column) {
			return fault.Permanent(fmt.Errorf("column %s of %s was changed from %s to %s, which may change its values", is.Name, a.after.Name, was.Native, is.Native),
				"run this in the target, and the table is copied again: "+a.session.Explain(a.table, change))
		}

		if err := a.alter(ctx, a.table, change); err != nil {
			return err
		}
	}

	return nil
}

// isRespelled reports whether the target's texts differ from those that the source sends from now on. MySQL writes all
// digits of a scale, so 1.50 becomes 1.5000. SQLite also keeps a time as text, whatever the type of its column.
func (a *alterer) isRespelled(was, is, existing *db.Column) bool {
	return a.after.System == message.SystemMySQL && was.Scale != is.Scale && (existing.Type == message.TypeText || a.existing.System == message.SystemSQLite)
}

func (a *alterer) allowNulls(ctx context.Context) error {
	for _, i := range a.relaxed {
		name := a.after.Columns[i].Name
		if at := a.existing.Find(name); !a.existing.Columns[at].Nullable && !slices.Contains(a.existing.Key, at) {
			if err := a.alter(ctx, a.table, db.Alteration{Kind: db.AllowNull, Column: i, Name: name}); err != nil {
				return err
			}
		}
	}

	return nil
}
