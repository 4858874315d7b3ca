package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/kafka/kafkatopic"
	"github.com/mqbridge/mqb/internal/lib/combine"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/route"
)

// watchInterval is the pause between two rounds of a watcher.
const watchInterval = 30 * time.Second

// copiedTopic has the names of a topic and its copy. The source is "" in a restore.
type copiedTopic struct{ source, target string }

// watcher compares the topics that run on this node with their sources, also while no records arrive. While nothing
// changes, a round sends the same few requests for any number of topics and partitions.
type watcher struct {
	sink     *sink
	life     wait.Lifetime
	interval time.Duration // tests change it
	start    sync.Once
	running  sync.WaitGroup

	// runs has the *slog.Logger of each watchedRun.
	runs sync.Map
	// warnings has the last text of warnOfChange, by topic and subject.
	warnings sync.Map
	// followed has the settings of both sides after the last change by follow_settings, by copiedTopic.
	followed sync.Map
	// targets has the targetState of each partition of the source. It outlasts runs.
	targets  sync.Map
	listings combine.Group[int64, []ledPartition, offsetResults]
}

type watchedRun struct {
	copiedTopic
	writer *writer
}

// add watches a topic of a writer until its run ends.
func (w *watcher) add(writer *writer, target string) {
	run := watchedRun{copiedTopic{writer.sourceTopic(), target}, writer}
	if run.source == "" {
		return
	}

	if _, isWatched := w.runs.LoadOrStore(run, writer.log); !isWatched {
		context.AfterFunc(writer.run, func() { w.runs.Delete(run) })
		w.start.Do(func() { w.running.Go(w.run) })
	}
}

func (w *watcher) close() {
	w.life.End()
	w.start.Do(func() {})
	w.running.Wait()
}

// run ignores failed requests. The runs report an outage, and the next round asks again.
func (w *watcher) run() {
	for wait.Sleep(w.life, w.interval) == nil {
		w.round()
	}
}

func (w *watcher) round() {
	var partitions []*copiedPartition
	var log *slog.Logger
	for key := range w.runs.Range {
		writer := key.(watchedRun).writer
		if log = writer.log; writer.copied != nil {
			partitions = append(partitions, writer.copied)
		}
	}

	if log == nil {
		return
	}

	defer panics.Recover(func(bug error) { log.Error("kafka: can't compare the topics with their sources", "error", bug) })

	w.compareSettings(w.life)
	w.checkBeginnings(w.life, partitions)
}

func (w *watcher) compareSettings(ctx context.Context) {
	s, logs := w.sink, map[copiedTopic]*slog.Logger{}
	for key, log := range w.runs.Range {
		logs[key.(watchedRun).copiedTopic] = log.(*slog.Logger)
	}

	if len(logs) == 0 {
		return
	}

	var sourceNames, targetNames []string
	for topic := range logs {
		sourceNames, targetNames = append(sourceNames, topic.source), append(targetNames, topic.target)
	}

	sources, _ := s.mirror.input.readConfigs(ctx, sourceNames)
	targets, _ := s.readConfigs(ctx, targetNames)
	for topic, log := range logs {
		source, sourceErr := sources.of(topic.source)
		target, err := targets.of(topic.target)
		if isDenied(sourceErr) {
			s.warnOfUnreadSource(log, topic.target, sourceErr)
		}

		if err == nil {
			target = s.alignSettings(ctx, topic, source, target, log)
			s.warnOfInflation(topic.target, s.topics.update(topic.target, func(t *topicSettings) { t.setConfig(target) }), log)
		}
	}
}

// warnOfChange logs a text unless it was the last one about its subject. "" means that all is well.
func (w *watcher) warnOfChange(log *slog.Logger, topic copiedTopic, subject, text string, args ...any) {
	if before, _ := w.warnings.Swap([2]any{topic, subject}, text); text != "" && before != text {
		log.Warn(text, append([]any{"topic", topic.target, logging.Surprise}, args...)...)
	}
}

// alignSettings lets a target follow its source if the route asks for that. It names the settings by which the target
// would still lose records, and returns all its settings.
func (s *sink) alignSettings(ctx context.Context, topic copiedTopic, source, target kafkatopic.Settings, log *slog.Logger) kafkatopic.Settings {
	if source == nil || target == nil {
		return target
	}

	if s.config.FollowSettings {
		var err error
		if target, err = s.followSettings(ctx, topic, source, target, log); isDenied(err) {
			s.warnOnce(log, topic.target, "kafka: follow_settings can't change the topic (allow AlterConfigs)", "error", err)
		}
	}

	text, losses := "", strings.Join(append(source.LossesIn(target), source.RefusalsIn(target)...), "; ")
	if losses != "" {
		text = fmt.Sprintf("kafka: topic %s may lose records that its source has: %s (change that with kafka-configs.sh, if the brokers allow it)", topic.target, losses)
	}

	s.watcher.warnOfChange(log, topic, "settings", text, "settings", losses)
	return target
}

// followSettings returns the settings that the target has afterwards. It needs no gate, since any node would make the same change.
func (s *sink) followSettings(ctx context.Context, topic copiedTopic, source, target kafkatopic.Settings, log *slog.Logger) (kafkatopic.Settings, error) {
	// The brokers may have refused the rest. Asking again has no use until one side changes.
	changes := source.ChangesIn(target, s.mirror.isExact)
	if last, _ := s.watcher.followed.Load(topic); len(changes) == 0 || last == fmt.Sprint(source, target) {
		return target, nil
	}

	err := s.alterTopic(ctx, topic.target, changes, (*kadm.Client).AlterTopicConfigs)
	if isRefusedSetting(err) {
		changes, err = s.limits.Fit(changes, target, func(settings kafkatopic.Settings) (bool, error) {
			err := s.alterTopic(ctx, topic.target, settings, (*kadm.Client).ValidateAlterTopicConfigs)
			return err == nil, unlessRefusedSetting(err)
		})
		if err == nil {
			err = s.alterTopic(ctx, topic.target, changes, (*kadm.Client).AlterTopicConfigs)
		}
	}

	if err != nil {
		return target, err
	}

	if len(changes) > 0 {
		log.Info("kafka: settings changed to follow the source", "topic", topic.target, "settings", changes)
	}

	changed := maps.Clone(target)
	maps.Copy(changed, changes)
	s.watcher.followed.Store(topic, fmt.Sprint(source, changed))
	return changed, nil
}

type alterRequest func(*kadm.Client, context.Context, []kadm.AlterConfig, ...string) (kadm.AlterConfigsResponses, error)

func (s *sink) alterTopic(ctx context.Context, name string, settings kafkatopic.Settings, send alterRequest) error {
	client, err := s.sharedClient()
	if err != nil || len(settings) == 0 {
		return err
	}

	ctx, cancel := s.withQueryTimeout(ctx)
	defer cancel()

	var changes []kadm.AlterConfig
	for setting, value := range settings {
		changes = append(changes, kadm.AlterConfig{Op: kadm.SetConfig, Name: setting, Value: &value})
	}

	answers, err := send(kadm.NewClient(client), ctx, changes, name)
	answer, missing := answers.On(name, nil)
	if err = cmp.Or(err, missing, answer.Err); err != nil {
		return withReason(err, answer.ErrMessage)
	}

	return nil
}

// isRefusedSetting reports whether the brokers may accept a request with other settings.
func isRefusedSetting(err error) bool {
	return errors.Is(err, kerr.InvalidConfig) || errors.Is(err, kerr.PolicyViolation) || errors.Is(err, kerr.InvalidRequest)
}

func unlessRefusedSetting(err error) error {
	if isRefusedSetting(err) {
		return nil
	}

	return err
}

// checkFollowSettings refuses follow_settings where a topic has no single source to follow.
func (c *Config) checkFollowSettings(spec *route.Spec) []*route.ConfigError {
	if !c.FollowSettings || spec.FaithfulCopy && c.pairsTopics(spec) && len(kafkaInputs(destination.InputConfig(spec))) == 1 {
		return nil
	}

	return []*route.ConfigError{{
		Field: "follow_settings", Msg: "needs faithful_copy from a kafka input, and a target of its own for each topic",
		Hint: "set faithful_copy: true and the topic ${metadata:mqb.src.topic}, or remove the key",
	}}
}
