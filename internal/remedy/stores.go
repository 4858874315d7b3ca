package remedy

// adopt returns the command that accepts the positions of the route.
func (p Partition) adopt() string { return mqbctl("checkpoint", "adopt", p.Spec.Name) }

// StoreRestored is for a stored position that is older than one that a run has seen.
func StoreRestored(p Partition) string {
	return "restore the newer store; or continue from the older position with " + p.adopt() + ", which " + AdoptsOlder
}

// AdoptsOlder is the cost of continuing from an older position.
const AdoptsOlder = "reads the records after it again, and the output gets them twice unless it was restored too"

// StoreEmptied is for a store that has lost the position. It doesn't advise to adopt that, since
// an input without a position may start after records that the output has lost.
func StoreEmptied(p Partition) string {
	return "restore the store that had the position; otherwise " + p.restart(Unknown.Repeats(p.name()))
}

// RecordDamaged is for a record that can't be read. No command replaces one, since it would have to know its version.
func RecordDamaged(p Partition) string {
	return "restore the store; otherwise delete from it only what this error names as damaged, and " + p.restart(Unknown.Repeats(p.name()))
}

// OutputRestored is for one of several outputs whose store went back. position is where that output is now, or "".
func OutputRestored(p Partition, position string) string {
	advice := "restore the newer store of this output; or "
	if position != "" {
		advice += "give it the records that it has lost with " + p.set(position) + " and then " + p.adopt() + ", which leaves the other outputs alone; or "
	}

	return advice + "run only " + p.adopt() + ", which " + AdoptsRoutePosition
}

// AdoptsRoutePosition is the cost of continuing a restored output at the position of its route.
const AdoptsRoutePosition = "skips the records that this output has lost"

// OtherCluster is for a position that a cluster with another uid has written.
func OtherCluster(p Partition) string {
	return "if no other cluster still runs this route, take the position over with " + p.adopt() + ", which continues there"
}

// OtherStore is for a route whose store isn't the one that had its position last.
func OtherStore(p Partition) string {
	return "name the previous store in the route again; if you have copied its records to this one, accept them with " + p.adopt()
}
