package kafka

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func faithfully(_ *Config, spec *route.Spec) { spec.FaithfulCopy = true }

func randomRecords(topic string, partitions int32, n int) (records []*kgo.Record) {
	random := rand.New(rand.NewPCG(26, 1))
	value := func() []byte {
		return [][]byte{nil, {}, []byte("same"), []byte("two\nlines"), {0, 0xff, byte(random.Uint32())}, fmt.Append(nil, random.Int())}[random.IntN(6)]
	}

	for range n {
		millis := []int64{noTimestamp, 0, random.Int64N(1_700_000_000_000)}[min(random.IntN(10), 2)]
		record := &kgo.Record{Topic: topic, Partition: random.Int32N(partitions), Key: value(), Value: value(), Timestamp: time.UnixMilli(millis)}
		for range random.IntN(6) {
			name := []string{"", "a", "a", "größe", headerID, route.IDKey}[random.IntN(6)]
			record.Headers = append(record.Headers, kgo.RecordHeader{Key: name, Value: value()})
		}

		records = append(records, record)
	}

	return records
}

func TestPropertiesAllocateNothing(t *testing.T) {
	s, claim := newTestSink(t, "127.0.0.1:1", "orders", faithfully), sinkClaim()
	claim.Spec = s.spec
	w, r, batch := newWriter(s, claim), &reader{placement: "1/4"}, message.NewBatch()
	defer w.Close()

	records := randomRecords("orders", 1, 100)
	allocations := testing.AllocsPerRun(10, func() {
		batch.Clear()
		for k, record := range records {
			batch.Append(record.Value, int64(k), int64(k+1))
			r.appendProperties(batch, record)
		}

		w.makeRecords(batch, 0, batch.Len())
		w.setProperties(batch, 0)
	})
	if allocations > 0 || w.records[99].Partition != 1 {
		t.Errorf("%v allocations, partition %d", allocations, w.records[99].Partition)
	}
}
