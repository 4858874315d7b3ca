//go:build servers

package kafka

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/objectstore"
	"github.com/mqbridge/mqb/internal/kafka/copycheck"
	"github.com/mqbridge/mqb/internal/kafka/kafkatopic"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// backupRig has a node that backs up topics into a folder, and restores them.
type backupRig struct {
	*testing.T
	broker *harness.KafkaBroker
	node   *mqb.Node
	api    *client.Client
	types  *connectors.Registry
	log    *sharedLog
	url    string
}

func newBackupRig(t *testing.T) *backupRig {
	t.Parallel()
	r := &backupRig{
		T: t, broker: harness.Kafka(t), log: &sharedLog{}, url: "file://" + t.TempDir() + "/",
		types: connectors.NewRegistry([]connectors.Type{Type(), objectstore.Type()}, nil),
	}

	token := filepath.Join(t.TempDir(), "token")
	r.must(os.WriteFile(token, []byte(strings.Repeat("0123456789abcdef", 4)), 0o600))

	var err error
	r.node, err = mqb.Start(t.Context(), mqb.Config{
		DataDir: t.TempDir(), Listen: fmt.Sprintf("127.0.0.1:%d", harness.FreePort(t)), TokenFile: token, Limits: &mqb.Limits{FileRoots: []string{os.TempDir()}},
		Plugins: []mqb.Plugin{mqb.Types(r.types)}, Log: slog.New(slog.NewTextHandler(r.log, nil)),
	})
	r.must(err)
	t.Cleanup(func() { _ = r.node.Stop(context.Background()) })

	r.api, err = client.New(r.node.Address(), client.Access{TokenFile: token})
	r.must(err)
	t.Cleanup(func() { r.api.Close() })
	return r
}

func (r *backupRig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *backupRig) output() string { return fmt.Sprintf("{object_store: {url: %q}}", r.url) }

func (r *backupRig) backUp(topic, output string) {
	_, err := r.node.Apply(r.Context(), fmt.Sprintf(`backup: {faithful_copy: true, roll: {age: 50ms}, checkpoint_interval: 50ms,
  input: {kafka: {url: %q, topic: %s, group_id: %[2]s}}, output: %[3]s}`, r.broker.Addr, topic, output))
	r.must(err)
}

func (r *backupRig) restoreRoute(url, topic string) string {
	return fmt.Sprintf("{faithful_copy: true, exit_on_empty: true, input: {object_store: {url: %q}}, output: {kafka: {url: %q, topic: %q}}}", url, r.broker.Addr, topic)
}

// restore writes each topic under its name with a suffix.
func (r *backupRig) restore(url, suffix string) {
	r.Helper()
	_, err := r.node.Apply(r.Context(), "restore"+suffix+": "+r.restoreRoute(url, "${metadata:mqb.src.topic}"+suffix))
	r.must(err)

	ctx, cancel := context.WithTimeout(r.Context(), time.Minute)
	defer cancel()
	r.must(r.node.Wait(ctx, "restore"+suffix))
}

// stored returns the records of partition 0 of a topic in the backup. It fails at a difference.
func (r *backupRig) stored(topic string) (contents []copycheck.Content, _ error) {
	spec, err := route.DecodeRoute("check", r.restoreRoute(r.url, "unused"), r.types)
	r.must(err)
	input, err := objectstore.Type().NewSource(spec.Input.Config, connectors.Site{Spec: spec})
	r.must(err)
	defer input.Close()

	listing, err := input.(copycheck.Side).Topics(r.Context(), nil)
	for _, finding := range listing.Findings {
		if finding.Kind != copycheck.KindSkipped {
			r.Fatal(finding)
		}
	}

	log := listing.Topics[topic].Logs[0]
	if log == nil {
		return nil, errors.Join(err, errors.New("the backup has no parts"))
	}

	cursor := log.Open(0, &copycheck.Digester{})
	defer cursor.Close()
	for {
		records, err := cursor.Next(r.Context(), nil)
		if len(records) == 0 {
			return contents, err
		}

		for _, record := range records {
			contents = append(contents, record.Content)
		}
	}
}

// awaitStored waits until the backup has exactly these records.
func (r *backupRig) awaitStored(topic string, records []*kgo.Record) {
	r.Helper()
	var digester copycheck.Digester
	var want []copycheck.Content
	for _, record := range records {
		content := digester.Content(record.Key, record.Value, record.Timestamp.UnixMilli())
		for _, header := range record.Headers {
			digester.AddHeader(&content, header.Key, header.Value)
		}

		want = append(want, content)
	}

	harness.Eventually(r.T, time.Minute, func() error {
		got, err := r.stored(topic)
		if err == nil && !slices.Equal(got, want) {
			err = fmt.Errorf("the backup has %d records, which differ from the %d of the topic", len(got), len(want))
		}

		return err
	})
}

func TestABackupHasTheContentOfEachKindOfRecord(t *testing.T) {
	r := newBackupRig(t)
	topic := "__" + r.broker.Topic(t, 1)
	r.broker.CreateTopic(t, topic, 1)

	kinds := [][]byte{nil, {}, []byte("text"), {0xff, 0, '\n'}}
	var records []*kgo.Record
	for n := range 256 {
		records = append(records, &kgo.Record{
			Topic: topic, Key: kinds[n%4], Value: kinds[n/4%4], Timestamp: time.Now().Add(-time.Duration(n) * time.Second),
			Headers: []kgo.RecordHeader{{Key: "z", Value: kinds[n/16%4]}, {Key: "a", Value: kinds[n/64]}, {Key: "z"}}[:n%7%4],
		})
	}

	r.broker.Produce(t, records...)
	r.backUp(topic, r.output())
	r.awaitStored(topic, consume(t, r.broker, topic))

	r.restore(r.url, "-new")
	awaitEqual(t, r.broker, topic, topic+"-new")
}

// Hazard: the position passes offsets without records between two parts, and the restore takes them for a lost part.
func TestABackupHasNoHoleAtAnAbortedTransaction(t *testing.T) {
	r := newBackupRig(t)
	topic := r.broker.Topic(t, 1)
	first, last := &kgo.Record{Topic: topic, Value: []byte("first")}, &kgo.Record{Topic: topic, Value: []byte("last")}
	r.broker.Produce(t, first)
	r.backUp(topic, r.output())
	r.awaitStored(topic, []*kgo.Record{first})

	producer := r.broker.Client(t, kgo.TransactionalID(topic))
	r.must(producer.BeginTransaction())
	r.must(producer.ProduceSync(t.Context(), &kgo.Record{Topic: topic}).FirstErr())
	r.must(producer.EndTransaction(t.Context(), kgo.TryAbort))

	admin := r.broker.Admin(t)
	harness.Eventually(t, time.Minute, func() error {
		offsets, err := admin.FetchOffsets(t.Context(), topic)
		if offset, _ := offsets.Lookup(topic, 0); offset.At != 3 {
			return errors.Join(err, fmt.Errorf("the backup is at offset %d", offset.At))
		}

		return nil
	})

	r.broker.Produce(t, last)
	r.awaitStored(topic, []*kgo.Record{first, last})
	r.restore(r.url, "-new")
}

func TestARestoreTakesTheSettingsThatKeepMost(t *testing.T) {
	r := newBackupRig(t)
	topic := r.broker.Topic(t, 1, kafkatopic.RetentionBytes, "2000000", kafkatopic.RetentionTime, "9000000")
	r.broker.ProduceN(t, topic, 0, 0, 1)
	r.backUp(topic, r.output())
	r.awaitStored(topic, consume(t, r.broker, topic))

	answers, err := r.broker.Admin(t).AlterTopicConfigs(t.Context(), []kadm.AlterConfig{
		{Name: kafkatopic.RetentionBytes, Value: new("5000000")}, {Name: kafkatopic.RetentionTime, Value: new("8000000")},
	}, topic)
	r.must(err)
	r.must(answers[0].Err)

	harness.Eventually(t, time.Minute, func() error {
		r.broker.ProduceN(t, topic, 0, 0, 1)
		parts, _ := filepath.Glob(strings.TrimPrefix(r.url, "file://") + "*/*/*/part-*")
		if text, _ := os.ReadFile(parts[len(parts)-1]); !strings.Contains(string(text), "retention.bytes=5000000") {
			return errors.New("the last part has the first settings")
		}

		return nil
	})

	r.restore(r.url, "-new")
	if _, config, err := describeCopy(t, r.broker, topic+"-new"); config.Encode() != "retention.bytes=5000000&retention.ms=9000000" {
		t.Errorf("the new topic has %s, %v", config.Encode(), err)
	}

	r.log.await(t, "--topic "+topic+"-new --add-config 'retention.ms=8000000')")
}

type unreachableHistory struct{ io.Closer }

func (unreachableHistory) Settings(context.Context, string) (_, _ kafkatopic.Settings, _ error) {
	return nil, nil, io.ErrUnexpectedEOF
}

func TestARestoreCreatesNoTopicWithoutItsStoredSettings(t *testing.T) {
	t.Parallel()
	b := harness.Kafka(t)
	topic := b.Topic(t, 1) + "-new"
	s := newTestSink(t, b.Addr, topic, faithfully, func(_ *Config, spec *route.Spec) { spec.Input.Config = storedInput{} })
	s.mirror.history = unreachableHistory{io.NopCloser(nil)}
	s.mirror.stored.Store(topic, &storedShape{topicShape: topicShape{partitions: 1}})

	if _, err := s.lookUpTopic(t.Context(), topic, topicRequest{log: slog.New(slog.DiscardHandler)}); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("got %v", err)
	}
}

func TestABackupOutlivesItsTopic(t *testing.T) {
	r := newBackupRig(t)
	topic := r.broker.Topic(t, 2)
	produceKeyed(t, r.broker, topic, 2)
	r.backUp(topic, fmt.Sprintf("{fanout: [%s, {object_store: {url: 'file://%s/'}}]}", r.output(), t.TempDir()))
	earlier := consume(t, r.broker, topic)
	harness.Eventually(t, time.Minute, func() error {
		if parts, _ := filepath.Glob(strings.TrimPrefix(r.url, "file://") + "*/*/*/part-*02.jsonl"); len(parts) < 2 {
			return errors.New("a partition lacks its last part")
		}

		return nil
	})

	// The second partition of the new topic stays empty.
	r.broker.DeleteTopic(t, topic)
	r.broker.CreateTopic(t, topic, 2)
	r.broker.ProduceN(t, topic, 0, 0, 5)
	_, err := r.api.ResetCheckpoints(t.Context(), "backup", "")
	r.must(err)
	r.awaitStored(topic, consume(t, r.broker, topic))
	r.awaitStored(topic+"~v1", slices.DeleteFunc(slices.Clone(earlier), func(record *kgo.Record) bool { return record.Partition != 0 }))

	r.restore(r.url, "-new")
	awaitEqual(t, r.broker, topic, topic+"-new")

	advised := r.url + "**/part-" + topic + "-00000*"
	r.log.await(t, "leaves out the earlier topic (to get its records, restore the url "+advised+")")
	r.restore(advised, "-old")
	r.log.await(t, "leaves out the later topic")
	if got := consume(t, r.broker, topic+"-old"); len(got) != len(earlier) {
		t.Errorf("%d records of the earlier topic, want %d", len(got), len(earlier))
	}
}

func (unreachableHistory) IsEmpty(context.Context) bool { return false }
