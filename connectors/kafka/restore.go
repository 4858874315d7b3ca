package kafka

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/connectors/faithful"
	"github.com/mqbridge/mqb/connectors/internal/backup"
	"github.com/mqbridge/mqb/internal/kafka/kafkatopic"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// historyConfig is the config of a backup that can be searched for the settings of a topic.
type historyConfig interface {
	// OpenHistory returns a backup.History, which the method of a public type must not name.
	OpenHistory(spec *route.Spec) io.Closer
}

func openHistory(config historyConfig, spec *route.Spec) backup.History {
	return config.OpenHistory(spec).(backup.History)
}

// storedShape is what the messages of a restore have said about a topic so far. It never changes.
type storedShape struct {
	topicShape
	sourceTopic string
}

// noteStoredShape makes checkTopics look at the topic of a message of a backup, if that must be created, must
// grow, or has to keep more than before.
func (w *writer) noteStoredShape(b *message.Batch, m int, target string) {
	_, partitions, _ := sourcePartition(b, m)
	settings, _ := b.Meta(m, propertySettings)
	known := w.sink.topics.get(target).partitions
	needsLook := known == 0 || partitions > known && w.sink.followsPartitions() && w.sink.config.createsTopic()

	if noted, ok := w.notedShapes[target]; partitions > 0 && (!ok || partitions > noted.partitions || string(settings) != noted.settings) {
		w.notedShapes[target] = notedShape{partitions, string(settings)}
		needsLook = w.sink.widenShape(b, m, target) || needsLook
	}

	if needsLook && !slices.Contains(w.newTopics, target) {
		w.newTopics = append(w.newTopics, target)
	}
}

// notedShape is what a writer has last passed to widenShape for a topic.
type notedShape struct {
	partitions int32
	settings   string
}

// widenShape adds a message to the shape of its topic. A shape only grows, so that no writer undoes the wish of another.
func (s *sink) widenShape(b *message.Batch, m int, target string) (keepsMore bool) {
	_, partitions, _ := sourcePartition(b, m)
	settings, _ := b.Meta(m, propertySettings)
	sourceTopic, _ := b.Meta(m, metaTopic)
	first := &storedShape{topicShape{partitions: partitions, config: kafkatopic.Decode(settings)}, string(sourceTopic)}
	if millis, ok := faithful.Number(b, m, faithful.Timestamp); ok {
		first.oldest = time.UnixMilli(millis)
	}

	for {
		stored, exists := s.mirror.stored.LoadOrStore(target, first)
		if !exists {
			return true
		}

		before := stored.(*storedShape)
		wider := *before
		wider.partitions, wider.config = max(before.partitions, partitions), before.config.KeepingMost(first.config)
		if s.mirror.stored.CompareAndSwap(target, stored, &wider) {
			return !maps.Equal(wider.config, before.config)
		}
	}
}

// restoredShape describes the source of a target. For a topic that is about to be created, it searches the whole
// backup: the settings of its first records might delete the later ones.
func (s *sink) restoredShape(ctx context.Context, target string, stored *storedShape, log *slog.Logger) (topicShape, error) {
	shape := stored.topicShape
	if s.mirror.history == nil || !s.config.createsTopic() {
		return shape, nil
	}

	if _, err := s.describeNamed(ctx, target); !errors.Is(err, kerr.UnknownTopicOrPartition) {
		return shape, err
	}

	most, newest, err := s.mirror.history.Settings(ctx, stored.sourceTopic)
	if err != nil {
		return shape, err
	}

	shape.config = shape.config.KeepingMost(most)
	if changes := shape.config.ChangesTo(newest); changes != "" {
		s.warnOnce(log, target, "kafka: the settings of "+stored.sourceTopic+" changed during its backup, so "+target+" gets those that keep most "+
			"(when older records may go, set the newest ones: kafka-configs.sh --bootstrap-server BROKER --alter --topic "+target+" --add-config '"+changes+"')")
	}

	return shape, nil
}

// kafkaOwnTopics belong to the brokers.
var kafkaOwnTopics = []string{"__consumer_offsets", "__transaction_state", "__share_group_state", "__cluster_metadata", "__remote_log_metadata"}

// allowApplicationTopics lets a copy write topics that begin with two underscores, if it names them after their sources.
// Applications have such topics too, and no sender can choose the name.
func (s *sink) allowApplicationTopics() (err error) {
	if s.topic == nil || !s.config.dependsOnlyOnTopic() {
		return nil
	}

	s.topic, err = destination.Compile("topic", s.config.Topic, destination.Rule{Check: func(name []byte) error {
		switch {
		case !isLegalTopic(name):
			return topicRule.Check(name)
		case bytes.HasSuffix(name, []byte(marksSuffix)), hasInternalPrefix(name) && s.isSystemTopic(string(name)):
			return errors.New("is the name of an internal topic of Kafka or mqb (leave it out of the input, or put a prefix before the names in topic)")
		}

		return nil
	}})
	return err
}

// isSystemTopic reports whether a name with an internal prefix belongs to Kafka or mqb.
func (s *sink) isSystemTopic(name string) bool {
	alike := strings.ReplaceAll(name, ".", "_") // as Kafka compares names
	return slices.Contains(kafkaOwnTopics, alike) || strings.HasPrefix(alike, "__mqb_") || name == s.config.positionsTopic()
}
