package remedy

import "fmt"

// Topic is a topic that a route copies.
type Topic struct {
	Route, Source, Target string
}

// CopyIncomplete is for the copy of a Kafka topic that lacks records, or has wrong ones. A copy can't get records
// in its middle, so it must be replaced. The other topics of the route stay as they are.
func CopyIncomplete(topic Topic) string {
	reset := mqbctl("checkpoint", "reset", topic.Route, "--topic", topic.Source)
	return fmt.Sprintf("if no group or producer has moved to it, replace the copy: run %s, delete %s in the target, and run %s and %s; "+
		"that deletes the records of the copy, and reads those of the source again",
		mqbctl("pause", topic.Route), topic.Target, reset, mqbctl("resume", topic.Route))
}

// FailbackUnsure is for a fail-back that can't tell the copies in its input from the records that were produced there.
func FailbackUnsure(p Partition) string {
	return "find the OFFSET of the first record that is not a copy, and run " + p.set("OFFSET") + ", which skips the records before it"
}
