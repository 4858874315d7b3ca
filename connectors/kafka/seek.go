package kafka

import (
	"context"
	"fmt"
	"strconv"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
)

var _ connectors.Seeker = (*source)(nil)

// Seek implements connectors.Seeker. It accepts only offsets that the partition has.
func (s *source) Seek(ctx context.Context, p connectors.Partition, value string) (message.Position, error) {
	return s.seek(ctx, p, func(_ context.Context, _ ledPartition, log offsetRange) (int64, error) {
		switch value {
		case "earliest":
			return log.start, nil
		case "latest":
			return log.end, nil
		}

		offset, err := strconv.ParseInt(value, 10, 64)
		if err != nil || offset < log.start || offset > log.end {
			return 0, s.wrapError("seek in "+p.ID, connectors.Permanent(fmt.Errorf("%q is not an offset from %d to %d", value, log.start, log.end), ""))
		}

		return offset, nil
	})
}

// offsetChooser returns an offset within a log.
type offsetChooser func(ctx context.Context, partition ledPartition, log offsetRange) (int64, error)

func (s *source) seek(ctx context.Context, p connectors.Partition, choose offsetChooser) (message.Position, error) {
	partition, err := s.locate(p)
	if err != nil {
		return message.Position{}, err
	}

	topic, err := s.describeNamed(ctx, partition.topic)
	if err != nil {
		return message.Position{}, err
	}

	log, err := s.logBounds(ctx, topic.withEpoch(partition))
	if err != nil {
		return message.Position{}, err
	}

	at := position{topic: topic.id, epoch: -1}
	if at.offset, err = choose(ctx, topic.withEpoch(partition), log); err != nil {
		return message.Position{}, err
	}

	return at.encode(), nil
}
