package nats

import (
	"context"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
)

var _ connectors.TimeSeeker = (*source)(nil)

// SeekTime implements connectors.TimeSeeker.
func (s *source) SeekTime(ctx context.Context, _ connectors.Partition, t time.Time) (message.Position, error) {
	conn, stream, err := s.findStream(ctx)
	if err != nil {
		return message.Position{}, err
	}

	next, err := (&streamFeed{conn: conn, stream: stream}).sequenceAt(ctx, t)
	if err != nil {
		return message.Position{}, conn.wrapError("find a time in "+s.describeStream(), err)
	}

	return positionAt(next), nil
}

// sequenceAt returns where the messages at or after t begin. The server gives them rising times, so a
// binary search finds it.
func (f *streamFeed) sequenceAt(ctx context.Context, t time.Time) (int64, error) {
	low, high := streamBounds(f.stream.CachedInfo())
	for low < high {
		middle := low + (high-low)/2
		found, err := f.findMessage(ctx, map[string]any{"seq": middle, "next_by_subj": ">"}) // middle may be deleted
		if err != nil {
			return 0, err
		}

		if found.Seq == 0 || !found.Time.Before(t) {
			high = middle
		} else {
			low = min(int64(found.Seq)+1, high)
		}
	}

	return low, nil
}

// endAt makes the feed end before the first message at or after t.
func (f *streamFeed) endAt(ctx context.Context, t time.Time) error {
	end, err := f.sequenceAt(ctx, t)
	f.last, f.endsAtLast = uint64(max(end, 1)-1), true
	return err
}

// ForPreview implements route.PreviewConfig. A message that a consumer delivers is hidden from its
// other readers.
func (c *Config) ForPreview() (config any, note string) {
	if c.Consumer == "" {
		return c, ""
	}

	log := *c
	log.Consumer, log.isPreview = "", true
	return &log, "the preview reads the stream without consumer " + c.Consumer + ", so it may show messages that are acknowledged"
}
