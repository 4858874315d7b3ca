package remedy

import (
	"fmt"

	"github.com/mqbridge/mqb/internal/text/wording"
)

// Count is a number of records, or Unknown. It is an upper limit, since the numbers of a log can have holes.
type Count int64

// Unknown is the count of records that have no numbers.
const Unknown Count = -1

// Plus adds the count of another partition.
func (c Count) Plus(other Count) Count {
	if c < 0 || other < 0 {
		return Unknown
	}

	return c + other
}

// of returns words such as "up to 10 records of orders-0". unknown begins them if there is no number.
func (c Count) of(name, unknown string) string {
	if c < 0 {
		return unknown + " of " + name
	}

	return "up to " + wording.Count(int64(c), "record") + " of " + name
}

// Skips is the cost of moving a partition or a route forward.
func (c Count) Skips(name string) string {
	return fmt.Sprintf("skips %s, and the output never gets them", c.of(name, "the unread records"))
}

// Repeats is the cost of moving a partition or a route back.
func (c Count) Repeats(name string) string {
	return fmt.Sprintf("reads %s again, and the output gets them twice", c.of(name, "the records"))
}
