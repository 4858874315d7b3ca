package kafka

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/mqbridge/mqb/internal/combine"
)

// offsetCalls lets the partitions of a source share their requests about offsets. Each request names only the
// partitions that have asked, and has a result for each.
type offsetCalls struct {
	listed    combine.Group[int64, []int32, offsetResults]
	epochs    combine.Group[struct{}, epochQuestion, offsetResults]
	committed combine.Group[struct{}, []int32, offsetResults]
	commits   combine.Group[[16]byte, kmsg.OffsetCommitRequestTopicPartition, offsetResults]
}

type offsetResult struct {
	offset int64
	epoch  int32
	err    error
}

type offsetResults map[int32]offsetResult

// errNoPartition means that the topic was created again, because topics never lose
// partitions.
var errNoPartition = fmt.Errorf("the topic has no partition of this number: %w", kerr.UnknownTopicOrPartition)

func (o offsetResults) of(partition int32) offsetResult {
	if result, ok := o[partition]; ok {
		return result
	}

	return offsetResult{err: errNoPartition}
}

// offsetRequest turns a request into a round of a combine.Group.
func offsetRequest[In any](s *source, send func(context.Context, *kgo.Client, []In, offsetResults) error) func(context.Context, []In) (offsetResults, error) {
	return func(ctx context.Context, inputs []In) (offsetResults, error) {
		client, err := s.sharedClient()
		if err != nil {
			return nil, err
		}

		ctx, cancel := s.withQueryTimeout(ctx)
		defer cancel()

		results := offsetResults{}
		return results, send(ctx, client, inputs, results)
	}
}

func distinct(lists [][]int32) []int32 {
	all := slices.Concat(lists...)
	slices.Sort(all)
	return slices.Compact(all)
}

// Times with a special meaning for listOffsets.
const (
	logEnd   = -1
	logStart = -2
)

// listOffsets returns the first offsets at or after a time in milliseconds, or -1 if there is none.
func (s *source) listOffsets(ctx context.Context, millis int64, partitions ...int32) (offsetResults, error) {
	if len(partitions) == 0 {
		return offsetResults{}, nil
	}

	return s.offsets.listed.Do(ctx, millis, slices.Clone(partitions), offsetRequest(s, func(ctx context.Context, client *kgo.Client, asked [][]int32, results offsetResults) error {
		topic := kmsg.NewListOffsetsRequestTopic()
		topic.Topic = s.config.Topic
		for _, number := range distinct(asked) {
			partition := kmsg.NewListOffsetsRequestTopicPartition()
			partition.Partition, partition.Timestamp = number, millis
			topic.Partitions = append(topic.Partitions, partition)
		}

		request := kmsg.NewPtrListOffsetsRequest()
		request.Topics = append(request.Topics, topic)
		for _, shard := range client.RequestSharded(ctx, request) {
			addListed(results, shard)
		}

		return nil
	}))
}

// addListed adds the result of one broker. Its failure doesn't affect the partitions of the others.
func addListed(results offsetResults, shard kgo.ResponseShard) {
	if response, ok := shard.Resp.(*kmsg.ListOffsetsResponse); ok && shard.Err == nil {
		for _, topic := range response.Topics {
			for _, p := range topic.Partitions {
				results[p.Partition] = offsetResult{offset: p.Offset, err: kerr.ErrorForCode(p.ErrorCode)}
			}
		}
	} else if request, ok := shard.Req.(*kmsg.ListOffsetsRequest); ok {
		for _, topic := range request.Topics {
			for _, p := range topic.Partitions {
				results[p.Partition] = offsetResult{err: shard.Err}
			}
		}
	}
}

func (s *source) listOffset(ctx context.Context, millis int64, partition int32) (int64, error) {
	all, err := s.listOffsets(ctx, millis, partition)
	result := all.of(partition)
	return result.offset, cmp.Or(err, result.err)
}

// offsetRange contains the first and the next offset of a log.
type offsetRange struct{ start, end int64 }

func (s *source) logBounds(ctx context.Context, partition int32) (log offsetRange, err error) {
	if log.start, err = s.listOffset(ctx, logStart, partition); err == nil {
		log.end, err = s.listOffset(ctx, logEnd, partition)
	}

	if err != nil {
		return log, s.wrapError("list offsets", err)
	}

	return log, nil
}

// epochQuestion asks the leader of a partition where an earlier epoch has ended.
type epochQuestion struct{ partition, epoch, leaderEpoch int32 }

// epochEnd returns the offset after the last record of an epoch, or -1 if the leader doesn't know it.
func (s *source) epochEnd(ctx context.Context, question epochQuestion) (int64, error) {
	all, err := s.offsets.epochs.Do(ctx, struct{}{}, question, offsetRequest(s, s.askEpochEnds))
	result := all.of(question.partition)
	if err == nil && result.err == nil && result.epoch != question.epoch {
		err = kerr.UnknownLeaderEpoch // another reader of the partition has asked in this round, so try again
	}

	return result.offset, cmp.Or(err, result.err)
}

func (s *source) askEpochEnds(ctx context.Context, client *kgo.Client, questions []epochQuestion, results offsetResults) error {
	topic := kmsg.NewOffsetForLeaderEpochRequestTopic()
	topic.Topic = s.config.Topic
	for _, question := range questions {
		if _, isAsked := results[question.partition]; !isAsked {
			partition := kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
			partition.Partition, partition.LeaderEpoch, partition.CurrentLeaderEpoch = question.partition, question.epoch, question.leaderEpoch
			topic.Partitions = append(topic.Partitions, partition)
			results[question.partition] = offsetResult{epoch: question.epoch, err: kerr.LeaderNotAvailable}
		}
	}

	request := kmsg.NewPtrOffsetForLeaderEpochRequest()
	request.ReplicaID, request.Topics = -1, append(request.Topics, topic)
	for _, shard := range client.RequestSharded(ctx, request) {
		response, ok := shard.Resp.(*kmsg.OffsetForLeaderEpochResponse)
		if !ok || shard.Err != nil {
			continue
		}

		for _, topic := range response.Topics {
			for _, p := range topic.Partitions {
				results[p.Partition] = offsetResult{offset: p.EndOffset, epoch: results[p.Partition].epoch, err: kerr.ErrorForCode(p.ErrorCode)}
			}
		}
	}

	return nil
}

// committedOffsets returns the offsets of the group. That of a partition without one is negative.
func (s *source) committedOffsets(ctx context.Context, partitions ...int32) (offsetResults, error) {
	all, err := s.offsets.committed.Do(ctx, struct{}{}, slices.Clone(partitions), offsetRequest(s, s.askCommitted))
	if err != nil {
		return nil, s.wrapError("offsets of group "+s.config.GroupID, err)
	}

	return all, nil
}

func (s *source) askCommitted(ctx context.Context, client *kgo.Client, asked [][]int32, results offsetResults) error {
	topic := kmsg.NewOffsetFetchRequestTopic()
	topic.Topic, topic.Partitions = s.config.Topic, distinct(asked)
	for _, partition := range topic.Partitions {
		results[partition] = offsetResult{offset: -1}
	}

	// A transaction that is committing may be about to move an offset.
	request := kmsg.NewPtrOffsetFetchRequest()
	request.Group, request.RequireStable, request.Topics = s.config.GroupID, true, append(request.Topics, topic)
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return err
	}

	for _, topic := range response.Topics {
		for _, p := range topic.Partitions {
			results[p.Partition] = offsetResult{offset: p.Offset, epoch: p.LeaderEpoch, err: kerr.ErrorForCode(p.ErrorCode)}
		}
	}

	if response.ErrorCode == kerr.GroupIDNotFound.Code {
		return nil
	}

	return kerr.ErrorForCode(response.ErrorCode)
}

// commitOffset commits an offset without joining the group. The broker refuses that
// while the group has members.
func (s *source) commitOffset(ctx context.Context, partition int32, p position) error {
	offset := kmsg.NewOffsetCommitRequestTopicPartition()
	offset.Partition, offset.Offset, offset.LeaderEpoch = partition, p.offset, p.epoch
	all, err := s.offsets.commits.Do(ctx, p.topic, offset, offsetRequest(s, func(ctx context.Context, client *kgo.Client, offsets []kmsg.OffsetCommitRequestTopicPartition, results offsetResults) error {
		return s.sendCommits(ctx, client, p.topic, offsets, results)
	}))
	if err := cmp.Or(err, all.of(partition).err); err != nil {
		return s.wrapError("mirror offsets to group "+s.config.GroupID, err)
	}

	return nil
}

// sendCommits doesn't use kadm, which asks for the metadata of all partitions before each commit.
func (s *source) sendCommits(ctx context.Context, client *kgo.Client, id [16]byte, offsets []kmsg.OffsetCommitRequestTopicPartition, results offsetResults) error {
	topic := kmsg.NewOffsetCommitRequestTopic()
	topic.Topic, topic.TopicID = s.config.Topic, id
	for _, offset := range slices.Backward(offsets) {
		if _, hasLater := results[offset.Partition]; !hasLater {
			topic.Partitions = append(topic.Partitions, offset)
			results[offset.Partition] = offsetResult{err: errNoPartition}
		}
	}

	request := kmsg.NewPtrOffsetCommitRequest()
	request.Group, request.Topics = s.config.GroupID, append(request.Topics, topic)
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return err
	}

	for _, topic := range response.Topics {
		for _, p := range topic.Partitions {
			results[p.Partition] = offsetResult{err: kerr.ErrorForCode(p.ErrorCode)}
		}
	}

	return nil
}
