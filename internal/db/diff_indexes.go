package db

import (
	"cmp"
	"slices"
)

// TargetName returns the name by which a target knows the index.
func (i Index) TargetName() string { return cmp.Or(i.FirstName, i.Name) }

// compareIndexes finds each index again by its definition, under its own name or under a new one.
func (d *Difference) compareIndexes() {
	isFound := make([]bool, len(d.indexes))
	for _, was := range d.Before.Indexes {
		at := d.findIndex(was)
		switch {
		case at >= 0 && !isFound[at]:
			isFound[at] = true
			d.inherit(&d.indexes[at], was)
		case was.IsUnique:
			d.DroppedUnique = append(d.DroppedUnique, was)
		default:
			d.DroppedPlain = append(d.DroppedPlain, was)
		}
	}
}

func (d *Difference) findIndex(was Index) int {
	if at := slices.IndexFunc(d.indexes, func(is Index) bool { return is.Name == was.Name && d.isSameIndex(was, is) }); at >= 0 {
		return at
	}

	return slices.IndexFunc(d.indexes, func(is Index) bool {
		isNewName := !slices.ContainsFunc(d.Before.Indexes, func(other Index) bool { return other.Name == is.Name })
		return isNewName && was.Rule != "" && d.isSameIndex(was, is)
	})
}

func (d *Difference) isSameIndex(was, is Index) bool {
	if was.IsUnique != is.IsUnique || was.Rule != is.Rule && was.Rule != "" && is.Rule != "" {
		return false
	}

	if was.Columns == nil && d.Before.ID != d.After.ID { // a Rule may name columns by their numbers
		return false
	}

	return slices.EqualFunc(was.Columns, is.Columns, func(before, after string) bool {
		if at := d.After.Find(after); at >= 0 && d.Before.Find(before) >= 0 {
			return d.Origins[at] == d.Before.Find(before)
		}

		return before == after
	})
}

func (d *Difference) inherit(is *Index, was Index) {
	if is.FirstName = was.TargetName(); is.FirstName == is.Name {
		is.FirstName = ""
	}

	if is.Native == "" && len(d.Renamed) == 0 {
		is.Native = was.Native
	}
}
