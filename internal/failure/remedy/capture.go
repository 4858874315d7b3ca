package remedy

import "github.com/mqbridge/mqb/route"

// A database input has one partition, or ranges that share their troubles. So these remedies start the whole route again.

const (
	rereadsRows = "reads all rows again, and an output without a key gets them twice"
	recopies    = rereadsRows + "; the output keeps rows that the source no longer has, unless you empty it first"
	skipsToNow  = "skips all changes up to now, and the output never gets them"
)

// ChangesLost is for a log of changes that lacks some, or has one that can't be read.
func ChangesLost(spec *route.Spec) string {
	cost := skipsToNow
	if spec.InputCapabilities().HoldsLog {
		cost = "continues where the slot is, and skips the changes that it lacks; after a restore, some changes may come twice"
	}

	return copyOrSkip(spec, "to continue without the missing changes, ", cost)
}

// SlotUnusable is for a PostgreSQL slot that can't be read any further. A reset alone would continue at the same slot.
func SlotUnusable(spec *route.Spec, slot string) string {
	return "first run " + dropSlot(slot) + " in the source. Then, " + copyOrSkip(spec, "to continue with new changes only, ", skipsToNow)
}

// RowsUnlogged is for rows that have changed without entries in the log, as in a migration.
func RowsUnlogged(spec *route.Spec) string {
	return copyAgain(spec) + ". Or, if the output doesn't need these rows, set on_rewrite: warn" + keepPosition() + ", which skips them, and those of later rewrites"
}

// RowsUnpublished is for a table that keeps rows where the route can't follow them, such as in a child table.
func RowsUnpublished() string {
	return "to continue without these rows, set on_rewrite: warn" + keepPosition() + ", which skips them, and those of later rewrites"
}

// TableAdded is for a table that a route has got after its first copy.
func TableAdded(spec *route.Spec) string {
	return "to read it with a route of its own, remove it from tables" + keepPosition() + ". Or, " + copyAgain(spec)
}

// CopyBroken is for a copy of tables that can't continue.
func CopyBroken(spec *route.Spec) string {
	return "to start the copy over, " + Partition{Spec: spec}.restart(recopies)
}

// RowsMissing is for a route that continues, although its output lacks rows of a database.
func RowsMissing(spec *route.Spec) string {
	if !spec.InputCapabilities().Versioned {
		return "they stay missing until the input sends them again"
	}

	return "they stay missing until they change; " + copyAgain(spec)
}

// SwapInterrupted is for an output that has lost track of rows that swap their keys.
func SwapInterrupted(spec *route.Spec) string {
	advice := "if the output keeps rows that the source has deleted, set on_truncate: ignore" + keepPosition() +
		", which skips truncates, and may lose rows that swapped their keys; remove the setting when the route has caught up"
	if !spec.InputCapabilities().Versioned { // a broker may no longer have all rows
		return advice
	}

	return advice + ". Otherwise empty the output. Then, " + copyAgain(spec)
}

// SlotGrows is for a route whose source keeps much log for it.
func SlotGrows(routeName string) string {
	return "let the route catch up, or the source's disk fills up. If nobody needs the route, run " + mqbctl("delete", routeName, "--purge") +
		", which removes it with its slot, and skips its unread changes"
}

// SlotLeft is for the slot of a deleted route.
func SlotLeft(slot string) string {
	return "the server keeps its log for it until the disk is full; run " + dropSlot(slot) + ", which skips its unread changes"
}

func dropSlot(slot string) string { return "SELECT pg_drop_replication_slot('" + slot + "')" }

// keepPosition follows the change of a setting. Without the flag, apply refuses a changed input or output.
func keepPosition() string { return " and run " + mqbctl("apply", "FILE", "--position", "keep") }

// readsOnlyChanges reports whether a reset copies nothing.
func readsOnlyChanges(spec *route.Spec) bool { return spec.InputCapabilities().Start != "" }

// copyAgain returns the way to read the present rows of a database.
func copyAgain(spec *route.Spec) string {
	if readsOnlyChanges(spec) {
		return "to copy the present rows, " + restartChanged(spec, "set consume: capture_all", recopies)
	}

	return "to copy the present rows, " + Partition{Spec: spec}.restart(recopies)
}

// copyOrSkip is copyAgain, followed by a reset if that only skips.
func copyOrSkip(spec *route.Spec, purpose, cost string) string {
	if !readsOnlyChanges(spec) {
		return copyAgain(spec)
	}

	return copyAgain(spec) + ". Or, " + purpose + Partition{Spec: spec}.restart(cost)
}

// restartChanged is Partition.restart for a route whose settings must change too.
func restartChanged(spec *route.Spec, change, cost string) string {
	if (Partition{Spec: spec}).keepsFiles() {
		change += ", give the output a new path,"
	}

	return change + " and run " + mqbctl("apply", "FILE", "--position", "earliest") + ", which " + cost
}
