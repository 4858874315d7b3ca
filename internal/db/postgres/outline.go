package postgres

import (
	"fmt"
	"hash/crc32"
	"slices"
)

// Outline has hashes of the columns of a table. Unlike a Storage, it is small enough to be saved with each batch.
type Outline struct {
	// LastNumber is that of the newest column, which may be dropped.
	LastNumber int `json:"last"`
	// These cover the columns up to LastNumber.
	Names   uint32 `json:"names"`
	Writers uint32 `json:"writers"`
	// Types has the OID and the modifier of each column, and Labels those of each enum, by the number of the column.
	Types  map[int][2]int64 `json:"types"`
	Labels map[int][]uint32 `json:"labels,omitempty"`
}

// ColumnChanges is what has happened to the columns of a table since an Outline.
type ColumnChanges struct {
	// IsTouched means that an old column was altered in any way, even if that was taken back.
	IsTouched bool
	// IsRenamed includes a column that was dropped, or is not generated any more.
	IsRenamed, IsRetyped bool
	// IsFilled means that the old rows have a value in a new column.
	IsFilled        bool
	HasRenamedLabel bool
}

// Outline returns the present outline.
func (r *Relation) Outline() Outline { return r.outlineUntil(r.Storage.LastNumber) }

func (r *Relation) outlineUntil(last int) Outline {
	hash := func(sum uint32, values ...any) uint32 {
		return crc32.Update(sum, crc32.IEEETable, fmt.Appendln(nil, values...))
	}

	outline := Outline{LastNumber: last, Types: map[int][2]int64{}, Labels: map[int][]uint32{}}
	for _, column := range r.Attributes {
		if column.Number > last {
			break
		}

		outline.Names, outline.Writers = hash(outline.Names, column.Number, column.Name, column.Generated), hash(outline.Writers, column.Writer)
		outline.Types[column.Number] = [2]int64{int64(column.Type), int64(column.Modifier)}
		for label, writer := range r.Types[TypeKey{column.Type, column.Modifier}].Labels {
			outline.Labels[column.Number] = append(outline.Labels[column.Number], hash(0, label, writer))
		}

		slices.Sort(outline.Labels[column.Number])
	}

	return outline
}

// ChangesSince compares the table with an earlier outline. The zero Outline is that of a table before its creation.
func (r *Relation) ChangesSince(was Outline) ColumnChanges {
	is := r.outlineUntil(was.LastNumber)
	changes := ColumnChanges{IsTouched: is.Writers != was.Writers, IsRenamed: is.Names != was.Names}
	for _, column := range r.Attributes {
		switch number := column.Number; {
		case number > was.LastNumber:
			changes.IsFilled = changes.IsFilled || column.Missing != nil
		case is.Types[number] != was.Types[number]:
			changes.IsRetyped = true
		case slices.ContainsFunc(was.Labels[number], func(label uint32) bool { return !slices.Contains(is.Labels[number], label) }):
			changes.HasRenamedLabel = true
		}
	}

	return changes
}
