//go:build servers

package kafka

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/kafka/kafkatopic"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// steppedCopy copies the first partition of a topic step by step.
type steppedCopy struct {
	*testing.T
	broker   *harness.KafkaBroker
	from, to string
	input    []option
	output   []option
	claim    func(*connectors.Claim)
	position message.Position

	log    *sharedLog
	sink   *sink
	reader *reader
	writer *writer
}

func newSteppedCopy(t *testing.T, settings ...string) *steppedCopy {
	return newSteppedCopyIn(t, harness.Kafka(t), settings...)
}

func newSteppedCopyIn(t *testing.T, b *harness.KafkaBroker, settings ...string) *steppedCopy {
	from := b.Topic(t, 1, settings...)
	return &steppedCopy{T: t, broker: b, from: from, to: from + ".copy", log: &sharedLog{}, claim: func(*connectors.Claim) {}}
}

// start begins a run as a new process would.
func (m *steppedCopy) start() {
	m.Helper()
	if m.sink != nil {
		_, _, _ = m.reader.Close(), m.writer.Close(), m.sink.Close()
	}

	source := newTestSource(m, m.broker, m.from, append(m.input, faithfully)...)
	m.sink = newTestSink(m, m.broker.Addr, m.to, append([]option{faithfully, func(c *Config, spec *route.Spec) {
		spec.Input.Config, spec.Output.Config, source.spec.Output.Config = source.config, c, c
	}}, m.output...)...)
	harness.Eventually(m, time.Minute, func() error { return source.refuseLiveGroup(m.Context()) }) // the coordinator may be loading

	claim := source.testClaim(m, 0, m.position)
	claim.Gate, claim.Dropped, claim.Log = func() error { return nil }, &connectors.DroppedFields{}, slog.New(slog.NewTextHandler(m.log, nil))
	m.claim(&claim)
	opened, err := m.sink.openWriter(m.Context(), claim)
	if err != nil {
		m.Fatal(err)
	}

	m.writer, m.reader = opened.(*writer), openClaim(m, source, claim)
}

// copy copies at least n records.
func (m *steppedCopy) copy(n int) {
	m.Helper()
	for n > 0 {
		batch := read(m, m.reader)
		if err := m.writer.Write(m.Context(), batch, 0, batch.Len()); err != nil {
			m.Fatal(err)
		}

		if err := m.reader.Settle(m.Context(), batch.End); err != nil {
			m.Fatal(err)
		}

		n, m.position = n-batch.Len(), batch.End
		batch.Release()
	}
}

// wantWarnings checks the warnings since its last call, each by a part of its text.
func (m *steppedCopy) wantWarnings(parts ...string) {
	m.Helper()
	m.log.mu.Lock()
	defer m.log.mu.Unlock()

	got := slices.DeleteFunc(strings.Split(m.log.text.String(), "\n"), func(line string) bool { return !strings.Contains(line, "level=WARN") })
	if m.log.text.Reset(); !slices.EqualFunc(got, parts, func(line, part string) bool { return strings.Contains(line, part) && strings.Contains(line, " topic=") }) {
		m.Errorf("warnings %q, want %q", got, parts)
	}
}

func (m *steppedCopy) alter(topic, name, value string) {
	m.Helper()
	if err := m.sink.alterTopic(m.Context(), topic, kafkatopic.Settings{name: value}, (*kadm.Client).AlterTopicConfigs); err != nil {
		m.Fatal(err)
	}

	m.awaitSetting(topic, name, value)
}

func (m *steppedCopy) awaitSetting(topic, name, value string) {
	m.Helper()
	harness.Eventually(m, time.Minute, func() error {
		if config, err := m.sink.readConfig(m.Context(), topic); config[name] != value {
			return fmt.Errorf("%s of %s is %s, want %s: %w", name, topic, config[name], value, err)
		}

		return nil
	})
}

func (m *steppedCopy) produceCompressed(value []byte, compression kgo.Opt) {
	m.Helper()
	client := m.broker.Client(m, compression, kgo.ProducerBatchMaxBytes(maxBatchBytes))
	if err := client.ProduceSync(m.Context(), &kgo.Record{Topic: m.from, Value: value}).FirstErr(); err != nil {
		m.Fatal(err)
	}
}

func likeSource(c *Config, _ *route.Spec) { c.LikeSource = new(true) }

func TestEachChangeThatLosesRecordsIsNamedOnce(t *testing.T) {
	t.Parallel()
	m := newSteppedCopy(t)
	m.start()
	for _, step := range []struct {
		topic, name, value string
		want               []string
	}{
		{m.from, kafkatopic.RetentionTime, "1000000", nil},
		{m.from, kafkatopic.CleanupPolicy, "compact", []string{"cleanup.policy is delete, but compact in the source"}},
		{m.from, kafkatopic.CleanupPolicy, "delete", nil},
		{m.from, kafkatopic.CleanupPolicy, "compact", []string{"cleanup.policy is delete"}},
		{m.to, kafkatopic.MaxTimeAhead, "5", []string{"message.timestamp.after.max.ms is 5"}},
	} {
		m.alter(step.topic, step.name, step.value)
		m.sink.watcher.round()
		m.sink.watcher.round()
		m.wantWarnings(step.want...)
	}

	m.awaitSetting(m.to, kafkatopic.CleanupPolicy, "delete")
}

func TestAnIdleCopyFollowsItsSourceOnRequest(t *testing.T) {
	t.Parallel()
	m := newSteppedCopy(t, kafkatopic.RetentionTime, "7200000")
	m.broker.CreateTopic(t, m.to, 1, kafkatopic.RetentionTime, "3600000")
	m.output = []option{func(c *Config, _ *route.Spec) { c.FollowSettings = true }}
	m.start()
	m.awaitSetting(m.to, kafkatopic.RetentionTime, "7200000")

	m.sink.watcher.close()
	m.sink.watcher = watcher{sink: m.sink, life: m.writer.life, interval: time.Millisecond}
	m.sink.watcher.add(m.writer, m.to)
	m.alter(m.from, kafkatopic.CleanupPolicy, "compact")
	m.awaitSetting(m.to, kafkatopic.CleanupPolicy, "compact")
	m.wantWarnings()
}

func TestAFollowingCopyWaitsForTheLimitOfItsSource(t *testing.T) {
	t.Parallel()
	m := newSteppedCopy(t, kafkatopic.MaxMessageBytes, "10000")
	m.output = []option{func(c *Config, _ *route.Spec) { c.FollowSettings = true }}
	m.broker.ProduceN(t, m.from, 0, 0, 1)
	m.start()
	m.copy(1)
	m.alter(m.from, kafkatopic.MaxMessageBytes, "50000")

	value := make([]byte, 20000)
	_, _ = rand.Read(value)
	m.broker.Produce(t, &kgo.Record{Topic: m.from, Value: value})
	batch := read(t, m.reader)
	defer batch.Release()

	if err := m.writer.Write(t.Context(), batch, 0, 1); !errors.Is(err, errLimitRaised) {
		t.Fatalf("got %v, want a retry", err)
	}

	m.awaitSetting(m.to, kafkatopic.MaxMessageBytes, "50000")
}

func TestBrokersGetTheNearestSettingsThatTheyAccept(t *testing.T) {
	t.Parallel()
	m := newSteppedCopy(t)
	m.output = []option{likeSource}
	m.start()

	// Redpanda may report these values, and Kafka refuses each of them.
	source := kafkatopic.Settings{kafkatopic.TombstoneTime: kafkatopic.Forever, kafkatopic.MaxCompactionLag: "0", kafkatopic.Compression: "none", kafkatopic.RetentionTime: "5000000"}
	created, log := m.to+".new", slog.New(slog.DiscardHandler)
	if _, _, err := m.sink.ensureTopic(t.Context(), created, topicShape{partitions: 1, config: source}, log); err != nil {
		t.Fatal(err)
	}

	_, existing, _ := describeCopy(t, m.broker, m.to)
	if _, err := m.sink.followSettings(t.Context(), copiedTopic{m.from, m.to}, source, existing, log); err != nil {
		t.Fatal(err)
	}

	for _, topic := range []string{created, m.to} {
		m.awaitSetting(topic, kafkatopic.RetentionTime, "5000000")
		if _, got, err := describeCopy(t, m.broker, topic); got.Encode() != "delete.retention.ms=9223372036854&max.compaction.lag.ms=1&retention.ms=5000000" {
			t.Errorf("%s has %s, %v", topic, got.Encode(), err)
		}
	}
}

func TestACopyThatNeedsMoreRoomThanItsSourceIsNamed(t *testing.T) {
	t.Parallel()
	const inflation = "retention.bytes 5000000 sooner (set compression.type in producer_options"
	lz4 := func(c *Config, _ *route.Spec) { c.ProducerOptions = [][2]string{{"compression.type", "lz4"}} }
	for name, c := range map[string]struct {
		topic  string
		codec  kgo.CompressionCodec
		output []option
		want   []string
	}{
		"producers compress":    {"producer", kgo.GzipCompression(), nil, []string{inflation}},
		"nobody compresses":     {"producer", kgo.NoCompression(), nil, nil},
		"the topic compresses":  {"zstd", kgo.NoCompression(), nil, nil},
		"the output compresses": {"producer", kgo.GzipCompression(), []option{lz4}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newSteppedCopy(t, kafkatopic.Compression, c.topic, kafkatopic.RetentionBytes, "5000000")
			m.output = append(c.output, likeSource)
			m.produceCompressed(make([]byte, 1000), kgo.ProducerBatchCompression(c.codec))
			m.start()
			m.copy(1)
			m.sink.watcher.round()
			m.wantWarnings(c.want...)
		})
	}

	m := newSteppedCopy(t)
	m.produceCompressed(make([]byte, 1000), kgo.ProducerBatchCompression(kgo.GzipCompression()))
	m.start()
	m.copy(1)
	m.wantWarnings()

	m.alter(m.from, kafkatopic.RetentionBytes, "5000000")
	m.alter(m.to, kafkatopic.RetentionBytes, "5000000")
	m.sink.watcher.round()
	m.wantWarnings(inflation)
}

func TestACopyAcceptsWhatItsSourceHolds(t *testing.T) {
	t.Parallel()
	m := newSteppedCopy(t, kafkatopic.MaxMessageBytes, "200000", kafkatopic.MaxTimeAhead, kafkatopic.Unlimited)
	distant := make([]byte, 100_000)
	_, _ = rand.Read(distant)
	m.broker.Produce(t, &kgo.Record{Topic: m.from, Value: make([]byte, 500), Timestamp: time.Now().Add(24 * time.Hour)})
	m.produceCompressed(make([]byte, 300_000), kgo.ProducerBatchCompression(kgo.GzipCompression()))
	farSighted := &sparingCompressor{}
	farSighted.limit.Store(200_000)
	m.produceCompressed(bytes.Repeat(distant, 3), kgo.WithCompressor(farSighted))
	m.produceCompressed(make([]byte, 500), kgo.ProducerBatchCompression(kgo.GzipCompression()))
	m.start()
	m.alter(m.from, kafkatopic.MaxTimeAhead, "0")

	for _, transactions := range []bool{false, true} {
		to := fmt.Sprint(m.from, transactions)
		runRoute(t, fmt.Sprintf(`faithful_copy: true
  input: {kafka: {url: %[1]q, topic: %[2]s, consumer_options: [[auto.offset.reset, earliest]]}}
  output: {kafka: {url: %[1]q, topic: %[3]s, like_source: true, transactions: %[4]v}}`, m.broker.Addr, m.from, to, transactions))

		var got []string
		for _, record := range committedRecords(t, m.broker, to) {
			got = append(got, fmt.Sprint(len(record.Value), "/", record.Attrs.CompressionType()))
		}

		if fmt.Sprint(got) != "[500/0 300000/1 300000/4 500/0]" {
			t.Errorf("transactions %v: sizes and codecs %v", transactions, got)
		}
	}
}

func committedRecords(t *testing.T, b *harness.KafkaBroker, topic string) (records []*kgo.Record) {
	t.Helper()
	client := b.Client(t, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	for want := len(committedPayloads(t, b, topic)); len(records) < want && ctx.Err() == nil; {
		records = append(records, client.PollFetches(ctx).Records()...)
	}

	return records
}
