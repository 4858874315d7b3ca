package kafka

import (
	"bytes"
	"math"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/connectors/faithful"
	"github.com/mqbridge/mqb/connectors/internal/backup"
	"github.com/mqbridge/mqb/message"
)

// The properties of a record that other systems don't have.
const (
	propertyPartition   = backup.KafkaPartition
	propertyNullHeaders = backup.KafkaNullHeaders
	propertySettings    = backup.KafkaSettings // only a backup needs it
)

var keptProperties = []string{faithful.Key, faithful.Timestamp, propertyPartition, propertyNullHeaders, propertySettings}

// nullHeaders has a character for each header of a message, in order: '1' if its value is null, else '0'.
type nullHeaders []byte

// next reports whether the next header was null.
func (n *nullHeaders) next() (isNull bool) {
	if len(*n) > 0 {
		isNull, *n = (*n)[0] == '1', (*n)[1:]
	}

	return isNull
}

const (
	// noTimestamp is the timestamp of a record that has none.
	noTimestamp = -1
	// maxTimestamp is in the year 2262. The client computes with nanoseconds, which overflow after it.
	maxTimestamp = math.MaxInt64 / int64(time.Millisecond)
)

// appendProperties adds the properties of a record to the last message.
func (r *reader) appendProperties(b *message.Batch, rec *kgo.Record) {
	switch millis := rec.Timestamp.UnixMilli(); {
	case hasOverflowed(rec):
		r.losses.Add(faithful.Timestamp)
	case millis != noTimestamp:
		faithful.AddNumber(b, faithful.Timestamp, millis)
	}

	b.AddText(propertyPartition, r.placement)
	if !r.hasCompressed && rec.Attrs.CompressionType() != 0 {
		r.noteCompressed()
	}

	if r.settings.text != "" {
		b.AddText(propertySettings, r.settings.text)
	}

	r.scratch = r.scratch[:0]
	for _, header := range rec.Headers {
		switch {
		case isOwnMetadata(header.Key):
			r.losses.Add(header.Key)
		case header.Value == nil:
			r.scratch = append(r.scratch, '1')
		default:
			r.scratch = append(r.scratch, '0')
		}
	}

	if bytes.IndexByte(r.scratch, '1') >= 0 {
		b.AddMeta(propertyNullHeaders, r.scratch)
	}
}

// setProperties gives the records the timestamps and partitions of their messages, which begin at first.
// Their topics must have been looked up.
func (w *writer) setProperties(b *message.Batch, first int) {
	w.hasCopiedTimes = false
	_, hasCompressed := compressedRuns.Load(w.runKey)

	var name string
	var topic topicSettings
	for k := range w.records {
		r, m := &w.records[k], first+k
		if isRefused(r) {
			continue
		}

		if r.Topic != name {
			name, topic = r.Topic, w.sink.topics.get(r.Topic)
		}

		w.losses.Count(b, m)
		partition, partitions, isFromKafka := sourcePartition(b, m)
		if isFromKafka {
			w.noteCompression(r, &topic, hasCompressed)
		}

		millis, hasTime := faithful.Number(b, m, faithful.Timestamp)
		switch {
		case hasTime && (topic.isAppendTime || millis > maxTimestamp || millis < -maxTimestamp):
			w.losses.Add(faithful.Timestamp)
		case hasTime:
			r.Timestamp, w.hasCopiedTimes = time.UnixMilli(millis), true
			if k == 0 {
				w.warnOfExpiry(r, topic)
			}
		case isFromKafka:
			r.Timestamp = time.UnixMilli(noTimestamp)
		}

		r.Partition = anyPartition
		if !isFromKafka {
			continue
		}

		// Records without a key stay together, and so in order.
		fits := partitions == topic.partitions || partitions < topic.partitions && w.sink.followsPartitions()
		isKept := fits && w.sink.config.PartitionKey == ""
		if isKept || r.Key == nil {
			r.Partition = partition
		}

		if !isKept {
			w.losses.Add(propertyPartition)
		}
	}
}

func sourcePartition(b *message.Batch, m int) (partition, partitions int32, ok bool) {
	text, ok := b.Meta(m, propertyPartition)
	if !ok {
		return 0, 0, false
	}

	before, after, _ := bytes.Cut(text, []byte("/"))
	number, err := strconv.ParseInt(string(before), 10, 32)
	count, countErr := strconv.ParseInt(string(after), 10, 32)
	return int32(number), int32(count), err == nil && countErr == nil
}

// anyPartition leaves the choice to the key.
const anyPartition = -1

// copyPartitioner uses the partition that the writer has set, if there is one.
type copyPartitioner struct{ byKey kgo.Partitioner }

// ForTopic implements kgo.Partitioner.
func (p copyPartitioner) ForTopic(topic string) kgo.TopicPartitioner {
	return copyTopicPartitioner{p.byKey.ForTopic(topic).(stickyPartitioner)}
}

// stickyPartitioner sends records without a key to one partition for each batch.
type stickyPartitioner interface {
	kgo.TopicPartitioner
	kgo.TopicPartitionerOnNewBatch
}

type copyTopicPartitioner struct{ stickyPartitioner }

// RequiresConsistency implements kgo.TopicPartitioner.
func (p copyTopicPartitioner) RequiresConsistency(r *kgo.Record) bool {
	return r.Partition >= 0 || p.stickyPartitioner.RequiresConsistency(r)
}

// Partition implements kgo.TopicPartitioner.
func (p copyTopicPartitioner) Partition(r *kgo.Record, n int) int {
	if r.Partition >= 0 {
		return int(r.Partition) % n
	}

	return p.stickyPartitioner.Partition(r, n)
}
