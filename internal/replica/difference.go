package replica

import (
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/message"
)

// difference is what has happened between two versions of a table.
type difference struct {
	before, after *db.Table
	// origins has the index in before for each column of after, or -1 for a new one.
	origins []int
	// These are columns of after.
	added, renamed, retyped, relaxed []int
	// dropped are columns of before.
	dropped        []int
	droppedIndexes []string
	// rewrite says why the rows have to be copied again, or is "".
	rewrite string
}

func (d *difference) isEmpty() bool {
	return len(d.added)+len(d.renamed)+len(d.retyped)+len(d.relaxed)+len(d.dropped)+len(d.droppedIndexes) == 0 &&
		d.rewrite == "" && d.before.Name == d.after.Name
}

func hasSameType(a, b *message.Column) bool {
	if a.Element != nil && b.Element != nil && !hasSameType(a.Element, b.Element) {
		return false
	}

	return a.Native == b.Native && a.Type == b.Type && slices.Equal(a.Labels, b.Labels)
}

// hasSameCollation is true outside of MySQL. Other systems keep more in Details, or don't log them.
func hasSameCollation(system message.System, a, b *db.Column) bool {
	return system != message.SystemMySQL || a.Details == b.Details
}

// hasSameColumns reports whether the rows of two versions look the same.
func hasSameColumns(a, b *db.Table) bool {
	return slices.Equal(a.Key, b.Key) && slices.EqualFunc(a.Columns, b.Columns, func(x, y db.Column) bool {
		return x.Name == y.Name && x.Nullable == y.Nullable && hasSameType(&x.Column, &y.Column) && hasSameCollation(a.System, &x, &y)
	})
}

func (s *Sync) compare(before, after *db.Table) *difference {
	d := &difference{before: before, after: after, origins: findOrigins(before, after)}
	for i, origin := range d.origins {
		d.compareColumn(i, origin)
	}

	for i := range before.Columns {
		if !slices.Contains(d.origins, i) {
			d.dropped = append(d.dropped, i)
		}
	}

	for _, index := range before.Indexes {
		isKept := slices.ContainsFunc(after.Indexes, func(other db.Index) bool { return other.Name == index.Name && other.IsUnique })
		if index.IsUnique && !isKept && d.knowsCatalog() {
			d.droppedIndexes = append(d.droppedIndexes, index.Name)
		}
	}

	switch {
	case before.ID != after.ID:
		d.rewrite = "another table has got its name"
	case !slices.EqualFunc(before.Key, after.Key, func(was, is int) bool { return d.origins[is] == was }):
		d.rewrite = "its key has changed"
	case d.rewrite == "" && before.Storage != after.Storage && before.Storage != "" && after.Storage != "":
		d.rewrite = s.Source.Rewritten(before, after)
	}

	return d
}

// knowsCatalog reports whether after has more than the log says. A source that is behind its catalog may not.
func (d *difference) knowsCatalog() bool { return d.after.Storage != "" || d.before.Storage == "" }

// findOrigins matches columns by their numbers if both versions have them, and otherwise by name.
func findOrigins(before, after *db.Table) []int {
	isNumbered := func(table *db.Table) bool {
		return !slices.ContainsFunc(table.Columns, func(column db.Column) bool { return column.Number == 0 })
	}
	byNumber := before.ID == after.ID && isNumbered(before) && isNumbered(after)

	// A version may still carry the former names of a rename that before has already.
	isNews := !hasSameColumns(before, after)
	origins := make([]int, len(after.Columns))
	for i, column := range after.Columns {
		switch former := before.Find(column.FormerName); {
		case byNumber:
			origins[i] = slices.IndexFunc(before.Columns, func(other db.Column) bool { return other.Number == column.Number })
		case isNews && former >= 0:
			origins[i] = former
		case isNews && slices.ContainsFunc(after.Columns, func(other db.Column) bool { return other.FormerName == column.Name && other.Name != column.Name }):
			origins[i] = -1
		default:
			origins[i] = before.Find(column.Name)
		}
	}

	return origins
}

func (d *difference) compareColumn(i, origin int) {
	column := &d.after.Columns[i]
	if origin < 0 {
		if d.added = append(d.added, i); !column.HasFill || d.before.Find(column.Name) >= 0 {
			d.rewrite = fmt.Sprintf("the log doesn't say what its rows have in the new column %s", column.Name)
		}

		return
	}

	was := &d.before.Columns[origin]
	if was.Name != column.Name {
		d.renamed = append(d.renamed, i)
	}

	if !was.Nullable && column.Nullable {
		d.relaxed = append(d.relaxed, i)
	}

	if !hasSameType(&was.Column, &column.Column) || !hasSameCollation(d.after.System, was, column) {
		if d.retyped = append(d.retyped, i); !isWider(&was.Column, &column.Column) {
			d.rewrite = fmt.Sprintf("column %s was changed from %s to %s", column.Name, was.Native, column.Native)
		}
	}
}

// completed returns after, with what only before knows.
func (d *difference) completed() *db.Table {
	if d.knowsCatalog() {
		return d.after
	}

	table := *d.after
	table.Storage, table.Indexes, table.Columns = d.before.Storage, d.before.Indexes, slices.Clone(table.Columns)
	for i, origin := range d.origins {
		if origin >= 0 {
			table.Columns[i].Number = d.before.Columns[origin].Number
		}
	}

	return &table
}

// isWider reports whether a new type holds each value of the old one unchanged.
func isWider(was, is *message.Column) bool {
	if was.Type == message.TypeInt && is.Type == message.TypeDecimal {
		return is.Size == 0 || is.Size-is.Scale > was.Size*3/10 && is.Scale >= 0
	}

	if was.Type != is.Type {
		return false
	}

	switch is.Type {
	case message.TypeInt:
		return was.Unsigned == is.Unsigned && is.Size >= was.Size || was.Unsigned && is.Size > was.Size
	case message.TypeDecimal:
		return is.Size == 0 || was.Size > 0 && is.Scale >= was.Scale && is.Size-is.Scale >= was.Size-was.Scale
	case message.TypeFloat, message.TypeText, message.TypeBytes, message.TypeBits:
		return was.Padded == is.Padded && (is.Size == 0 || was.Size > 0 && is.Size >= was.Size)
	case message.TypeTime, message.TypeTimestamp, message.TypeInstant:
		return is.Scale >= was.Scale
	case message.TypeEnum:
		return !slices.ContainsFunc(was.Labels, func(label string) bool { return !slices.Contains(is.Labels, label) })
	case message.TypeArray:
		return was.Element != nil && is.Element != nil && isWider(was.Element, is.Element)
	}

	return false
}
