package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/connectors/internal/backup"
	"github.com/mqbridge/mqb/internal/kafka/kafkatopic"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// mirror is what a faithful output knows about the topics that it copies.
type mirror struct {
	// input is the route's only Kafka input, or nil. It is closed with the sink.
	input *source
	// isRestore means that the input is a backup, whose messages describe their topics.
	isRestore bool
	// history is that of the backup, or nil. It is closed with the sink.
	history backup.History
	// isExact is like_source, if each target has one source.
	isExact bool

	// stored has the storedShape that a restore needs next, by target.
	stored sync.Map
	// compared has the warnings that were logged.
	compared sync.Map
}

// topicShape describes the topic that records come from. It is zero if that is unknown.
type topicShape struct {
	partitions int32
	config     kafkatopic.Settings
	// identity is set for a topic that exists now.
	identity string
	// oldest is the time of a record of a backup.
	oldest time.Time
}

// backupConfig is the config of an input that reads stored messages.
type backupConfig interface {
	ChooseFaithful(side route.Side) *route.ConfigError
}

func (s *sink) initMirror() (err error) {
	if !s.isFaithful {
		return nil
	}

	input := destination.InputConfig(s.spec)
	_, s.mirror.isRestore = input.(backupConfig)
	if stored, ok := input.(historyConfig); ok {
		s.mirror.history = openHistory(stored, s.spec)
	}

	hasMany := false
	if inputs := kafkaInputs(input); len(inputs) == 1 {
		if s.mirror.input, err = newSource(inputs[0], s.spec); err != nil {
			return err
		}

		hasMany = !s.mirror.input.topics.isSingle()
	}

	isWanted := hasMany || s.mirror.isRestore || len(s.config.Groups) > 0 || s.config.FollowSettings
	if s.config.LikeSource != nil {
		isWanted = *s.config.LikeSource
	}

	s.mirror.isExact = isWanted && s.config.pairsTopics(s.spec)
	if s.mirror.isExact && s.config.MaxDestinations == defaultMaxDestinations {
		s.limit = nil // no record can invent a topic
	}

	if s.mirror.isRestore || s.mirror.input != nil {
		return s.allowApplicationTopics()
	}

	return nil
}

// targetOf returns the topic that the records of a source topic go to. It fails if that depends on more than their topic.
func (s *sink) targetOf(sourceTopic string) (name string, ok bool) {
	if s.topic == nil {
		return s.config.Topic, true
	}

	if !s.config.dependsOnlyOnTopic() {
		return "", false
	}

	sample := message.NewBatch()
	sample.Append(nil, 0, 1)
	sample.AddText(metaTopic, sourceTopic)
	sample.AddText(dialectTopic, sourceTopic)
	text, err := s.topic.Append(nil, sample, 0, "")
	return string(text), err == nil
}

var sourceTopicToken = regexp.MustCompile(`^\$\{metadata:mqb\.src\.(kafka_)?topic( *\| *raw)?\}$`)

// dependsOnlyOnTopic reports whether the records of a source topic all go to one topic.
func (c *Config) dependsOnlyOnTopic() bool {
	return !slices.ContainsFunc(templateToken.FindAllString(c.Topic, -1), func(token string) bool { return !sourceTopicToken.MatchString(token) })
}

// checkLikeSource refuses like_source where it has no effect.
func (c *Config) checkLikeSource(spec *route.Spec) []*route.ConfigError {
	if c.LikeSource == nil || !*c.LikeSource || spec.FaithfulCopy && c.pairsTopics(spec) {
		return nil
	}

	return []*route.ConfigError{{
		Field: "like_source", Msg: "needs faithful_copy from Kafka or a backup, and a target of its own for each topic",
		Hint: "set faithful_copy: true and the topic ${metadata:mqb.src.topic}, or remove the key",
	}}
}

// pairsTopics reports whether each topic of an output has one Kafka topic as its source.
func (c *Config) pairsTopics(spec *route.Spec) bool {
	input := destination.InputConfig(spec)
	_, isPaired := input.(backupConfig)
	if inputs := kafkaInputs(input); len(inputs) == 1 {
		selection, _ := parseSelection(inputs[0].Topic) // validation reports the error
		isPaired = selection.isSingle() || route.IsTemplate(c.Topic)
	}

	return isPaired && c.dependsOnlyOnTopic()
}

// followsPartitions reports whether each record keeps the number of its partition, also while the source gains some.
func (s *sink) followsPartitions() bool { return s.mirror.isExact && s.config.Partitions == nil }

// sourceTopic returns the topic that a writer copies, or "". An identity ends with the id of the partition.
func (w *writer) sourceTopic() string {
	input := w.sink.mirror.input
	if input == nil {
		return ""
	}

	if input.topics.isSingle() {
		return input.topics.names[0]
	}

	id := string(w.identity[strings.LastIndexByte(string(w.identity), '/')+1:])
	return id[:max(0, strings.LastIndexByte(id, '-'))]
}

// findShape describes the source of a target.
func (s *sink) findShape(ctx context.Context, sourceTopic, target string, log *slog.Logger) (topicShape, error) {
	if stored, ok := s.mirror.stored.Load(target); ok {
		return s.restoredShape(ctx, target, stored.(*storedShape), log)
	}

	if sourceTopic == "" {
		return topicShape{}, nil
	}

	info, err := s.mirror.input.describeNamed(ctx, sourceTopic)
	if err != nil {
		return topicShape{}, err
	}

	shape := topicShape{partitions: int32(len(info.leaders)), identity: info.identityAs(sourceTopic)}
	switch shape.config, err = s.mirror.input.readConfig(ctx, sourceTopic); {
	case err == nil:
	case ctx.Err() != nil, s.mirror.isExact && !isDenied(err):
		return shape, err
	default:
		s.warnOfUnreadSource(log, target, err)
	}

	return shape, nil
}

func (s *sink) warnOfUnreadSource(log *slog.Logger, target string, cause error) {
	s.warnOnce(log, target, "kafka: can't read the settings of the source, so its copy may keep less (allow DescribeConfigs)", "error", cause)
}

// needsShape reports whether a failure of findShape must stop the writer. The last records of a deleted topic need
// a target too, and an outbox is emptied without its source.
func (s *sink) needsShape(ctx context.Context, target string, cause error) bool {
	if s.mirror.isRestore {
		return true
	}

	if s.mirror.input.isRetiring(cause) {
		return false
	}

	_, err := s.describeNamed(ctx, target)
	return err != nil || s.mirror.isExact
}

func (s *sink) warnOnce(log *slog.Logger, topic, text string, args ...any) {
	if _, wasLogged := s.mirror.compared.LoadOrStore([2]string{topic, text}, true); !wasLogged {
		log.Warn(text, append([]any{"topic", topic, logging.Surprise}, args...)...)
	}
}

// newTopicSettings returns the settings that a new topic should have in place of the defaults.
func (s *sink) newTopicSettings(name string, shape topicShape, defaults kafkatopic.Settings, log *slog.Logger) kafkatopic.Settings {
	config := shape.config
	if config == nil && s.mirror.isExact {
		config = kafkatopic.Settings{kafkatopic.RetentionTime: kafkatopic.Forever, kafkatopic.RetentionBytes: kafkatopic.Forever}
	}

	settings := config.ForCopy(defaults, s.mirror.isExact)
	if s.hasExpired(shape.oldest, config.Retains(kafkatopic.RetentionTime)) {
		settings[kafkatopic.RetentionTime] = kafkatopic.Forever
		s.warnOnce(log, name, "kafka: the backup is older than the retention of its topic, so the new topic keeps records forever (set retention.ms when they may go)",
			"retention.ms", config[kafkatopic.RetentionTime])
	}

	return settings
}

// hasExpired reports whether a topic would delete a record of this time.
func (s *sink) hasExpired(at time.Time, retention int64) bool {
	return !at.IsZero() && s.now().UnixMilli()-at.UnixMilli() > retention
}

// warnOfExpiry looks at the first record of a write. A topic was created for the first record of one partition, and
// others may be older.
func (w *writer) warnOfExpiry(first *kgo.Record, topic topicSettings) {
	if w.sink.mirror.isRestore && topic.retention > 0 && w.sink.hasExpired(first.Timestamp, topic.retention) {
		w.sink.warnOnce(w.log, first.Topic, "kafka: restored records are older than the retention of their topic, so Kafka will soon delete them (raise its retention.ms at once; mqbctl verify then shows whether records are gone)")
	}
}

// growTopic adds the partitions that the source has gained.
func (s *sink) growTopic(ctx context.Context, name string, partitions int32, log *slog.Logger) (topicInfo, error) {
	client, err := s.sharedClient()
	if err != nil {
		return topicInfo{}, err
	}

	growing, cancel := s.withQueryTimeout(ctx)
	defer cancel()

	answers, err := kadm.NewClient(client).UpdatePartitions(growing, int(partitions), name)
	switch err = cmp.Or(err, answers[name].Err); {
	case err == nil:
		log.Info("kafka: partitions added", "topic", name, "partitions", partitions)
	case errors.Is(err, kerr.InvalidPartitions): // another node was faster
	case isDenied(err):
		return topicInfo{}, s.wrapTopicError(name, "add partitions", connectors.Permanent(
			withReason(err, answers[name].ErrMessage), "give the topic "+strconv.Itoa(int(partitions))+" partitions, as its source has, or let the user alter it"))
	default:
		return topicInfo{}, s.wrapTopicError(name, "add partitions", err)
	}

	return s.awaitLeaders(ctx, name, partitions)
}

// withReason adds the text that a broker has sent with an error code.
func withReason(err error, reason string) error {
	if reason == "" {
		return err
	}

	return fmt.Errorf("%w (%s)", err, reason)
}
