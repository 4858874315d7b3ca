package kafka

import (
	"context"
	"errors"
	"hash/crc32"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/mqbridge/mqb/internal/lib/wait"
)

// The library has one transactional id for each client. A client for each Swap would make the start of a thousand
// partitions take minutes, so the store sends the requests of its transactions itself.

// pinnedVersions keeps requests to the versions that name topics, and in which the client adds partitions to a
// transaction. All brokers have them.
func pinnedVersions() kgo.Opt {
	versions := kversion.Stable()
	for key, last := range map[kmsg.Key]int16{kmsg.Fetch: 12, kmsg.Produce: 11, kmsg.AddPartitionsToTxn: 3, kmsg.EndTxn: 4} {
		versions.SetMaxKeyVersion(key.Int16(), last)
	}

	return kgo.MaxVersions(versions)
}

// takenID is a transactional id with the producer that the brokers accept for it, until it is taken again.
type takenID struct {
	name     string
	producer int64
	epoch    int16
}

// noTransaction stands for a producer without an id.
var noTransaction = takenID{producer: -1, epoch: -1}

// takeID aborts the open transaction of an id, and makes all later requests of its previous user fail.
func (s *Store) takeID(ctx context.Context, name string) (takenID, error) {
	request := kmsg.NewPtrInitProducerIDRequest()
	request.TransactionalID = &name
	request.TransactionTimeoutMillis = int32(swapTimeout.Milliseconds())
	for tries := 0; ; tries++ {
		response, err := request.RequestWith(ctx, s.client)
		if err != nil {
			return takenID{}, err
		}

		// The brokers may still be completing the transaction, or creating their own topic.
		if err := kerr.ErrorForCode(response.ErrorCode); !kerr.IsRetriable(err) && !errors.Is(err, kerr.ConcurrentTransactions) {
			return takenID{name, response.ProducerID, response.ProducerEpoch}, err
		}

		if err := wait.Sleep(ctx, min(Backoff(tries), markerWait/10)); err != nil {
			return takenID{}, errors.Join(kerr.ErrorForCode(response.ErrorCode), err)
		}
	}
}

// abortTimeout bounds the abort of a Swap, which also follows a cancel.
const abortTimeout = 2 * time.Second

// commitIf writes a message in the first transaction of an id. It commits only if check, which gets the place of the
// message, returns nil.
func (s *Store) commitIf(ctx context.Context, id takenID, message *kgo.Record, check func(barrier) error) error {
	found, err := s.findLeaders(ctx, message.Partition)
	if err != nil {
		return err
	}

	written, err := s.send(ctx, found[message.Partition].Leader, id, message)
	if err == nil {
		err = check(written)
	}

	if err != nil {
		if !IsFenced(err) {
			aborting, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
			defer cancel()
			_, _ = s.takeID(aborting, id.name) // or the record would be locked until the transaction times out
		}

		return err
	}

	request := kmsg.NewPtrEndTxnRequest()
	request.TransactionalID, request.ProducerID, request.ProducerEpoch, request.Commit = id.name, id.producer, id.epoch, true
	response, err := request.RequestWith(ctx, s.client)
	if err != nil {
		return err
	}

	return kerr.ErrorForCode(response.ErrorCode)
}

// send begins a transaction with one message.
func (s *Store) send(ctx context.Context, leader int32, id takenID, message *kgo.Record) (barrier, error) {
	if err := s.addPartition(ctx, id, message.Partition); err != nil {
		return barrier{}, err
	}

	results, err := s.produce(ctx, leader, id, message)
	if err != nil {
		return barrier{}, err
	}

	return results.barrierOf(message.Partition)
}

var errNoResult = errors.New("the response lacks the partition")

func (s *Store) addPartition(ctx context.Context, id takenID, partition int32) error {
	topic := kmsg.NewAddPartitionsToTxnRequestTopic()
	topic.Topic, topic.Partitions = s.names.topic(), []int32{partition}
	request := kmsg.NewPtrAddPartitionsToTxnRequest()
	request.TransactionalID, request.ProducerID, request.ProducerEpoch = id.name, id.producer, id.epoch
	request.Topics = append(request.Topics, topic)

	response, err := request.RequestWith(ctx, s.client)
	if err != nil {
		return err
	}

	if len(response.Topics) != 1 || len(response.Topics[0].Partitions) != 1 {
		return errNoResult
	}

	return kerr.ErrorForCode(response.Topics[0].Partitions[0].ErrorCode)
}

// produce writes each message to its own partition. It returns when all replicas in sync have them.
func (s *Store) produce(ctx context.Context, leader int32, id takenID, messages ...*kgo.Record) (produced, error) {
	topic := kmsg.NewProduceRequestTopic()
	topic.Topic = s.names.topic()
	for _, message := range messages {
		partition := kmsg.NewProduceRequestTopicPartition()
		partition.Partition, partition.Records = message.Partition, encodeBatch(id, message, time.Now())
		topic.Partitions = append(topic.Partitions, partition)
	}

	request := kmsg.NewPtrProduceRequest()
	request.Acks, request.TimeoutMillis, request.Topics = -1, int32(swapTimeout.Milliseconds()), append(request.Topics, topic)
	if id != noTransaction {
		request.TransactionID = &id.name
	}

	// In a transaction, brokers recognize a request that is sent again by its sequence number.
	response, err := request.RequestWith(ctx, retrying{s.client.Broker(int(leader))})
	if err != nil {
		return produced{}, err
	}

	if len(response.Topics) != 1 {
		return produced{}, errNoResult
	}

	return produced{leader, response.Topics[0].Partitions}, nil
}

// produced is the answer of a leader to produce.
type produced struct {
	leader     int32
	partitions []kmsg.ProduceResponseTopicPartition
}

// barrierOf returns the place of the message in a partition, or why it was refused.
func (p produced) barrierOf(partition int32) (barrier, error) {
	for _, result := range p.partitions {
		if result.Partition == partition && (result.ErrorCode != 0 || result.BaseOffset >= 0) {
			return barrier{end: result.BaseOffset + 1, broker: p.leader}, kerr.ErrorForCode(result.ErrorCode)
		}
	}

	return barrier{}, errNoResult
}

// retrying sends a request again if its connection breaks.
type retrying struct{ broker *kgo.Broker }

// Request implements kmsg.Requestor.
func (r retrying) Request(ctx context.Context, request kmsg.Request) (kmsg.Response, error) {
	return r.broker.RetriableRequest(ctx, request)
}

// These are facts of the format of a record batch.
const (
	batchMagic       = 2
	transactionalBit = 1 << 4
	// The length counts from lengthEnd, and the checksum from checksumEnd.
	lengthEnd, checksumEnd = 12, 21
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// encodeBatch returns the first record batch of a producer.
func encodeBatch(id takenID, message *kgo.Record, now time.Time) []byte {
	record := kmsg.Record{Key: message.Key, Value: message.Value}
	record.Length = int32(len(record.AppendTo(nil)) - 1) // a length of 0 takes one byte

	batch := kmsg.RecordBatch{
		PartitionLeaderEpoch: -1, Magic: batchMagic, Attributes: transactionalBit,
		FirstTimestamp: now.UnixMilli(), MaxTimestamp: now.UnixMilli(),
		ProducerID: id.producer, ProducerEpoch: id.epoch, NumRecords: 1, Records: record.AppendTo(nil),
	}
	if id == noTransaction {
		batch.Attributes, batch.FirstSequence = 0, -1
	}

	encoded := batch.AppendTo(nil)
	batch.Length, batch.CRC = int32(len(encoded)-lengthEnd), int32(crc32.Checksum(encoded[checksumEnd:], castagnoli)) // #nosec G115 -- the format has it signed
	return batch.AppendTo(encoded[:0])
}
