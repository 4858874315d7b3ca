package kafka

import (
	"hash/crc32"
	"math"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// compilePartitionBy returns nil without the setting.
func (c *Config) compilePartitionBy() (*destination.Template, error) {
	if c.PartitionBy == "" {
		return nil, nil
	}

	template, err := destination.Compile("partition_by", c.PartitionBy, destination.Rule{MayBeEmpty: true})
	if err == nil && template.IsFixed() {
		return nil, &route.ConfigError{Field: "partition_by", Msg: "would send all records to one partition", Hint: "write a template, such as ${payload:customer}"}
	}

	return template, err
}

func (c *Config) checkPartitionBy(spec *route.Spec) []*route.ConfigError {
	if c.PartitionBy == "" || !spec.FaithfulCopy {
		return nil
	}

	return []*route.ConfigError{{Field: "partition_by", Msg: "a faithful copy keeps the partitions of its records", Hint: "remove it or faithful_copy"}}
}

// choosePartition stores the hash of partition_by in a record. copyPartitioner reduces it to the partitions of the topic.
func (w *writer) choosePartition(r *kgo.Record, b *message.Batch, m int) error {
	if w.sink.partitionBy == nil {
		return nil
	}

	from := len(w.keys)
	text, err := w.sink.partitionBy.Append(w.keys, b, m, w.identity)
	r.Partition, w.keys = int32(crc32.ChecksumIEEE(text[from:])&math.MaxInt32), text[:from]

	return err
}
