package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/lists"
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
	names := lists.Map(from, func(c connectors.Committed) string { return s.topicOf(c.Partition) })
	topics, err := s.describeTopics(ctx, distinct([][]string{names}))
	if err == nil && s.topics.isSingle() {
		err = topics[s.topics.names[0]].err
	}

	if err != nil {
		return nil, err
	}

	starts, err := s.backlogStarts(ctx, topics, from)
	if err != nil {
		return nil, err
	}

	ends, err := s.listOffsets(ctx, logEnd, topics.withEpochs(slices.Collect(maps.Keys(starts)))...)
	if err != nil {
		return nil, s.wrapError("list offsets", err)
	}

	s.observe(ctx, topics, starts, ends)
	out := make([]connectors.Backlog, len(from))
	for i, c := range from {
		out[i].Count = -1
		partition, _ := s.locate(c.Partition) // otherwise it has no end
		start, isKnown := starts[partition]
		if at, err := decodePosition(c.Position); err == nil { // a partition may be listed with several positions
			start, isKnown = at.offset, isSameTopic(at.topic, topics[partition.topic].id)
		}

		if isKnown && ends.of(partition).err == nil {
			out[i].Count, out[i].Since = max(0, ends[partition].offset-start), s.observed[partition].waitingSince
		}
	}

	return out, nil
}

// backlogStarts returns the offsets from which the backlogs count, as far as they are known.
func (s *source) backlogStarts(ctx context.Context, topics topicResults, from []connectors.Committed) (map[topicPartition]int64, error) {
	starts := make(map[topicPartition]int64, len(from))
	var unread []topicPartition
	for _, c := range from {
		switch partition, err := s.locate(c.Partition); {
		case err != nil || topics[partition.topic].err != nil:
		case c.Position.IsZero():
			unread = append(unread, partition)
		default:
			if at, err := decodePosition(c.Position); err == nil && isSameTopic(at.topic, topics[partition.topic].id) {
				starts[partition] = at.offset
			}
		}
	}

	add := func(found offsetResults) {
		unread = slices.DeleteFunc(unread, func(partition topicPartition) bool {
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

	earliest, err := s.listOffsets(ctx, logStart, topics.withEpochs(unread)...)
	if err != nil {
		return nil, s.wrapError("list offsets", err)
	}

	add(earliest)
	return starts, nil
}

// observe notes when the first waiting record of each partition was written, or an earlier time.
func (s *source) observe(ctx context.Context, topics topicResults, starts map[topicPartition]int64, ends offsetResults) {
	now, before := time.Now(), s.observed
	s.observed = make(map[topicPartition]observation, len(starts))

	var outdated []topicPartition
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

	slices.SortFunc(outdated, func(a, b topicPartition) int { return s.observed[a].readAt.Compare(s.observed[b].readAt) })
	for _, partition := range outdated[:min(len(outdated), maxTimestampReads)] {
		next := s.observed[partition]
		next.offset, next.readAt = starts[partition], now
		next.waitingSince, _ = s.timestamp(ctx, topics[partition.topic].topicInfo, partition, next.offset) // for example, retention deleted the record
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
func (s *source) timestamp(ctx context.Context, t topicInfo, partition topicPartition, offset int64) (time.Time, error) {
	client, err := s.sharedClient()
	if err != nil {
		return time.Time{}, err
	}

	ctx, cancel := s.withQueryTimeout(ctx)
	defer cancel()

	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = partition.number, offset, 1
	asked := kmsg.NewFetchRequestTopic()
	asked.Topic, asked.TopicID, asked.Partitions = partition.topic, t.id, []kmsg.FetchRequestTopicPartition{p}
	req := kmsg.NewPtrFetchRequest()
	req.MaxBytes, req.MinBytes, req.Topics = 1, 1, []kmsg.FetchRequestTopic{asked}

	answer, err := client.Broker(int(t.leaders[partition.number].id)).Request(ctx, req)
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
