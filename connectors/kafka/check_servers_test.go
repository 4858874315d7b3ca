//go:build servers

package kafka

import (
	"encoding/binary"
	"hash/crc32"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/mqbridge/mqb/internal/kafka/copycheck"
	"github.com/mqbridge/mqb/internal/kafka/kafkatopic"
	"github.com/mqbridge/mqb/test/harness"
)

// Hazard: the client turns a time in microseconds into any other time, and a check takes the record for expired.
func TestACheckSeesATimeBeyondTheClientsRangeInTheFuture(t *testing.T) {
	t.Parallel()
	b := harness.Kafka(t)
	topic := b.Topic(t, 1, kafkatopic.MaxTimeAhead, kafkatopic.Unlimited)
	source := newTestSource(t, b, topic)
	info, err := source.describeNamed(t.Context(), topic)
	succeed(t, err)

	const micros = 1_799_218_212_383_000
	record := kmsg.Record{Length: 7, Value: []byte("v")}
	batch := kmsg.RecordBatch{Magic: 2, FirstTimestamp: micros, MaxTimestamp: micros, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, NumRecords: 1, Records: record.AppendTo(nil)}
	raw := batch.AppendTo(nil)
	binary.BigEndian.PutUint32(raw[batchLengthAt:], uint32(len(raw)-12))
	binary.BigEndian.PutUint32(raw[17:], crc32.Checksum(raw[21:], crc32.MakeTable(crc32.Castagnoli)))

	request := kmsg.NewPtrProduceRequest()
	request.Acks, request.TimeoutMillis = -1, 30_000
	request.Topics = []kmsg.ProduceRequestTopic{{Topic: topic, TopicID: info.id, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: raw}}}}
	response, err := request.RequestWith(t.Context(), b.Client(t).SeedBrokers()[0])
	succeed(t, err)
	succeed(t, kerr.ErrorForCode(response.Topics[0].Partitions[0].ErrorCode))

	listing, err := source.Topics(t.Context(), nil)
	succeed(t, err)
	records, err := listing.Topics[topic].Logs[0].Open(0, &copycheck.Digester{}).Next(t.Context(), nil)
	if err != nil || len(records) != 1 || records[0].Time < time.Now().AddDate(300, 0, 0).UnixMilli() {
		t.Errorf("got %+v, %v", records, err)
	}
}
