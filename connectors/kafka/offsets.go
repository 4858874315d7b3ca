package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/mqbridge/mqb/internal/lib/combine"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// offsetCalls lets the partitions of a source share their requests about offsets. Each request names only the
// partitions that have asked, and has a result for each.
type offsetCalls struct {
	listed    combine.Group[int64, []ledPartition, offsetResults]
	epochs    combine.Group[struct{}, epochQuestion, offsetResults]
	committed combine.Group[struct{}, []topicPartition, offsetResults]
	commits   combine.Group[struct{}, groupCommit, offsetResults]
}

type offsetResult struct {
	offset int64
	epoch  int32
	err    error
}

type offsetResults map[topicPartition]offsetResult

// errNoPartition means that the topic was created again, because topics never lose
// partitions.
var errNoPartition = fmt.Errorf("the topic has no partition of this number: %w", kerr.UnknownTopicOrPartition)

func (o offsetResults) of(partition topicPartition) offsetResult {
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

// byTopic returns the distinct partitions of each topic.
func byTopic(lists [][]topicPartition) map[string][]int32 {
	all := map[string][]int32{}
	for _, p := range slices.Concat(lists...) {
		all[p.topic] = append(all[p.topic], p.number)
	}

	for topic, numbers := range all {
		slices.Sort(numbers)
		all[topic] = slices.Compact(numbers)
	}

	return all
}

// Times with a special meaning for listOffsets.
const (
	logEnd   = -1
	logStart = -2
)

// ledPartition is a partition with the epoch of its leader, or -1. A deposed leader refuses a request that names it.
type ledPartition struct {
	topicPartition
	leaderEpoch int32
}

// listOffsets returns the first offsets at or after a time in milliseconds, or -1 if there is none.
func (s *source) listOffsets(ctx context.Context, millis int64, partitions ...ledPartition) (offsetResults, error) {
	if len(partitions) == 0 {
		return offsetResults{}, nil
	}

	return s.offsets.listed.Do(ctx, millis, slices.Clone(partitions), offsetRequest(s, func(ctx context.Context, client *kgo.Client, asked [][]ledPartition, results offsetResults) error {
		offsetListing{millis: millis}.send(ctx, client, slices.Concat(asked...), results)
		return nil
	}))
}

// offsetListing is a request for one offset of each partition.
type offsetListing struct {
	millis    int64
	isolation int8 // 1 for committed records
}

// send asks again while a broker doesn't know a leader's epoch. The client chooses the broker, and may choose a deposed one.
func (l offsetListing) send(ctx context.Context, client *kgo.Client, partitions []ledPartition, results offsetResults) {
	epochs := map[topicPartition]int32{}
	for _, p := range partitions {
		if known, ok := epochs[p.topicPartition]; !ok || known < p.leaderEpoch {
			epochs[p.topicPartition] = p.leaderEpoch
		}
	}

	for began := time.Now(); ; {
		for _, shard := range client.RequestSharded(ctx, l.newRequest(epochs)) {
			addListed(results, shard)
		}

		maps.DeleteFunc(epochs, func(p topicPartition, _ int32) bool { return !errors.Is(results[p].err, kerr.UnknownLeaderEpoch) })
		if len(epochs) == 0 || time.Since(began) > unreachableAfter || wait.Sleep(ctx, fetchWait/2) != nil {
			return
		}
	}
}

func (l offsetListing) newRequest(epochs map[topicPartition]int32) *kmsg.ListOffsetsRequest {
	request := kmsg.NewPtrListOffsetsRequest()
	request.IsolationLevel = l.isolation
	for name, numbers := range byTopic([][]topicPartition{slices.Collect(maps.Keys(epochs))}) {
		topic := kmsg.ListOffsetsRequestTopic{Topic: name}
		for _, number := range numbers {
			partition := kmsg.NewListOffsetsRequestTopicPartition()
			partition.Partition, partition.Timestamp, partition.CurrentLeaderEpoch = number, l.millis, epochs[topicPartition{name, number}]
			topic.Partitions = append(topic.Partitions, partition)
		}

		request.Topics = append(request.Topics, topic)
	}

	return request
}

// addListed adds the result of one broker. Its failure doesn't affect the partitions of the others.
func addListed(results offsetResults, shard kgo.ResponseShard) {
	if response, ok := shard.Resp.(*kmsg.ListOffsetsResponse); ok && shard.Err == nil {
		for _, topic := range response.Topics {
			for _, p := range topic.Partitions {
				results[topicPartition{topic.Topic, p.Partition}] = offsetResult{offset: p.Offset, err: kerr.ErrorForCode(p.ErrorCode)}
			}
		}
	} else if request, ok := shard.Req.(*kmsg.ListOffsetsRequest); ok {
		for _, topic := range request.Topics {
			for _, p := range topic.Partitions {
				results[topicPartition{topic.Topic, p.Partition}] = offsetResult{err: shard.Err}
			}
		}
	}
}

func (s *source) listOffset(ctx context.Context, millis int64, partition ledPartition) (int64, error) {
	all, err := s.listOffsets(ctx, millis, partition)
	result := all.of(partition.topicPartition)
	return result.offset, cmp.Or(err, result.err)
}

// offsetRange contains the first and the next offset of a log.
type offsetRange struct{ start, end int64 }

func (s *source) logBounds(ctx context.Context, partition ledPartition) (log offsetRange, err error) {
	if log.start, err = s.listOffset(ctx, logStart, partition); err == nil {
		log.end, err = s.listOffset(ctx, logEnd, partition)
	}

	if err != nil {
		return log, s.wrapTopicError(partition.topic, "list offsets", err)
	}

	return log, nil
}

// epochQuestion asks the leader of a partition where an earlier epoch has ended.
type epochQuestion struct {
	partition          topicPartition
	epoch, leaderEpoch int32
}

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
	topics := map[string][]kmsg.OffsetForLeaderEpochRequestTopicPartition{}
	for _, question := range questions {
		if _, isAsked := results[question.partition]; !isAsked {
			partition := kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
			partition.Partition, partition.LeaderEpoch, partition.CurrentLeaderEpoch = question.partition.number, question.epoch, question.leaderEpoch
			topics[question.partition.topic] = append(topics[question.partition.topic], partition)
			results[question.partition] = offsetResult{epoch: question.epoch, err: kerr.LeaderNotAvailable}
		}
	}

	request := kmsg.NewPtrOffsetForLeaderEpochRequest()
	request.ReplicaID = -1
	for name, partitions := range topics {
		request.Topics = append(request.Topics, kmsg.OffsetForLeaderEpochRequestTopic{Topic: name, Partitions: partitions})
	}

	for _, shard := range client.RequestSharded(ctx, request) {
		response, ok := shard.Resp.(*kmsg.OffsetForLeaderEpochResponse)
		if !ok || shard.Err != nil {
			continue
		}

		for _, topic := range response.Topics {
			for _, p := range topic.Partitions {
				asked := topicPartition{topic.Topic, p.Partition}
				results[asked] = offsetResult{offset: p.EndOffset, epoch: results[asked].epoch, err: kerr.ErrorForCode(p.ErrorCode)}
			}
		}
	}

	return nil
}

// committedOffsets returns the offsets of the group. That of a partition without one is negative.
func (s *source) committedOffsets(ctx context.Context, partitions ...topicPartition) (offsetResults, error) {
	all, err := s.offsets.committed.Do(ctx, struct{}{}, slices.Clone(partitions), offsetRequest(s, s.askCommitted))
	if err != nil {
		return nil, s.wrapError("offsets of group "+s.config.GroupID, err)
	}

	return all, nil
}

func (s *source) askCommitted(ctx context.Context, client *kgo.Client, asked [][]topicPartition, results offsetResults) error {
	if err := s.confirmCoordinator(ctx, client, s.config.GroupID); err != nil {
		return err
	}

	request := kmsg.NewPtrOffsetFetchRequest()
	request.Group, request.RequireStable = s.config.GroupID, true // a transaction may be about to move an offset
	for name, numbers := range byTopic(asked) {
		request.Topics = append(request.Topics, kmsg.OffsetFetchRequestTopic{Topic: name, Partitions: numbers})
		for _, number := range numbers {
			results[topicPartition{name, number}] = offsetResult{offset: -1}
		}
	}

	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return err
	}

	for _, topic := range response.Topics {
		for _, p := range topic.Partitions {
			results[topicPartition{topic.Topic, p.Partition}] = offsetResult{offset: p.Offset, epoch: p.LeaderEpoch, err: kerr.ErrorForCode(p.ErrorCode)}
		}
	}

	if response.ErrorCode == kerr.GroupIDNotFound.Code {
		return nil
	}

	return kerr.ErrorForCode(response.ErrorCode)
}

// groupCommit is the position of a partition.
type groupCommit struct {
	partition topicPartition
	at        position
}

// commitOffset commits an offset without joining the group. The broker refuses that
// while the group has members.
func (s *source) commitOffset(ctx context.Context, partition topicPartition, at position) error {
	all, err := s.offsets.commits.Do(ctx, struct{}{}, groupCommit{partition, at}, offsetRequest(s, s.sendCommits))
	if err := cmp.Or(err, all.of(partition).err); err != nil {
		return s.wrapTopicError(partition.topic, "mirror offsets to group "+s.config.GroupID, err)
	}

	return nil
}

// sendCommits doesn't use kadm, which asks for the metadata of all partitions before each commit.
func (s *source) sendCommits(ctx context.Context, client *kgo.Client, commits []groupCommit, results offsetResults) error {
	request := kmsg.NewPtrOffsetCommitRequest()
	request.Group = s.config.GroupID
	indexes, names := map[topicRef]int{}, map[[16]byte]string{}
	for _, commit := range slices.Backward(commits) {
		if _, hasLater := results[commit.partition]; hasLater {
			continue
		}

		topic := topicRef{commit.partition.topic, commit.at.topic}
		if _, ok := indexes[topic]; !ok {
			indexes[topic], names[topic.id] = len(request.Topics), topic.name
			request.Topics = append(request.Topics, kmsg.OffsetCommitRequestTopic{Topic: topic.name, TopicID: topic.id})
		}

		offset, offsets := kmsg.NewOffsetCommitRequestTopicPartition(), &request.Topics[indexes[topic]].Partitions
		offset.Partition, offset.Offset, offset.LeaderEpoch = commit.partition.number, commit.at.offset, commit.at.epoch
		*offsets, results[commit.partition] = append(*offsets, offset), offsetResult{err: errNoPartition}
	}

	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return err
	}

	for _, topic := range response.Topics {
		for _, p := range topic.Partitions {
			results[topicPartition{cmp.Or(topic.Topic, names[topic.TopicID]), p.Partition}] = offsetResult{err: kerr.ErrorForCode(p.ErrorCode)}
		}
	}

	return nil
}
