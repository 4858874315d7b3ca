package backup

import (
	"bytes"
	"context"
	"io"
	"unsafe"

	"github.com/mqbridge/mqb/connectors/faithful"
	"github.com/mqbridge/mqb/internal/kafka/copycheck"
	"github.com/mqbridge/mqb/internal/kafka/kafkatopic"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// The metadata that a backup has of a Kafka record.
const (
	// KafkaTopic has the name of the topic.
	KafkaTopic = route.SourcePrefix + "topic"
	// KafkaPartition has the partition and the number of partitions, such as "3/12".
	KafkaPartition = faithful.Prefix + "kafka.partition"
	// KafkaNullHeaders has a character for each header, in order: '1' if its value is null. Most records lack it.
	KafkaNullHeaders = faithful.Prefix + "kafka.null_headers"
	// KafkaSettings has the settings of the topic that differ from kafkatopic.Usual.
	KafkaSettings = faithful.Prefix + "kafka.settings"
)

// History finds the settings that a backup has stored for its topics. It is safe for concurrent use.
type History interface {
	io.Closer
	// Settings returns the values that keep most, and the newest ones. Both are nil if it finds none. If ctx
	// ends first, the next call continues the search.
	Settings(ctx context.Context, topic string) (most, newest kafkatopic.Settings, err error)
	// IsEmpty reports whether the backup is known to have no objects with records.
	IsEmpty(ctx context.Context) bool
}

// KafkaContent hashes the record that a restore makes of message m.
func KafkaContent(digester *copycheck.Digester, b *message.Batch, m int) copycheck.Content {
	value := b.Payload(m)
	if len(value) == 0 {
		value = []byte{}
		if _, isTombstone := b.Meta(m, message.TombstoneKey); isTombstone {
			value = nil
		}
	}

	millis, hasTime := faithful.Number(b, m, faithful.Timestamp)
	if !hasTime {
		millis = -1
	}

	content := digester.Content(b.Key(m), value, millis)
	nulls, _ := b.Meta(m, KafkaNullHeaders)
	for pair, header := 0, 0; pair < b.MetaLen(m); pair++ {
		name, value := b.MetaAt(m, pair)
		if string(name) == message.TombstoneKey || bytes.HasPrefix(name, []byte(route.SourcePrefix)) {
			continue
		}

		if len(value) == 0 && header < len(nulls) && nulls[header] == '1' {
			value = nil
		}

		digester.AddHeader(&content, unsafe.String(unsafe.SliceData(name), len(name)), value) //nolint:gosec // it keeps no name
		header++
	}

	return content
}
