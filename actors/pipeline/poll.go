package pipeline

import "time"

// growthPoll is how often a source at its end is read again.
const growthPoll = 500 * time.Millisecond

// untilNextPoll lets all partitions poll together, because waking a thread costs more than a poll. The wall clock
// only chooses the moment. Whatever it does, the pause is at most growthPoll.
func untilNextPoll() time.Duration {
	return growthPoll - time.Duration(time.Now().UnixNano())%growthPoll
}
