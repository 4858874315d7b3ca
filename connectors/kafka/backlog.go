package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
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
	// waitingSince is zero if no record waits, or if its time is unknown.
	waitingSince time.Time
	// offset is that of the last record whose timestamp was read, at readAt.
	offset int64
	readAt time.Time
}

// maxTimestampReads bounds the timestamps that one measurement reads. Thousands of partitions that are behind take turns.
const maxTimestampReads = 16

// Backlogs implements connectors.Backlogger. It sends a few requests for all partitions, and one for
// the timestamp of some that do not keep up.
func (s *source) Backlogs(ctx context.Context, from []connectors.Committed) ([]connectors.Backlog, error) {
	topic, err := s.describeTopic(ctx)
	if err != nil {
		return nil, err
	}

	starts, err := s.backlogStarts(ctx, topic.id, from)
	if err != nil {
		return nil, err
	}

	ends, err := s.listOffsets(ctx, logEnd, slices.Collect(maps.Keys(starts))...)
	if err != nil {
		return nil, s.wrapError("list offsets", err)
	}

	s.observe(ctx, topic, starts, ends)
	out := make([]connectors.Backlog, len(from))
	for i, c := range from {
		out[i].Count = -1
		partition := partitionNumber(c.Partition)
		start, isKnown := starts[partition]
		if at, err := decodePosition(c.Position); err == nil { // a partition may be listed with several positions
			start, isKnown = at.offset, at.topic == topic.id
		}

		if isKnown && ends.of(partition).err == nil {
			out[i].Count, out[i].Since = max(0, ends[partition].offset-start), s.observed[partition].waitingSince
		}
	}

	return out, nil
}

// partitionNumber returns -1 if the partition has none.
func partitionNumber(p connectors.Partition) int32 {
	number, err := strconv.ParseInt(p.Attributes[attrPartition], 10, 32)
	if err != nil {
		return -1
	}

	return int32(number)
}

// backlogStarts returns the offsets from which the backlogs count, as far as they are known.
func (s *source) backlogStarts(ctx context.Context, topic kadm.TopicID, from []connectors.Committed) (map[int32]int64, error) {
	starts := make(map[int32]int64, len(from))
	var unread []int32
	for _, c := range from {
		switch partition := partitionNumber(c.Partition); {
		case partition < 0:
		case c.Position.IsZero():
			unread = append(unread, partition)
		default:
			if at, err := decodePosition(c.Position); err == nil && at.topic == topic {
				starts[partition] = at.offset
			}
		}
	}

	add := func(found offsetResults) {
		unread = slices.DeleteFunc(unread, func(partition int32) bool {
			result := found.of(partition)
			if result.err == nil && result.offset >= 0 {
				starts[partition] = result.offset
			}

			return result.err != nil || result.offset >= 0
		})
	}

	if s.config.GroupID != "" && len(unread) > 0 {
		committed, err := s.committedOffsets(ctx, unread...)
		if err != nil {
			return nil, err
		}

		add(committed)
	}

	if first := s.settings.first; len(unread) == 0 || first == "latest" || first == "" && s.config.GroupID == "" {
		return starts, nil // the first run decides where it starts
	}

	earliest, err := s.listOffsets(ctx, logStart, unread...)
	if err != nil {
		return nil, s.wrapError("list offsets", err)
	}

	add(earliest)
	return starts, nil
}

// observe notes when the first waiting record of each partition was written, or an earlier time.
func (s *source) observe(ctx context.Context, topic topicInfo, starts map[int32]int64, ends offsetResults) {
	now, before := time.Now(), s.observed
	s.observed = make(map[int32]observation, len(starts))

	var outdated []int32
	for partition, offset := range starts {
		end := ends.of(partition)
		if end.err != nil {
			continue
		}

		last, wasSeen := before[partition]
		next := last
		next.end, next.at = end.offset, now
		switch {
		case offset >= end.offset:
			next.waitingSince = time.Time{}
		case wasSeen && offset >= last.end:
			next.waitingSince = last.at // all waiting records arrived after the last measurement
		case last.waitingSince.IsZero() || offset != last.offset && now.Sub(last.readAt) >= timestampAge:
			outdated = append(outdated, partition)
		}

		s.observed[partition] = next
	}

	slices.SortFunc(outdated, func(a, b int32) int { return s.observed[a].readAt.Compare(s.observed[b].readAt) })
	for _, partition := range outdated[:min(len(outdated), maxTimestampReads)] {
		next := s.observed[partition]
		next.offset, next.readAt = starts[partition], now
		next.waitingSince, _ = s.timestamp(ctx, topic, partition, next.offset) // for example, retention deleted the record
		s.observed[partition] = next
	}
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

	ctx, cancel := s.withQueryTimeout(ctx)
	defer cancel()

	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = partition, offset, 1
	asked := kmsg.NewFetchRequestTopic()
	asked.Topic, asked.TopicID, asked.Partitions = s.config.Topic, t.id, []kmsg.FetchRequestTopicPartition{p}
	req := kmsg.NewPtrFetchRequest()
	req.MaxBytes, req.MinBytes, req.Topics = 1, 1, []kmsg.FetchRequestTopic{asked}

	answer, err := client.Broker(int(t.leaders[partition].id)).Request(ctx, req)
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
