package remedy

// RouteChanged is for a change after which the positions of a route may be wrong. mayKeep says that the operator can
// decide to keep them, and hasSameOutput that the change leaves the output alone.
func RouteChanged(p Partition, mayKeep, hasSameOutput bool) string {
	advice := "undo the change; or "
	if mayKeep {
		advice = "if the input still has the same records at the same positions, run " + mqbctl("apply", "FILE", "--position", "keep") + "; otherwise "
	}

	if hasSameOutput && p.keepsFiles() {
		advice += "give the output a new path and "
	}

	return advice + "run " + mqbctl("apply", "FILE", "--position", "earliest") + ", which reads the whole input from its start, so the output gets twice what it has already"
}

// OutboxWaits is for the deletion of a route whose outbox has messages.
func OutboxWaits(route string) string {
	return "to lose nothing, stop its input with " + mqbctl("pause", route) + ", and delete it when the messages are sent; or run " +
		mqbctl("delete", route, "--discard-outbox") + ", which deletes the messages that wait"
}
