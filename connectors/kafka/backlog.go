package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/mqbridge/mqb/connectors"
)

var _ connectors.Backlogger = (*source)(nil)

// timestampAge is how long the timestamp of an advancing partition is cached. Each refresh fetches a
// whole record batch.
const timestampAge = 10 * time.Second

// observation is the last known state of a partition.
type observation struct {
	end int64 // of the log
	at  time.Time
	// since is the timestamp of the record at offset, read at readAt.
	offset int64
	since  time.Time
	readAt time.Time
}

// Backlogs implements connectors.Backlogger. It sends two requests for the whole topic, and one for
// the timestamp of each partition that does not keep up.
func (s *source) Backlogs(ctx context.Context, from []connectors.Committed) ([]connectors.Backlog, error) {
	ctx, cancel := s.withQueryTimeout(ctx)
	defer cancel()
	adm, topic, err := s.describeTopic(ctx)
	if err != nil {
		return nil, err
	}

	ends, err := adm.ListEndOffsets(ctx, s.config.Topic)
	if err != nil {
		return nil, s.wrapError("list offsets", err)
	}

	if s.observed == nil {
		s.observed = map[int32]observation{}
	}

	out := make([]connectors.Backlog, len(from))
	for i, c := range from {
		out[i].Count = -1
		number, err := strconv.ParseInt(c.Partition.Attributes[attrPartition], 10, 32)
		if err != nil {
			continue
		}

		partition := int32(number)
		end, ok := ends.Lookup(s.config.Topic, partition)
		if !ok || end.Err != nil {
			continue
		}

		at, ok, err := s.startOf(ctx, adm, topic.id, partition, c)
		if err != nil {
			return nil, err
		}

		if ok {
			out[i].Count = max(0, end.Offset-at)
			out[i].Since = s.waitingSince(ctx, topic, partition, at, end.Offset)
		}
	}

	return out, nil
}

// startOf returns the offset from which the backlog counts. ok is false if it is
// unknown.
func (s *source) startOf(ctx context.Context, adm *kadm.Client, topic kadm.TopicID, partition int32, c connectors.Committed) (offset int64, ok bool, err error) {
	if !c.Position.IsZero() {
		p, err := decodePosition(c.Position)
		return p.offset, err == nil && p.topic == topic, nil
	}

	if s.config.GroupID != "" {
		if offset, _, ok, err = s.committedOffset(ctx, adm, partition); ok || err != nil {
			return offset, ok, err
		}
	}

	if first := s.settings.first; first == "latest" || first == "" && s.config.GroupID == "" {
		return 0, false, nil // the first run decides where it starts
	}

	log, err := s.logBounds(ctx, adm, partition)
	return log.start, err == nil, err
}

// waitingSince returns when the record at offset was written, or slightly earlier.
func (s *source) waitingSince(ctx context.Context, t topicInfo, partition int32, offset, end int64) time.Time {
	now := time.Now()
	last, seen := s.observed[partition]
	next := observation{end: end, at: now, offset: last.offset, since: last.since, readAt: last.readAt}
	defer func() { s.observed[partition] = next }()

	switch {
	case offset >= end:
		return time.Time{}
	case seen && offset >= last.end:
		return last.at // all waiting records arrived after the last measurement
	case !last.since.IsZero() && (offset == last.offset || now.Sub(last.readAt) < timestampAge):
		return last.since
	}

	since, err := s.timestamp(ctx, t, partition, offset)
	if err != nil {
		return time.Time{} // for example, retention deleted the record
	}

	next.offset, next.since, next.readAt = offset, since, now
	return since
}

// A batch begins with its base offset and ends its header with two timestamps.
const (
	batchMagicAt     = 16
	batchTimestampAt = 27
	batchHeaderBytes = 61
)

// timestamp reads the first timestamp of the batch that holds offset. The broker
// sends one whole batch, whatever the limit.
func (s *source) timestamp(ctx context.Context, t topicInfo, partition int32, offset int64) (time.Time, error) {
	client, err := s.sharedClient()
	if err != nil {
		return time.Time{}, err
	}

	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = partition, offset, 1
	asked := kmsg.NewFetchRequestTopic()
	asked.Topic, asked.TopicID, asked.Partitions = s.config.Topic, t.id, []kmsg.FetchRequestTopicPartition{p}
	req := kmsg.NewPtrFetchRequest()
	req.MaxBytes, req.MinBytes, req.Topics = 1, 1, []kmsg.FetchRequestTopic{asked}

	answer, err := client.Broker(int(t.leaders[partition])).Request(ctx, req)
	if err != nil {
		return time.Time{}, err
	}

	resp, ok := answer.(*kmsg.FetchResponse)
	if !ok || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return time.Time{}, errors.New("the response is for another partition")
	}

	got := resp.Topics[0].Partitions[0]
	if err := kerr.ErrorForCode(got.ErrorCode); err != nil {
		return time.Time{}, err
	}

	b := got.RecordBatches
	if len(b) < batchHeaderBytes || b[batchMagicAt] != 2 {
		return time.Time{}, fmt.Errorf("no batch at offset %d", offset)
	}

	return time.UnixMilli(int64(binary.BigEndian.Uint64(b[batchTimestampAt:]))), nil
}
