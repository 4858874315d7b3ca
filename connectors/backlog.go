package connectors

import (
	"context"
	"time"

	"github.com/mqbridge/mqb/message"
)

// Backlogger is a Source that measures how far behind its partitions are, without opening
// them. A reader can't do this: it doesn't exist while the partition is stopped, and it
// waits while the output is unavailable.
type Backlogger interface {
	// Backlogs returns one Backlog for each position, in the same order. It is called every
	// few seconds, one call at a time. It must be cheap and must not disturb readers.
	Backlogs(ctx context.Context, from []Committed) ([]Backlog, error)
}

// Committed is the durable position of a partition, or zero if it has none yet.
type Committed struct {
	Partition Partition
	Position  message.Position
}

// Backlog describes the records after a position.
type Backlog struct {
	// Count has the unit of Reader.Lag; -1 means unknown.
	Count int64
	// Since is when the oldest of them was written, by the clock of the source. A source without timestamps
	// may give the time at which it first saw the record. It is zero if there are none or if it is unknown.
	Since time.Time
}

// LogHolder is a Backlogger whose server keeps its log for the route, as PostgreSQL does for a replication slot.
type LogHolder interface {
	// RetainedLog returns the bytes that the server can't delete yet, or -1 if it keeps nothing for the
	// route. It is never called at the same time as Backlogs.
	RetainedLog(ctx context.Context) (int64, error)
}
