package kafka

import (
	"context"
	"time"

	"github.com/mqbridge/mqb/connectors"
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
