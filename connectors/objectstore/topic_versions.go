package objectstore

import (
	"fmt"
	"regexp"
	"strconv"
)

// topicVersion is one life of a Kafka topic. A topic that is created again repeats its offsets, so its parts
// need other names: those of the second one begin with part-TOPIC~v2.
type topicVersion struct {
	topic   string
	version int // from 1
}

// String returns what the names of its parts have in place of the topic. No topic has a tilde.
func (t topicVersion) String() string {
	if t.version == 1 {
		return t.topic
	}

	return fmt.Sprintf("%s~v%d", t.topic, t.version)
}

// kafkaLog is the log of a Kafka partition in a backup.
type kafkaLog struct {
	topicVersion
	partition int32
}

var kafkaLogName = regexp.MustCompile(`^([\w.-]+)(?:~v([2-9]|[1-9]\d{1,8}))?-(0\d{9})$`)

// parseKafkaLog reads the name of a log. Other brokers have such names too, but never with a version.
func parseKafkaLog(name string) (_ kafkaLog, ok bool) {
	found := kafkaLogName.FindStringSubmatch(name)
	if found == nil {
		return kafkaLog{}, false
	}

	version, _ := strconv.Atoi(found[2])
	partition, _ := strconv.ParseInt(found[3], 10, 32)
	return kafkaLog{topicVersion{found[1], max(version, 1)}, int32(partition)}, true
}

func (l kafkaLog) String() string { return fmt.Sprintf("%s-%010d", l.topicVersion, l.partition) }
