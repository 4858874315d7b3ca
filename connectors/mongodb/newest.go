package mongodb

import (
	"bytes"
	"cmp"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"
)

// newestRows returns fewer rows with the same result: those that no other row of their key makes obsolete, sorted by
// collection and key.
//
// Partitions of an output with a version share keys, and the server ends a transaction that meets the write of another.
// Long ones would end each other forever. With one order for all, the first to reach a shared key finishes.
func (v *versionTest) newestRows(docs *documents, rows []int) []int {
	compareKeys := func(a, b int) int {
		return cmp.Or(docs.rows[a].part-docs.rows[b].part, bytes.Compare(docs.filter(a), docs.filter(b)))
	}

	sorted := slices.DeleteFunc(slices.Clone(rows), func(row int) bool { return docs.rows[row].action == actionSkip })
	slices.SortStableFunc(sorted, compareKeys)

	newest := sorted[:0]
	for _, row := range sorted {
		last := len(newest) - 1
		if last < 0 || compareKeys(newest[last], row) != 0 {
			newest = append(newest, row)
			continue
		}

		switch order, isKnown := compareVersions(docs.at(row).Lookup(v.field), docs.at(newest[last]).Lookup(v.field)); {
		case !isKnown || !docs.rows[row].isWhole() || !docs.rows[newest[last]].isWhole():
			newest = append(newest, row)
		case order >= 0:
			newest[last] = row
		}
	}

	return newest
}

// isWhole reports whether an edit leaves nothing of earlier ones, and needs none of them.
func (e *edit) isWhole() bool { return e.action == actionReplace && !e.onlyUpdates }

// compareVersions compares the usual versions, and leaves the others to the server.
func compareVersions(a, b bson.RawValue) (order int, isKnown bool) {
	isInteger := func(v bson.RawValue) bool { return v.Type == bson.TypeInt32 || v.Type == bson.TypeInt64 }

	switch {
	case isInteger(a) && isInteger(b):
		return cmp.Compare(a.AsInt64(), b.AsInt64()), true
	case a.Type == bson.TypeDateTime && b.Type == bson.TypeDateTime:
		return cmp.Compare(a.DateTime(), b.DateTime()), true
	case a.Type == bson.TypeDouble && b.Type == bson.TypeDouble:
		return cmp.Compare(a.Double(), b.Double()), true
	}

	return 0, false
}
