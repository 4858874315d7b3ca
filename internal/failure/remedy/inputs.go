package remedy

import (
	"strconv"

	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/route"
)

// RecordsExpired is for a log that has deleted its oldest records before they were read, such as a Kafka topic.
func RecordsExpired(p Partition, missing Count) string {
	const goal = "to continue with the oldest record that is left, "
	if p.Spec.InputCapabilities().Resume != route.ResumeAtPosition { // it has no position to set
		return goal + p.restart(missing.Skips(p.name()))
	}

	return goal + "run " + p.set("earliest") + ", which " + missing.Skips(p.name())
}

// InputReplaced is for a topic, stream, table or file that was created again. noun is one of these words.
func InputReplaced(p Partition, noun string) string {
	return "to continue with the new " + noun + ", " + p.renumber(p.ReplacedCost())
}

// ReplacedCost is the cost of a reset if the position belongs to an input that is gone.
func (p Partition) ReplacedCost() string {
	return "skips what was unread in the old " + p.name() + ", and reads the new one from its start, also records that the output has already"
}

// ReusedIDsCost is what a reset of some partitions costs if the route DropsKnownIDs.
const ReusedIDsCost = "keeps the ids of the old records, so the route takes new records for repeats if the input has changed, and loses them"

// LogRewound is for a log that has lost records that were read, as after a restore. Nothing shows where its new records
// begin. left is the number of records that it has now.
func LogRewound(p Partition, left Count) string {
	advice := "to miss none of its new records, " + p.renumber(left.Repeats(p.name()))
	if p.rewindsAlone() && p.Spec.InputCapabilities().Timed {
		advice += "; if you know the TIME at which the log lost its end, " + p.set("TIME") + " continues from there instead"
	}

	return advice
}

// rewindsAlone reports whether the partition can go back to numbers that have other records now.
func (p Partition) rewindsAlone() bool { return p.RestartsAlone() && !p.DropsKnownIDs() }

// LogCut is for a log whose server knows the offset from which it has lost records that were read.
func LogCut(p Partition, offset int64) string {
	if !p.rewindsAlone() {
		return LogRewound(p, Unknown)
	}

	return "to continue where the log was cut, run " + p.set(strconv.FormatInt(offset, 10)) + "; the output keeps the records that the log has lost"
}

// PositionUnusable is for a stored position that the input can't continue from, such as a damaged one.
func PositionUnusable(p Partition) string {
	return "to continue without this position, " + p.renumber(p.resetCost())
}

// QueueWasStream is for a position that was stored while the route took a RabbitMQ stream for a queue.
func QueueWasStream(p Partition, offset int64) string {
	return "to resume at the next unread message, run " + p.set(strconv.FormatInt(offset, 10))
}

// StartOver is for an operator who wants records from before the position, if no narrower move works.
func StartOver(p Partition) string {
	if p.ResetSkips() {
		return "to start again with new changes, " + p.restart(p.resetCost())
	}

	return "to get all its records from the start, " + p.restart(Unknown.Repeats(p.name()))
}

// StartAtTime is for a move to a time that only the whole route can make.
func StartAtTime(p Partition, since string) string {
	return "to move all partitions to that time, run " + mqbctl("checkpoint", "set", p.Spec.Name, since) + ", which " + MovesToTime
}

// MovesToTime is the cost of a move to a time, if the input can't count its records.
const MovesToTime = "skips the unread records before that time, and reads those after it again"

// PartitionGone is for a topic that lacks a partition which the route has.
func PartitionGone(p Partition, needed int64) string {
	return "if the topic was created again with fewer partitions, give it " + wording.Count(needed, "partition") + ", which loses nothing; otherwise " +
		Partition{Spec: p.Spec}.restart(Unknown.Repeats("all its topics"))
}
