//go:build servers

package kafka

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/faithful"
	"github.com/mqbridge/mqb/internal/kafka/kafkatopic"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// sharedLog is a log that a test reads while others write.
type sharedLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *sharedLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	return l.text.Write(line)
}

func (l *sharedLog) await(t *testing.T, text string) {
	t.Helper()
	harness.Eventually(t, time.Minute, func() error {
		l.mu.Lock()
		defer l.mu.Unlock()

		if !strings.Contains(l.text.String(), text) {
			return fmt.Errorf("the log lacks %q:\n%s", text, &l.text)
		}

		return nil
	})
}

func describeCopy(t *testing.T, b *harness.KafkaBroker, topic string) (partitions int, config kafkatopic.Settings, err error) {
	t.Helper()
	s := newTestSource(t, b, topic)
	defer s.Close()

	info, err := s.describeNamed(t.Context(), topic)
	if err == nil {
		config, err = s.readConfig(t.Context(), topic)
		delete(config, kafkatopic.MaxTimeAhead) // no copy has a limit
	}

	return len(info.leaders), config, err
}

// awaitEqual waits until a copy has the partitions and the records of its source.
func awaitEqual(t *testing.T, b *harness.KafkaBroker, from, to string) {
	t.Helper()
	fields := func(topic string) (all []string) {
		for _, record := range consume(t, b, topic) {
			all = append(all, fieldsOf(record))
		}

		return all
	}

	want := fields(from)
	wantPartitions, _, _ := describeCopy(t, b, from)
	harness.Eventually(t, time.Minute, func() error {
		if partitions, _, err := describeCopy(t, b, to); err != nil || partitions != wantPartitions {
			return fmt.Errorf("%s has %d partitions: %w", to, partitions, err)
		}

		if got := fields(to); !slices.Equal(got, want) {
			return fmt.Errorf("%s has %q, want %q", to, got, want)
		}

		return nil
	})
}

func produceKeyed(t *testing.T, b *harness.KafkaBroker, topic string, partitions int32) {
	t.Helper()
	var records []*kgo.Record
	for partition := range partitions {
		for _, key := range []string{"a", "b", "c"} {
			records = append(records, &kgo.Record{Topic: topic, Partition: partition, Key: []byte(key), Value: []byte(topic)})
		}
	}

	b.Produce(t, records...)
}

func TestAMirrorFollowsTopicsThatAppearGrowAndVanish(t *testing.T) {
	t.Parallel()
	b, log := harness.Kafka(t), &sharedLog{}
	prefix := b.Topic(t, 1) + "."
	orders, users, kept := prefix+"orders", prefix+"users", prefix+"kept"
	copyOf := func(topic string) string { return topic + ".copy" }

	token := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(token, []byte(strings.Repeat("0123456789abcdef", 4)), 0o600); err != nil {
		t.Fatal(err)
	}

	node, err := mqb.Start(t.Context(), mqb.Config{
		DataDir: t.TempDir(), Listen: fmt.Sprintf("127.0.0.1:%d", harness.FreePort(t)), TokenFile: token,
		Plugins: []mqb.Plugin{mqb.Types(connectors.NewRegistry([]connectors.Type{Type()}, nil))}, Log: slog.New(slog.NewTextHandler(log, nil)),
	})
	if err != nil {
		t.Fatal(err)
	}

	defer func() { _ = node.Stop(context.Background()) }()

	// Without a group, the route would skip the records of topics that are there at its start. The pattern matches the copies too.
	_, err = node.Apply(t.Context(), fmt.Sprintf(`mirror:
  faithful_copy: true
  input: {kafka: {url: %[1]q, topic: '^%[2]s.+'}}
  output: {kafka: {url: %[1]q, topic: "${metadata:mqb.src.kafka_topic}.copy"}}`, b.Addr, prefix))
	if err != nil {
		t.Fatal(err)
	}

	log.await(t, "no topic matches")
	b.CreateTopic(t, copyOf(kept), 1, kafkatopic.RetentionTime, "3600000")
	b.CreateTopic(t, orders, 2, kafkatopic.RetentionTime, kafkatopic.Forever, kafkatopic.MaxMessageBytes, "3000000", kafkatopic.TimestampType, "LogAppendTime")
	produceKeyed(t, b, orders, 2)
	b.CreateTopic(t, users, 3, kafkatopic.CleanupPolicy, "compact", kafkatopic.TombstoneTime, "1000000")
	produceKeyed(t, b, users, 1)
	b.CreateTopic(t, kept, 1)
	for _, topic := range []string{orders, users, kept} {
		awaitEqual(t, b, topic, copyOf(topic))
		_, source, _ := describeCopy(t, b, topic)
		_, target, _ := describeCopy(t, b, copyOf(topic))
		if isEqual := source.Encode() == target.Encode(); isEqual != (topic != kept) {
			t.Errorf("%s has %s, and its copy %s", topic, source.Encode(), target.Encode())
		}
	}

	log.await(t, "retention.ms is 3600000, but 604800000 in the source")

	b.DeleteTopic(t, users)
	b.AddPartitions(t, orders, 5)
	produceKeyed(t, b, orders, 5)
	awaitEqual(t, b, orders, copyOf(orders))
	produceKeyed(t, b, orders, 5) // the runs of the first two partitions still count two
	awaitEqual(t, b, orders, copyOf(orders))

	api, err := client.New(node.Address(), client.Access{TokenFile: token})
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()

	log.await(t, "the topic was deleted, so the route continues")
	harness.Eventually(t, time.Minute, func() error {
		leases, err := api.Leases(t.Context(), "mirror")
		for _, lease := range leases.Leases {
			if strings.HasPrefix(lease.Partition, users) != lease.Retired || !lease.Retired && lease.State != "running" {
				err = errors.Join(err, fmt.Errorf("%s is %s (asleep: %v) %s", lease.Partition, lease.State, lease.Asleep, lease.Reason))
			}
		}

		if len(leases.Leases) < 6 {
			err = errors.Join(err, fmt.Errorf("%d partitions", len(leases.Leases)))
		}

		return err
	})
}

// openMirror opens the writer of a faithful copy.
func openMirror(t *testing.T, b *harness.KafkaBroker, from, to string, likeSource bool) error {
	t.Helper()
	s := newTestSink(t, b.Addr, to, faithfully, func(c *Config, spec *route.Spec) {
		c.LikeSource, spec.Input.Config = &likeSource, &Config{URL: b.Addr, Topic: from}
	})
	w, err := s.openWriter(t.Context(), sinkClaim())
	if err != nil {
		return err
	}

	return w.Close()
}

func TestOnlyLikeSourceMakesACopyDeleteMore(t *testing.T) {
	t.Parallel()
	b := harness.Kafka(t)
	topic := b.Topic(t, 3, kafkatopic.CleanupPolicy, "compact", kafkatopic.RetentionTime, "60000", kafkatopic.MaxMessageBytes, "2000000")
	for likeSource, want := range map[bool]string{
		true:  "3 cleanup.policy=compact&max.message.bytes=2000000&retention.ms=60000",
		false: "3 max.message.bytes=2000000&retention.ms=-1",
	} {
		to := fmt.Sprint(topic, likeSource)
		if err := openMirror(t, b, topic, to, likeSource); err != nil {
			t.Fatal(err)
		}

		if partitions, config, err := describeCopy(t, b, to); fmt.Sprint(partitions, " ", config.Encode()) != want {
			t.Errorf("like_source %v: %d %s, %v", likeSource, partitions, config.Encode(), err)
		}
	}
}

func TestAMirrorInTheOppositeDirectionIsRefused(t *testing.T) {
	t.Parallel()
	b := harness.Kafka(t)
	first, second := b.Topic(t, 1), b.Topic(t, 1)
	for _, step := range []struct{ from, to, refusal string }{
		{first, second, ""},
		{second, first, "go round without end"},
		{first, second, ""},
		{second, second + "-further", ""},
		{first, first, "into itself"},
	} {
		err := openMirror(t, b, step.from, step.to, true)
		if step.refusal == "" && err != nil || step.refusal != "" && (connectors.Classify(err) != connectors.ClassPermanent || !strings.Contains(fmt.Sprint(err), step.refusal)) {
			t.Errorf("%s to %s: %v", step.from, step.to, err)
		}
	}
}

// storedInput stands for the config of a backup.
type storedInput struct{}

func (storedInput) ChooseFaithful(route.Side) *route.ConfigError { return nil }

func TestARestoreCreatesTopicsFromItsMessages(t *testing.T) {
	t.Parallel()
	b := harness.Kafka(t)
	prefix := b.Topic(t, 1)
	s := newTestSink(t, b.Addr, prefix+"${metadata:mqb.src.topic}", faithfully, func(_ *Config, spec *route.Spec) { spec.Input.Config = storedInput{} })
	claim := sinkClaim()
	log := &sharedLog{}
	claim.Spec, claim.Dropped, claim.Log = s.spec, &connectors.DroppedFields{}, slog.New(slog.NewTextHandler(log, nil))
	w, err := s.openWriter(t.Context(), claim)
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()

	for _, step := range []struct {
		topic, partition, settings string
		age                        time.Duration
		want                       string
	}{
		{"a", "1/2", "cleanup.policy=compact", 1000 * time.Hour, "[1] of 2 cleanup.policy=compact"},
		{"a", "4/5", "cleanup.policy=compact", 0, "[1 4] of 5 cleanup.policy=compact"},
		{"a", "0/2", "cleanup.policy=compact", 0, "[0 1 4] of 5 cleanup.policy=compact"},
		{"b", "0/1", "retention.ms=86400000", time.Hour, "[0] of 1 retention.ms=86400000"},
		{"b", "0/1", "retention.ms=86400000", 25 * time.Hour, "[0 0] of 1 retention.ms=86400000"},
		{"c", "0/1", "", 1000 * time.Hour, "[0] of 1 retention.ms=-1"},
	} {
		batch := message.NewBatch()
		batch.Append([]byte("x"), 0, 1)
		batch.SetKey([]byte(step.partition))
		batch.AddText(metaTopic, step.topic)
		batch.AddText(propertyPartition, step.partition)
		batch.AddText(propertySettings, step.settings)
		batch.AddText(faithful.Timestamp, fmt.Sprint(time.Now().Add(-step.age).UnixMilli()))
		if err := w.(*writer).Write(t.Context(), batch, 0, 1); err != nil {
			t.Fatal(err)
		}

		var used []int32
		for _, record := range consume(t, b, prefix+step.topic) {
			used = append(used, record.Partition)
		}

		partitions, config, err := describeCopy(t, b, prefix+step.topic)
		if got := fmt.Sprint(used, " of ", partitions, " ", config.Encode()); got != step.want {
			t.Errorf("%+v: %s, %v", step, got, err)
		}
	}

	log.await(t, `whether records are gone)" topic=`+prefix+"b")
}

func TestAListSharesItsConnectionsAndItsGroup(t *testing.T) {
	t.Parallel()
	b := harness.Kafka(t)
	topics := []string{b.Topic(t, 2), b.Topic(t, 1)}
	for i, topic := range topics {
		b.ProduceN(t, topic, 0, 0, 3+i)
	}

	s := newTestSource(t, b, strings.Join(topics, ",")+",missing", func(c *Config, _ *route.Spec) { c.GroupID, c.SourceMetadata = topics[0], true })
	harness.Eventually(t, time.Minute, func() error { return s.refuseLiveGroup(t.Context()) }) // the coordinator may be loading
	partitions, err := s.Partitions(t.Context())
	if len(partitions) != 3 || err != nil || !strings.Contains(fmt.Sprint(s.Check(t.Context())), "topic missing") {
		t.Fatalf("%+v, %v; the check says %v", partitions, err, s.Check(t.Context()))
	}

	var all []connectors.Committed
	for _, partition := range partitions {
		all = append(all, connectors.Committed{Partition: partition})
		claim := s.testClaim(t, 0, message.Position{})
		if claim.Partition = partition; partition.PartNumber > 0 {
			continue
		}

		r := openClaim(t, s, claim)
		batch := read(t, r)
		topic, _ := batch.Meta(1, dialectTopic)
		offset, _ := batch.Meta(1, dialectOffset)
		if string(topic) != partition.PartSource || string(offset) != "1" {
			t.Errorf("%s has the topic %s and the offset %s", partition.ID, topic, offset)
		}

		if err := r.Settle(t.Context(), batch.PositionAfter(1)); err != nil {
			t.Fatal(err)
		}

		batch.Release()
	}

	backlogs, err := s.Backlogs(t.Context(), all)
	for i, backlog := range backlogs {
		want := map[string]int64{topics[0] + "-0": 1, topics[1] + "-0": 2}[partitions[i].ID]
		if backlog.Count != want {
			t.Errorf("%s has a backlog of %d, want %d", partitions[i].ID, backlog.Count, want)
		}
	}

	if len(backlogs) != 3 || len(s.lanes) != 1 {
		t.Errorf("%d backlogs, %d lanes, %v", len(backlogs), len(s.lanes), err)
	}

	if _, err := newTestSource(t, b, topics[0]+",missing", drain).Partitions(t.Context()); err == nil {
		t.Error("a copy leaves out a missing topic")
	}
}

func TestATopicThatGetsAnIDIsTheSameTopic(t *testing.T) {
	t.Parallel()
	b := harness.Kafka(t)
	topic := b.Topic(t, 1)
	b.ProduceN(t, topic, 0, 0, 3)
	s := newTestSource(t, b, topic)
	claim := s.testClaim(t, 0, position{offset: 2, epoch: -1}.encode())

	now, _ := s.Identify(t.Context(), claim.Partition, "")
	cluster, _, _ := strings.Cut(now, "/")
	if got, err := s.Identify(t.Context(), claim.Partition, cluster+"/AAAAAAAAAAAAAAAAAAAAAA=="); got != now {
		t.Fatalf("%q, %v", got, err)
	}

	if _, err := s.Identify(t.Context(), claim.Partition, cluster+"/BAAAAAAAAAAAAAAAAAAAAA=="); !errors.Is(err, connectors.ErrGap) {
		t.Errorf("another id: %v", err)
	}

	batch := read(t, openClaim(t, s, claim))
	defer batch.Release()

	if batch.Len() != 1 || batch.Msg(0).Ordinal != 2 {
		t.Errorf("%d records", batch.Len())
	}
}
