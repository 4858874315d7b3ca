package connectors

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/message"
)

// TimeRange selects records by the time that their source has for them. Since is inclusive and Until
// is exclusive, so ranges that follow each other share no record. A zero time is an open end.
//
// A log, whose times may be out of order, begins at its first record at or after Since. It ends before
// its first record at or after Until.
type TimeRange struct{ Since, Until time.Time }

// IsZero reports whether both ends are open.
func (r TimeRange) IsZero() bool { return r.Since.IsZero() && r.Until.IsZero() }

// Contains reports whether t is in the range.
func (r TimeRange) Contains(t time.Time) bool {
	return (r.Since.IsZero() || !t.Before(r.Since)) && (r.Until.IsZero() || t.Before(r.Until))
}

// CeilTime rounds t up to the unit in which a source counts. The zero time stays zero.
func CeilTime(t time.Time, unit time.Duration) time.Time {
	return t.Add(unit - 1).Truncate(unit).UTC()
}

// TimeSeeker is a Source with SourceCapabilities.Timed that can express a time as a position.
type TimeSeeker interface {
	// SeekTime returns the position of the first record at or after t, or the end of the partition
	// if there is none. It changes nothing.
	SeekTime(ctx context.Context, partition Partition, t time.Time) (message.Position, error)
}

// TimeChecker is a Source with SourceCapabilities.Timed that may be unable to start at a time, for
// a reason that only its server knows.
type TimeChecker interface {
	// CheckTime connects and changes nothing. It returns an ErrTimeRefused if Open would refuse since.
	CheckTime(ctx context.Context, since time.Time) error
}

// ErrTimeRefused means that a source can't start or end at a time.
var ErrTimeRefused = errors.New("cannot read by time")

// RefuseTime returns a permanent ErrTimeRefused.
func RefuseTime(reason, hint string) error {
	return Permanent(fmt.Errorf("%w: %s", ErrTimeRefused, reason), hint)
}

// WarnOfRetention tells the user that a log begins after Times.Since, and has lost its oldest records.
func (c *Claim) WarnOfRetention() {
	c.Log.Warn(fmt.Sprintf("%s has deleted its oldest records, so some since %s may be missing (it starts at the oldest one that is left)",
		c.Partition.ID, c.Times.Since.UTC().Format(time.RFC3339Nano)), logging.Loss)
}
