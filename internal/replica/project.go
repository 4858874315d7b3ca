package replica

import (
	"cmp"
	"context"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
)

// projection turns the rows in the log of a db.Surveyor into those of the version that a destination has.
type projection struct {
	// logged is the Table of the events for which it holds.
	logged *db.Table
	// picks has the index in a logged row for each column, or -1 if that was added later. It is nil if the rows fit.
	picks []int
}

// project returns the rows of a change for a destination. They are valid until applyChanges returns.
func (f *follower) project(ctx context.Context, to *destination, c *change) (old, new db.Row, err error) {
	if to.logged != c.table {
		if err := f.match(ctx, to, c.table); err != nil {
			return nil, nil, err
		}
	}

	if doubt := cmp.Or(to.trace.Check(c.old), to.trace.Check(c.new)); doubt != "" {
		return nil, nil, f.copyAgain(to.table, doubt)
	}

	return f.pick(to, c.old), f.pick(to, c.new), nil
}

// match alters the table as late as possible, since that locks it until the commit.
func (f *follower) match(ctx context.Context, to *destination, logged *db.Table) error {
	numbers, doubt := to.trace.Match(logged)
	if doubt != "" {
		return f.copyAgain(to.table, doubt)
	}

	if err := f.followLoggedNames(to, logged, numbers); err != nil {
		return err
	}

	if to.pending != nil && (to.From.Spell == nil || !fitsBefore(to.pending, numbers) || f.state.rules.Reveals(to.From)) {
		if err := f.adoptPending(ctx, to); err != nil {
			return err
		}
	}

	picks, isSame := make([]int, len(to.From.Columns)), len(numbers) == len(to.From.Columns)
	for i, column := range to.From.Columns {
		if picks[i] = slices.Index(numbers, column.Number); picks[i] < 0 && !column.HasFill {
			return f.copyAgain(to.table, "the log lacks its column "+column.Name)
		}

		isSame = isSame && picks[i] == i
	}

	if to.logged, to.picks = logged, picks; isSame {
		to.picks = nil
	}

	return nil
}

// fitsBefore reports whether the earlier version of a table can take rows with some columns.
func fitsBefore(changes *db.Difference, numbers []int) bool {
	isMissing := func(column db.Column) bool { return !slices.Contains(numbers, column.Number) }
	return len(changes.Retyped)+len(changes.Relaxed)+len(changes.DroppedUnique) == 0 &&
		!slices.ContainsFunc(changes.Before.Columns, isMissing) &&
		!slices.ContainsFunc(changes.Added, func(i int) bool { return !isMissing(changes.After.Columns[i]) })
}

func (f *follower) pick(to *destination, row db.Row) db.Row {
	if to.picks == nil || len(row) == 0 {
		return row
	}

	first := len(f.projected)
	for i, at := range to.picks {
		if at < 0 {
			f.projected = append(f.projected, to.From.Columns[i].Fill)
		} else {
			f.projected = append(f.projected, row[at])
		}
	}

	return slices.Clip(f.projected[first:])
}
