package kafka

import (
	"errors"
	"math"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// minSessionPartitions is the size of a fetch from which a session is worth one of the broker's slots.
const minSessionPartitions = 16

// fetchSession lets requests and responses name only the partitions that have changed (KIP-227).
type fetchSession struct {
	isWanted  bool
	id, epoch int32               // id is 0 without a session
	known     map[int32]fetchWish // to the broker, once it has answered the last request
}

// newRequest returns a fetch of these partitions. update must follow.
func (s *fetchSession) newRequest(topic string, id [16]byte, asks []*ask) *kmsg.FetchRequest {
	request := kmsg.NewPtrFetchRequest()
	request.SessionID, request.SessionEpoch = s.id, s.epoch
	if s.id == 0 && (!s.isWanted || len(asks) < minSessionPartitions) {
		request.SessionEpoch = -1
	}

	changed := kmsg.NewFetchRequestTopic()
	changed.Topic, changed.TopicID = topic, id
	wanted := make(map[int32]fetchWish, len(asks))
	for _, a := range asks {
		if before, ok := s.known[a.partition]; !ok || before != a.wanted {
			partition := kmsg.NewFetchRequestTopicPartition()
			partition.Partition, partition.FetchOffset = a.partition, a.wanted.offset
			partition.CurrentLeaderEpoch, partition.PartitionMaxBytes = a.wanted.leaderEpoch, a.wanted.maxBytes
			changed.Partitions = append(changed.Partitions, partition)
		}

		wanted[a.partition] = a.wanted
		delete(s.known, a.partition)
	}

	if len(changed.Partitions) > 0 {
		request.Topics = append(request.Topics, changed)
	}

	if len(s.known) > 0 {
		forgotten := kmsg.NewFetchRequestForgottenTopic()
		forgotten.Topic, forgotten.TopicID = topic, id
		for partition := range s.known {
			forgotten.Partitions = append(forgotten.Partitions, partition)
		}

		request.ForgottenTopics = append(request.ForgottenTopics, forgotten)
	}

	s.known = wanted
	return request
}

// update notes the result of a request. isLost means that only the session has failed, so the request can be repeated.
func (s *fetchSession) update(response *kmsg.FetchResponse, err error) (isLost bool) {
	if err == nil && response.SessionID != 0 {
		s.id, s.epoch = response.SessionID, s.epoch%math.MaxInt32+1
		return false
	}

	// A broker that has no free slot answers without a session.
	hadSession := s.id != 0
	s.id, s.epoch, s.known = 0, 0, nil
	return hadSession && (errors.Is(err, kerr.FetchSessionIDNotFound) || errors.Is(err, kerr.InvalidFetchSessionEpoch))
}
