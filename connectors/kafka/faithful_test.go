package kafka

import (
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/faithful"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func faithfully(_ *Config, spec *route.Spec) { spec.FaithfulCopy = true }

// randomRecords has only what a copy keeps. TestTimesAndHeadersThatACopyLosesAreCounted pins the rest.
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

func TestTimesAndHeadersThatACopyLosesAreCounted(t *testing.T) {
	// The client multiplies the milliseconds of a record in this way.
	timeOf := func(millis int64) time.Time { return time.Unix(0, millis*int64(time.Millisecond)) }

	for _, c := range []struct {
		millis       int64
		header, lost string
	}{
		{maxTimestamp, "a", ""},
		{maxTimestamp + 1, "a", "timestamp"},
		{1_799_218_212_383_000, "a", "timestamp"},
		{1, metaTombstone, metaTombstone},
		{1, metaSource + "topic", metaSource + "topic"},
	} {
		claim := connectors.Claim{Dropped: new(connectors.DroppedFields), Log: slog.New(slog.DiscardHandler)}
		r, batch := &reader{losses: faithful.NewLosses(claim)}, message.NewBatch()
		batch.Append(nil, 0, 1)
		r.appendProperties(batch, &kgo.Record{Timestamp: timeOf(c.millis), Headers: []kgo.RecordHeader{{Key: c.header}}})

		want := map[string]int64{c.lost: 1}
		delete(want, "")

		millis, hasTime := faithful.Number(batch, 0, faithful.Timestamp)
		if got := claim.Dropped.Counts(); !maps.Equal(got, want) || hasTime == (c.lost == "timestamp") || hasTime && millis != c.millis {
			t.Errorf("%+v: got the time %d, and dropped %v", c, millis, got)
		}
	}
}
