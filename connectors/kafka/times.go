package kafka

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/resume"
	"github.com/mqbridge/mqb/message"
)

var _ connectors.TimeSeeker = (*source)(nil)

// SeekTime implements connectors.TimeSeeker.
func (s *source) SeekTime(ctx context.Context, p connectors.Partition, t time.Time) (message.Position, error) {
	return s.seek(ctx, p, func(ctx context.Context, partition ledPartition, log offsetRange) (int64, error) {
		return s.offsetAt(ctx, partition, log, t)
	})
}

// offsetAt returns the offset of the first record at or after t, or the end of the log.
func (s *source) offsetAt(ctx context.Context, partition ledPartition, log offsetRange, t time.Time) (int64, error) {
	// Negative times have special meanings, such as "latest".
	found, err := s.listOffset(ctx, max(0, connectors.CeilTime(t, time.Millisecond).UnixMilli()), partition)
	if err != nil {
		return 0, s.wrapError("find the offset of a time", err)
	}

	if found < 0 {
		return log.end, nil
	}

	return max(log.start, min(found, log.end)), nil
}

// startAtSince returns the first offset of a partition that starts at a time.
func (r *reader) startAtSince(ctx context.Context, log offsetRange) (int64, error) {
	offset, err := r.source.offsetAt(ctx, r.described.withEpoch(r.location()), log, r.claim.Times.Since)
	if err == nil && offset == log.start && log.start > 0 {
		r.claim.WarnOfRetention()
	}

	return offset, err
}

// isPassed reports whether a record only moves the position: a marker, or one that is older than the range of a copy.
// A faithful copy keeps those, since it reproduces a part of the log. So does any copy if a record has no valid time.
func (r *reader) isPassed(rec *kgo.Record) bool {
	if r.claim.Start != resume.OnlySince || r.claim.Spec.FaithfulCopy || rec.Attrs.IsControl() {
		return rec.Attrs.IsControl()
	}

	hasTime := rec.Timestamp.UnixMilli() != noTimestamp && !hasOverflowed(rec)
	return hasTime && rec.Timestamp.Before(r.claim.Times.Since)
}

// warnOfLateRecord warns once, since a copy that ends at the same time doesn't have such a record either.
func (r *reader) warnOfLateRecord(rec *kgo.Record) {
	if !r.hasLateRecords {
		r.hasLateRecords = true
		r.claim.Log.Warn(fmt.Sprintf("%s has times out of order from offset %d on: the copy leaves out the records that are older than --since, "+
			"and a copy up to that time lacks them too (--faithful keeps them)", r.claim.Partition.ID, rec.Offset), logging.Surprise)
	}
}

// hasOverflowed reports whether the time of a record is beyond maxTimestamp.
func hasOverflowed(rec *kgo.Record) bool {
	return rec.Timestamp.Nanosecond()%int(time.Millisecond) != 0
}

// isPastUntil reports whether the record at an offset is after the end of a range of time.
func (r *reader) isPastUntil(offset int64) bool {
	return offset >= r.drain && !r.claim.Times.Until.IsZero()
}

// ForPreview implements route.PreviewConfig. A reader refuses a group that has members.
func (c *Config) ForPreview() (config any, note string) {
	ungrouped := *c
	ungrouped.GroupID = ""
	return &ungrouped, ""
}
