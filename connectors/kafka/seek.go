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
	fail := func(err error) (message.Position, error) {
		return message.Position{}, s.wrapError("seek in "+p.ID, err)
	}
	partition, err := strconv.ParseInt(p.Attributes[attrPartition], 10, 32)
	if err != nil {
		return fail(connectors.Permanent(fmt.Errorf("partition has no number: %w", err), ""))
	}

	ctx, cancel := s.withQueryTimeout(ctx)
	defer cancel()
	adm, topic, err := s.describeTopic(ctx)
	if err != nil {
		return message.Position{}, err
	}

	log, err := s.logBounds(ctx, adm, int32(partition))
	if err != nil {
		return message.Position{}, err
	}

	at := position{topic: topic.id, epoch: -1}
	switch value {
	case "earliest":
		at.offset = log.start
	case "latest":
		at.offset = log.end
	default:
		at.offset, err = strconv.ParseInt(value, 10, 64)
		if err != nil || at.offset < log.start || at.offset > log.end {
			return fail(connectors.Permanent(fmt.Errorf("%q is not an offset from %d to %d", value, log.start, log.end), ""))
		}
	}

	return at.encode(), nil
}
