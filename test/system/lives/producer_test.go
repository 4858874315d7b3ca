//go:build servers

package lives

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
)

var (
	codecNames = []string{"none", "gzip", "snappy", "lz4", "zstd"}
	codecs     = []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()}
)

// newRecord returns a record that equals no other.
func (l *life) newRecord(partition int, key string) *kgo.Record {
	l.written++
	return &kgo.Record{Partition: int32(partition), Key: []byte(key), Value: fmt.Append(nil, "v", l.written), Timestamp: l.now()}
}

// now never returns a time twice, so that even records without key and value differ.
func (l *life) now() time.Time {
	l.clock = max(l.clock+1, time.Now().UnixMilli())
	return time.UnixMilli(l.clock)
}

func (l *life) drawRecords(partition int, needsKeys bool) (records []*kgo.Record) {
	for range 1 + l.IntN(12) {
		r := l.newRecord(partition, fmt.Sprint("k", l.IntN(20)))
		switch l.IntN(12) {
		case 0:
			if !needsKeys {
				r.Key = nil
			}
		case 1, 2:
			r.Value = nil
		case 3:
			r.Key, r.Value = []byte{}, []byte{}
		case 4, 5:
			r.Headers = []kgo.RecordHeader{{Key: "trace", Value: r.Value}, {Key: "null"}, {Key: "trace", Value: []byte{}}, {Key: "binary", Value: []byte{0, 255}}}
		case 6:
			// TestAFaithfulCopyRefusesWhatTheTopicRefuses pins a time that is more than an hour ahead.
			r.Timestamp = r.Timestamp.Add(pick(l.dice, -48*time.Hour, -10*time.Minute, 20*time.Minute))
		case 7:
			for range 1 + l.IntN(3) {
				records = append(records, new(*r))
			}

			l.counts.add("wrote: identical records")
		}

		records = append(records, r)
	}

	return records
}

// write writes to each partition with the given odds, sometimes in transactions.
func (l *life) write(topic *topic, oneIn int) {
	needsKeys := l.source.settingsOf(topic.name).has("compact")
	draw := func() (records []*kgo.Record) {
		for partition := range topic.partitions {
			if l.oneIn(oneIn) {
				records = append(records, l.drawRecords(partition, needsKeys)...)
			}
		}

		return records
	}

	if !l.oneIn(3) {
		l.produce(topic, draw())
		return
	}

	producer := l.newProducer(topic, kgo.TransactionalID(fmt.Sprint(topic.name, "-producer")))
	defer producer.Close()

	for _, end := range []kgo.TransactionEndTry{kgo.TransactionEndTry(l.oneIn(2)), kgo.TryCommit, kgo.TransactionEndTry(l.oneIn(2))} {
		records := draw()
		fleettest.Must(l.t, producer.BeginTransaction())
		fleettest.Must(l.t, producer.ProduceSync(l.t.Context(), records...).FirstErr())
		fleettest.Must(l.t, producer.EndTransaction(l.t.Context(), end))

		if end == kgo.TryCommit {
			l.counts.add("wrote: committed")
			l.enter(topic, records)
		} else {
			l.counts.add("wrote: aborted")
			l.note("  aborted %d records", len(records))
		}
	}

	// The broker confirms a commit before it has written the markers.
	l.await("the end of the transactions", func() bool {
		return (topicPair{source: l.source.view(topic.name), ledger: topic.ledger}).checkLedger() == nil
	})
}

// writeMegabytes fills more than two segments, unless the records are stored compressed.
func (l *life) writeMegabytes(topic *topic) {
	var records []*kgo.Record
	for i := range 120 {
		r := l.newRecord(0, fmt.Sprint("large", i%100))
		r.Value = append(r.Value, bytes.Repeat([]byte("padding "), 2500)...)
		records = append(records, r)
	}

	l.produce(topic, records)
}

// writeOld writes records that a retention of a week would delete.
func (l *life) writeOld(topic *topic) {
	var records []*kgo.Record
	for i := range 4 * topic.partitions {
		r := l.newRecord(i%topic.partitions, fmt.Sprint("old", i))
		r.Timestamp = r.Timestamp.Add(-10 * 24 * time.Hour)
		records = append(records, r)
	}

	l.produce(topic, records)
}

func (l *life) newProducer(topic *topic, options ...kgo.Opt) *kgo.Client {
	codec := l.IntN(len(codecs))
	l.counts.add("wrote: " + codecNames[codec])
	l.note("  a producer of %s with the codec %s", topic.name, codecNames[codec])

	return l.source.Client(l.t, append(options, kgo.DefaultProduceTopic(topic.name), kgo.ProducerBatchCompression(codecs[codec]),
		kgo.ProducerBatchMaxBytes(200_000), kgo.MetadataMinAge(100*time.Millisecond))...)
}

func (l *life) produce(topic *topic, records []*kgo.Record) {
	producer := l.newProducer(topic)
	defer producer.Close()

	fleettest.Must(l.t, producer.ProduceSync(l.t.Context(), records...).FirstErr())
	l.enter(topic, records)
}

// enter adds committed records to the ledger.
func (l *life) enter(topic *topic, records []*kgo.Record) {
	offsets := map[int][]int64{}
	for _, r := range records {
		partition := int(r.Partition)
		topic.ledger[partition] = append(topic.ledger[partition], r)
		topic.unread[partition] = append(topic.unread[partition], r)
		offsets[partition] = append(offsets[partition][:min(1, len(offsets[partition]))], r.Offset)
	}

	for what, has := range map[string]func(*kgo.Record) bool{
		"null key":   func(r *kgo.Record) bool { return r.Key == nil },
		"null value": func(r *kgo.Record) bool { return r.Value == nil },
		"headers":    func(r *kgo.Record) bool { return r.Headers != nil },
	} {
		if slices.ContainsFunc(records, has) {
			l.counts.add("wrote: " + what)
		}
	}

	l.note("  wrote the offsets %v", offsets)
}
