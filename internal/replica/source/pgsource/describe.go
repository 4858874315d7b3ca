package pgsource

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

// isSynced reports whether a column is in the rows.
func (s *source) isSynced(table *postgres.Relation, column postgres.Attribute) bool {
	return !column.Generated && s.Selection.HasColumn(table.FullName(), column.Name)
}

// describe returns the present version of a table.
func (s *source) describe(from *postgres.Relation) *db.Table {
	attributes := slices.DeleteFunc(slices.Clone(from.Attributes), func(column postgres.Attribute) bool { return !s.isSynced(from, column) })
	table := from.Table(attributes, from.KeyIndex())
	for i, column := range attributes {
		// Without a missing value, old rows have NULL, unless the table was rewritten. Rewritten finds that.
		table.Columns[i].HasFill = true
		if column.Missing != nil {
			table.Columns[i].Fill = onlyElement(*column.Missing)
		}
	}

	// Rows whose deletes don't arrive would break a unique index.
	if table.Unlogged = s.findUnlogged(from); table.Unlogged != nil {
		table.Indexes = slices.DeleteFunc(table.Indexes, func(index db.Index) bool { return index.IsUnique })
	}

	stored := from.FullStorage()
	for _, column := range from.Attributes {
		if s.isSynced(from, column) {
			stored.Included = append(stored.Included, column.Number)
		} else {
			stored.Excluded = append(stored.Excluded, column.Number)
		}

		if !s.Selection.HasColumn(table.Name, column.Name) {
			table.Excluded = append(table.Excluded, db.ExcludedColumn{Name: column.Name, Number: column.Number})
		}
	}

	text, _ := json.Marshal(stored)
	table.Storage, table.Partitions = string(text), describePartitions(table, from.Leaves)
	table.IsProtected, table.MissedRows = from.IsProtected, s.findMissedRows(from)
	table.WholeRowsFix = wholeRowsSQL(table, from)
	return table
}

// onlyElement returns the text of the element in an array that has one.
func onlyElement(array string) []byte {
	text := array[1 : len(array)-1]
	if !strings.HasPrefix(text, `"`) {
		return []byte(text)
	}

	element := []byte{}
	for i := 1; i < len(text)-1; i++ {
		if text[i] == '\\' {
			i++
		}

		element = append(element, text[i])
	}

	return element
}

// Restore implements db.Surveyor. A version of an earlier release lacks the types, and gets no Spell.
func (*source) Restore(stored *db.Table) *db.Table {
	storage := postgres.StorageOf(stored)
	columns := make([]postgres.Column, len(stored.Columns))
	for i, column := range stored.Columns {
		known := storage.Find(column.Number)
		if known == nil {
			return stored
		}

		columns[i] = postgres.Column{Name: column.Name, Type: known.Base}
	}

	restored := *stored
	restored.Spell = postgres.NewSyncEncoder(columns).AppendValue
	return &restored
}

const partitionDropped, partitionRewritten = "a partition was dropped or detached", "a partition was truncated or rewritten"

// Rewritten leaves the rows of new partitions to the trace.
func (*source) Rewritten(before, after *db.Table) string {
	was, is := postgres.StorageOf(before), postgres.StorageOf(after)
	switch {
	case was.LogsUpdates != is.LogsUpdates:
		return "its replica identity has changed"
	case was.HasUnlogged != is.HasUnlogged:
		return "a partition is or was unlogged"
	case is.PublishesLeaves && !maps.Equal(was.Attached, is.Attached):
		return "it has no key, and a partition was added or removed"
	case was.Published != is.Published:
		return "it was not in the publication all the time"
	case slices.ContainsFunc(was.Excluded, func(number int) bool { return slices.Contains(is.Included, number) }):
		return "a column is no longer left out or generated"
	case was.HasRenamedLabel(is):
		return "a label of an enum was renamed"
	}

	for oid, file := range was.Files {
		switch now, isThere := is.Files[oid]; {
		case !isThere && slices.ContainsFunc(before.Partitions, func(partition db.Partition) bool { return partition.ID == formatOID(oid) }):
		case !isThere || was.Attached[oid] != is.Attached[oid]:
			return partitionDropped
		case now != file && was.Columns != is.Columns:
			return "ALTER TABLE has rewritten its rows"
		case now != file && is.IsPartitioned:
			return partitionRewritten
		}
	}

	for oid, file := range is.Files {
		if _, isKnown := was.Files[oid]; !isKnown && file != oid { // the first file of a table has its number
			return partitionRewritten
		}
	}

	return ""
}
