package remedy

// RecordsExpired is for a log that has deleted its oldest records before they were read, such as a Kafka topic.
func RecordsExpired(p Partition, missing Count) string {
	return "to continue with the oldest record that is left, run " + p.set("earliest") + ", which " + missing.Skips(p.name())
}

// InputReplaced is for a topic, stream, table or file that was created again. noun is one of these words.
func InputReplaced(p Partition, noun string) string {
	return "to continue with the new " + noun + ", " + p.restart(p.ReplacedCost())
}

// ReplacedCost is the cost of a reset if the position belongs to an input that is gone.
func (p Partition) ReplacedCost() string {
	return "skips what was unread in the old " + p.name() + ", and reads the new one from its start, also records that the output has already"
}

// PositionUnusable is for a stored position that the input can't continue from, such as a damaged one.
func PositionUnusable(p Partition) string {
	return "to continue without this position, " + p.restart(Unknown.Repeats(p.name()))
}
