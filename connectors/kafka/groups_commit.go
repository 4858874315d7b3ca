package kafka

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	ckpt "github.com/mqbridge/mqb/checkpoint/kafka"
	"github.com/mqbridge/mqb/connectors"
	dial "github.com/mqbridge/mqb/internal/dial/kafka"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// followMark begins the metadata of an offset that follows. The rest says what was translated. A group follows only while
// all its offsets in the route's topics have this mark, so a hand-over or a consumer's commit ends that.
const followMark = "mqb.follows:"

const (
	// commitTimeout is how long the commit of a frozen node can keep a group's consumers from starting.
	commitTimeout = 10 * time.Second
	// commitPatience bounds the tries of a commit. Another node may take the group's transactional id, and a new cluster
	// creates its topic of offsets at the first request.
	commitPatience = time.Minute
)

var errGroupChanged = errors.New("the group has changed during the hand-over")

// newCommitClient returns a client that keeps to the first protocol of transactions, which all brokers have.
func (s *sink) newCommitClient() (*kgo.Client, error) {
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(kmsg.TxnOffsetCommit.Int16(), 3)
	versions.SetMaxKeyVersion(kmsg.EndTxn.Int16(), 4)
	return dial.Client(s.settings.dial, kgo.MaxVersions(versions))
}

// commit stores the translated offsets of a group, unless its own offsets in the target have changed since the survey.
//
// Kafka can't compare offsets. So each commit first takes the group's transactional id, then looks at the offsets, and then
// writes them in a transaction. A node that froze after its look has lost the id to the hand-over. One that froze before
// it sees the hand-over's offsets.
func (s *survey) commit(ctx context.Context, client *kgo.Client, group *surveyedGroup) (err error) {
	request := s.newCommit(group)
	ctx, cancel := context.WithTimeout(ctx, commitPatience)
	defer cancel()

	for tries := 0; len(request.Topics) > 0; tries++ {
		if err = s.tryCommit(ctx, client, request); !ckpt.IsFenced(err) && !kerr.IsRetriable(err) || wait.Sleep(ctx, ckpt.Backoff(tries+3)) != nil {
			break
		}
	}

	if err == nil || errors.Is(err, errGroupChanged) || errors.As(err, new(*connectors.Error)) {
		return err
	}

	return s.sink.wrapError("commit the offsets of group "+group.Name, err)
}

func (s *survey) newCommit(group *surveyedGroup) *kmsg.TxnOffsetCommitRequest {
	request := kmsg.NewPtrTxnOffsetCommitRequest()
	sum := sha256.Sum256([]byte(group.Name))
	request.Group, request.TransactionalID = group.Name, fmt.Sprintf("%sgroup-%x", s.sink.config.stateNames().IDPrefix, sum[:12])
	for _, place := range group.places {
		if place.translated < 0 {
			continue
		}

		if n := len(request.Topics); n == 0 || request.Topics[n-1].Topic != place.inTarget.Topic {
			request.Topics = append(request.Topics, kmsg.TxnOffsetCommitRequestTopic{Topic: place.inTarget.Topic})
		}

		topic := &request.Topics[len(request.Topics)-1]
		topic.Partitions = append(topic.Partitions, kmsg.TxnOffsetCommitRequestTopicPartition{
			Partition: place.inTarget.Partition, Offset: place.translated, LeaderEpoch: -1, Metadata: &place.metadata,
		})
	}

	return request
}

func (s *survey) tryCommit(ctx context.Context, client *kgo.Client, request *kmsg.TxnOffsetCommitRequest) error {
	if err := takeGroupID(ctx, client, request); err != nil {
		return err
	}

	now, err := s.target.readOffsets(ctx, false, request.Group)
	if err != nil {
		return err
	}

	// A hand-over may find its own offsets, if only the answer to its last try was lost. The next call then succeeds.
	if !maps.Equal(s.ownOffsets(now[request.Group].Fetched), s.ownOffsets(s.target.offsets[request.Group].Fetched)) {
		return errGroupChanged
	}

	if err = sendOffsets(ctx, client, request); ckpt.IsFenced(err) || err == nil && s.purpose == following {
		return err
	}

	// This aborts a transaction that has failed, or waits until consumers see one that is committed.
	return cmp.Or(err, takeGroupID(ctx, client, request))
}

// takeGroupID ends the open transaction of the request's id, and sets the producer that the brokers accept for it from now on.
func takeGroupID(ctx context.Context, client *kgo.Client, request *kmsg.TxnOffsetCommitRequest) error {
	take := kmsg.NewPtrInitProducerIDRequest()
	take.TransactionalID, take.TransactionTimeoutMillis = &request.TransactionalID, int32(commitTimeout.Milliseconds())
	for tries := 0; ; tries++ {
		response, err := take.RequestWith(ctx, client)
		if err != nil {
			return err
		}

		request.ProducerID, request.ProducerEpoch, err = response.ProducerID, response.ProducerEpoch, kerr.ErrorForCode(response.ErrorCode)
		if !kerr.IsRetriable(err) && !errors.Is(err, kerr.ConcurrentTransactions) || wait.Sleep(ctx, ckpt.Backoff(tries)) != nil {
			return err
		}
	}
}

func sendOffsets(ctx context.Context, client *kgo.Client, request *kmsg.TxnOffsetCommitRequest) error {
	id, producer, epoch := request.TransactionalID, request.ProducerID, request.ProducerEpoch
	added, err := (&kmsg.AddOffsetsToTxnRequest{TransactionalID: id, ProducerID: producer, ProducerEpoch: epoch, Group: request.Group}).RequestWith(ctx, client)
	if err == nil {
		err = kerr.ErrorForCode(added.ErrorCode)
	}

	if err != nil {
		return err
	}

	written, err := request.RequestWith(ctx, client)
	if err != nil {
		return err
	}

	for _, topic := range written.Topics {
		for _, partition := range topic.Partitions {
			if err := kerr.ErrorForCode(partition.ErrorCode); err != nil {
				return err
			}
		}
	}

	ended, err := (&kmsg.EndTxnRequest{TransactionalID: id, ProducerID: producer, ProducerEpoch: epoch, Commit: true}).RequestWith(ctx, client)
	if err != nil {
		return err
	}

	return kerr.ErrorForCode(ended.ErrorCode)
}
