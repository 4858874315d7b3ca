// Package alter carries migrations of the source to the tables of the target, and fits these tables to new copies.
package alter

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/replica/check"
	"github.com/mqbridge/mqb/internal/replica/rules"
	"github.com/mqbridge/mqb/internal/replica/state"
	"github.com/mqbridge/mqb/message"
)

// Alterer changes the definitions of the target's tables in one term.
type Alterer struct {
	Term    *state.Term
	Target  db.Target
	Choices db.Choices
	// Rules has the key with which the fills of new columns are masked.
	Rules rules.Settings
	Log   *slog.Logger
	// Compare is db.Diff, with what the source knows about rewrites.
	Compare func(before, after *db.Table) *db.Difference
	// OnAlter is called before each statement.
	OnAlter func()
}

// tableChange carries a difference to a table of the target. It looks at that table before each step, since an
// operator or an interrupted run may have taken the step already.
type tableChange struct {
	owner    *Alterer
	session  db.Session
	changes  *db.Difference
	table    db.Placement
	existing *db.Table
	facts    *state.TargetFacts
	// needsCopy says why the rows have to be copied again after all, or is "".
	needsCopy string
}

// AlterTable gives a table or its staging table the columns of a new version. It never drops one, and leaves a
// new key and types that aren't wider to a rebuild. The caller saves the state.
func (a *Alterer) AlterTable(ctx context.Context, table *state.Table, name db.Name, changes *db.Difference) (rewrite string, err error) {
	c := &tableChange{owner: a, session: a.Term.Session, changes: changes, table: db.Placement{From: changes.After, Name: name}, facts: &table.TargetFacts}
	if changes.After.Inherit != nil { // a target may have to create an index again
		c.table.From = changes.Completed()
	}

	if name != table.Name {
		c.facts = &state.TargetFacts{IsCreated: true}
	}

	if c.existing, err = a.Term.Session.Describe(ctx, name); err != nil || c.existing == nil {
		return "the target no longer has it", err
	}

	if changes.AltersColumns() {
		if err := a.MarkUnsure(ctx, doubtIndexes(*table, changes)); err != nil {
			return "", err
		}
	}

	for _, step := range []func(context.Context) error{c.dropIndexes, c.keepDropped, c.renameColumns, c.addColumns, c.changeTypes, c.allowNulls} {
		if err := step(ctx); err != nil {
			return "", err
		}
	}

	// A staging table becomes the table, with the columns that it has kept.
	if name != table.Name && table.Live == nil {
		table.Kept = append(table.Kept, c.facts.Kept...)
	}

	return c.needsCopy, nil
}

// doubtIndexes makes the indexes of a table look redefined if a column takes the name of another. After a crash in
// between, nothing says which columns they have.
func doubtIndexes(table state.Table, changes *db.Difference) state.Table {
	takesName := func(i int) bool { return changes.Before.Find(changes.After.Columns[i].Name) >= 0 }
	if table.Live == nil || !table.IsCreated || !slices.ContainsFunc(changes.Renamed, takesName) {
		return table
	}

	table.Live = new(*table.Live)
	table.Live.Indexes = slices.Clone(table.Live.Indexes)
	for i := range table.Live.Indexes {
		table.Live.Indexes[i].Rule, table.Live.Indexes[i].Columns = "unknown", nil
	}

	return table
}

func (a *Alterer) Run(ctx context.Context, table db.Placement, change db.Alteration) error {
	if err := a.Term.CheckGate(); err != nil {
		return err
	}

	table.From = a.Term.State.Rules.Bind(table.From).MaskFills(a.Rules.Key)
	a.Log.Info("a table is altered", "statement", a.Term.Session.Explain(table, change))
	a.OnAlter()
	return a.Term.Session.Alter(ctx, table, change)
}

func (a *tableChange) alter(ctx context.Context, table db.Placement, change db.Alteration) (err error) {
	if err := a.owner.Run(ctx, table, change); errors.Is(err, errors.ErrUnsupported) {
		a.needsCopy, a.facts.IsUnsure = "the target can't alter it in place", true
	} else if err != nil {
		return err
	}

	if a.existing, err = a.session.Describe(ctx, table.Name); err == nil && a.existing == nil {
		err = fmt.Errorf("%s was dropped in the target", table.Name)
	}

	return err
}

func (a *tableChange) dropIndexes(ctx context.Context) error {
	a.facts.NoteObsolete(a.changes)
	for _, index := range a.changes.DroppedUnique {
		if !a.facts.IsCreated && len(index.Columns) > 0 && slices.Equal(index.Columns, check.KeyNames(a.changes.After)) {
			continue // it has become the key
		}

		// The name of an index may derive from the table for which it was created.
		if err := a.alter(ctx, db.Placement{From: a.changes.Before, Name: a.table.Name}, db.Alteration{Kind: db.DropIndex, Name: index.TargetName()}); err != nil {
			return err
		}
	}

	return nil
}

func (a *tableChange) keepDropped(ctx context.Context) error {
	for _, i := range a.changes.Dropped {
		name := a.changes.Before.Columns[i].Name
		at := a.existing.Find(name)
		if at < 0 {
			continue
		}

		a.owner.Log.Warn("the source no longer has a column, or it is left out now; the target keeps it", "table", a.table.Name.String(), "column", name)
		if a.facts.Kept = append(a.facts.Kept, name); !a.existing.Columns[at].Nullable && !slices.Contains(a.existing.Key, at) {
			if err := a.alter(ctx, a.table, db.Alteration{Kind: db.AllowNull, Name: name}); err != nil {
				return err
			}
		}
	}

	return nil
}

const droppedSuffix = "_dropped"

// moveAside renames a column of the target, and returns its new name.
func (a *tableChange) moveAside(ctx context.Context, name, suffix string) (string, error) {
	const room = 48 // of 63 bytes
	stem := name
	for len(stem) > room {
		runes := []rune(stem)
		stem = string(runes[:len(runes)-1])
	}

	free := stem + suffix
	for n := 2; a.existing.Find(free) >= 0 || a.changes.After.Find(free) >= 0; n++ {
		free = stem + suffix + strconv.Itoa(n)
	}

	renamed := &db.Table{System: a.existing.System, Name: a.changes.After.Name, Columns: []db.Column{a.existing.Columns[a.existing.Find(name)]}}
	renamed.Columns[0].Name = free
	return free, a.alter(ctx, db.Placement{From: renamed, Name: a.table.Name}, db.Alteration{Kind: db.RenameColumn, Name: name, FreesName: suffix == droppedSuffix})
}

// freeName makes room for a column that gets the name of a dropped one. In a table that the sync has created, any
// other column gives way too.
func (a *tableChange) freeName(ctx context.Context, name string) error {
	if !slices.Contains(a.facts.Kept, name) && !a.facts.IsCreated {
		return nil
	}

	a.facts.Kept = slices.DeleteFunc(a.facts.Kept, func(kept string) bool { return kept == name })
	if a.existing.Find(name) < 0 {
		return nil
	}

	moved, err := a.moveAside(ctx, name, droppedSuffix)
	if err != nil {
		return err
	}

	a.facts.Kept = append(a.facts.Kept, moved)
	a.owner.Log.Warn("a column was renamed, since the source uses its name for another", "table", a.table.Name.String(), "column", name, "to", moved)
	return nil
}

func (a *tableChange) renameColumns(ctx context.Context) (err error) {
	// Columns may have swapped their names, so those whose name another one needs get a temporary name first.
	names := make([]string, len(a.changes.Renamed))
	for n, i := range a.changes.Renamed {
		names[n] = a.changes.Before.Columns[a.changes.Origins[i]].Name
		isNeeded := slices.ContainsFunc(a.changes.Renamed, func(other int) bool { return a.changes.After.Columns[other].Name == names[n] })
		if isNeeded && a.existing.Find(names[n]) >= 0 {
			if names[n], err = a.moveAside(ctx, names[n], "_renamed"); err != nil {
				return err
			}
		}
	}

	for n, i := range a.changes.Renamed {
		if a.existing.Find(names[n]) < 0 {
			continue
		}

		name := a.changes.After.Columns[i].Name
		if err := a.freeName(ctx, name); err != nil {
			return err
		}

		if a.existing.Find(name) >= 0 && a.facts.IsCreated { // it can't be renamed, so a rebuild follows
			continue
		}

		if a.existing.Find(name) >= 0 {
			return fault.Permanent(fmt.Errorf("column %s of %s was renamed to %s, and the target has both", names[n], a.changes.After.Name, name), "drop one of them in the target")
		}

		if err := a.alter(ctx, a.table, db.Alteration{Kind: db.RenameColumn, Column: i, Name: names[n]}); err != nil {
			return err
		}
	}

	return nil
}

func (a *tableChange) addColumns(ctx context.Context) error {
	for i, column := range a.changes.After.Columns {
		isNew := a.changes.Origins[i] < 0
		if at := a.existing.Find(column.Name); isNew && (at < 0 || slices.Contains(a.facts.Kept, column.Name) || !a.session.Holds(a.changes.After, i, &a.existing.Columns[at])) {
			if err := a.freeName(ctx, column.Name); err != nil {
				return err
			}
		}

		exists := a.existing.Find(column.Name) >= 0
		switch {
		case exists && isNew && (column.Fill != nil || a.facts.IsCreated):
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
func (a *tableChange) changeTypes(ctx context.Context) error {
	for _, i := range a.changes.Retyped {
		was, is := &a.changes.Before.Columns[a.changes.Origins[i]], &a.changes.After.Columns[i]
		existing := &a.existing.Columns[a.existing.Find(is.Name)]
		if a.isRespelled(was, is, existing) {
			a.needsCopy = fmt.Sprintf("column %s was changed from %s to %s, and the target has its values as text", is.Name, was.Native, is.Native)
		}

		if !a.changes.IsWidened(i) || a.session.Holds(a.changes.After, i, existing) || !a.session.Holds(a.changes.Before, a.changes.Origins[i], existing) {
			continue
		}

		if err := a.alter(ctx, a.table, db.Alteration{Kind: db.ChangeType, Column: i, Name: is.Name}); err != nil {
			return err
		}
	}

	return nil
}

// isRespelled reports whether the target's texts differ from those that the source sends from now on. MySQL writes all
// digits of a scale, so 1.50 becomes 1.5000. SQLite also keeps a time as text, whatever the type of its column.
func (a *tableChange) isRespelled(was, is, existing *db.Column) bool {
	return a.changes.After.System == message.SystemMySQL && was.Scale != is.Scale && (existing.Type == message.TypeText || a.existing.System == message.SystemSQLite)
}

func (a *tableChange) allowNulls(ctx context.Context) error {
	for at, column := range a.existing.Columns {
		i := a.changes.After.Find(column.Name)
		isRelaxed := slices.Contains(a.changes.Relaxed, i) || a.facts.IsCreated && a.facts.IsUnsure && (i < 0 || a.changes.After.Columns[i].Nullable)
		isRelaxed = isRelaxed || a.facts.IsCreated && i >= 0 && a.owner.Choices.MayBecomeNull(a.changes.After, i)
		if isRelaxed && !column.Nullable && !slices.Contains(a.existing.Key, at) {
			if err := a.alter(ctx, a.table, db.Alteration{Kind: db.AllowNull, Column: max(i, 0), Name: column.Name}); err != nil {
				return err
			}
		}
	}

	return nil
}

func (a *Alterer) DropObsolete(ctx context.Context, table *state.Table, version *db.Table) error {
	if len(table.ObsoleteIndexes) == 0 {
		return nil
	}

	for _, name := range table.ObsoleteIndexes {
		if err := a.Run(ctx, db.Placement{From: version, Name: table.Name}, db.Alteration{Kind: db.DropIndex, Name: name}); err != nil {
			return err
		}
	}

	table.ObsoleteIndexes = nil
	a.Term.State.SaveTable(table)
	return nil
}

// MarkUnsure comes before a step that no rollback undoes. It asks for new copies, unless the run gets to its next
// commit. The changes before the step can't be applied again, since they are of another version.
func (a *Alterer) MarkUnsure(ctx context.Context, tables ...state.Table) error {
	if a.Target.Traits().AltersInTransaction {
		return nil
	}

	items := map[string][]byte{}
	for _, table := range tables {
		if table.NeedsCopy = true; table.Live != nil {
			table.Stale, table.IsUnsure = "it was being altered when a round ended", true
		}

		items[state.TablePrefix+table.Hash()] = state.Encode(&table)
	}

	session, err := a.Term.Store.Connect(ctx, a.Term.State.Term)
	if err != nil {
		return err
	}
	defer session.Close()

	return a.Term.CommitIn(ctx, session, a.Term.State.Term, items)
}
