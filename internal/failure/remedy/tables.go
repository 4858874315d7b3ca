package remedy

import "github.com/mqbridge/mqb/route"

// The values of on_truncate that lose something, each with its cost.
const (
	DeleteOnTruncate = "on_truncate: delete, which deletes all that the output has, also from other writers"
	IgnoreTruncates  = "on_truncate: ignore, which skips each truncate, so the output keeps the old rows"
)

// TableReplaced is for a table or collection that was created again. noun is one of these words. The new rows may have
// the numbers of old ones, so they need the new series of a whole route. Otherwise an output may take them for repeats.
func TableReplaced(spec *route.Spec, noun string) string {
	if readsOnlyChanges(spec) {
		return ChangesLost(spec)
	}

	return "to read the new " + noun + " from now on, " + Partition{Spec: spec}.restart(Partition{ID: noun}.ReplacedCost())
}

// RangesOutdated is for a table whose key has changed since it was split. A reset would keep the ranges.
func RangesOutdated(spec *route.Spec) string {
	return "undo the change in the source. Or, to choose new ranges, " + restartChanged(spec, "give partitions another number", rereadsRows)
}

// QueryInterrupted is for a query that can't continue after the rows that it has delivered.
func QueryInterrupted(spec *route.Spec) string {
	return "to start over, " + Partition{Spec: spec}.restart(rereadsRows) +
		". With mqbctl copy, add --no-resume instead, or --overwrite to replace a file"
}

// LoadRepeated is for load_mode: replace after an input that continues at its position.
func LoadRepeated(spec *route.Spec) string {
	return "to add only the new rows, set load_mode: atomic_append" + keepPosition() + ". Or, to replace the table, " +
		Partition{Spec: spec}.restart(ReplacesTable)
}

// ReplacesTable is the cost of a reset with load_mode: replace.
const ReplacesTable = "deletes the rows of the table, and loads all that the input has now"

// SourceTruncated is for an output that can't apply a truncate. canDelete says whether it has on_truncate: delete.
func SourceTruncated(canDelete bool) string {
	advice := "remove the table's old rows from the output yourself, and set " + IgnoreTruncates
	if canDelete {
		advice += ". Or set " + DeleteOnTruncate
	}

	return advice + ". Then run " + mqbctl("apply", "FILE", "--position", "keep")
}

// DeleteLacksKey is for a delete without the key of the output. REPLICA IDENTITY doesn't change a delete that is in the log.
func DeleteLacksKey() string {
	return "use the key of the source table; or set on_delete: ignore, which skips each delete, so the output keeps those rows. Then run " +
		mqbctl("apply", "FILE", "--position", "keep") + ". In PostgreSQL, REPLICA IDENTITY FULL gives later deletes all columns"
}

// TruncateTooLarge is for a truncate that MongoDB can't apply in one transaction.
func TruncateTooLarge() string {
	return "the truncate is too large for a transaction; remove the table's documents from the collection yourself, and the route continues"
}

// IDsSpelledTwice is for a collection in which a row may have two documents. filter matches those with the outdated spelling.
func IDsSpelledTwice(spec *route.Spec, filter string) string {
	advice := "to clean up, remove the second document of each row that has both"
	if !spec.InputCapabilities().Versioned {
		return advice
	}

	return advice + ". Or run deleteMany(" + filter + "), which deletes all documents with the second spelling. Then, " + copyAgain(spec)
}
