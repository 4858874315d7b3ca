//go:build servers

package lives

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// patience bounds each wait on a busy machine.
const patience = 2 * time.Minute

// settings are those of a topic.
type settings map[string]string

func (s settings) has(policy string) bool { return strings.Contains(s["cleanup.policy"], policy) }

// limit returns a number of which more keeps more.
func (s settings) limit(name string) int64 {
	n, _ := strconv.ParseInt(s[name], 10, 64)
	if n < 0 || strings.HasPrefix(name, "retention.") && !s.has("delete") {
		return math.MaxInt64
	}

	return n
}

// topicView is what a client sees of a topic. It has no partitions if the topic doesn't exist.
type topicView struct {
	settings   settings
	partitions []logView
}

type logView struct {
	start, end int64
	// records are the committed ones.
	records []*kgo.Record
	// stored counts aborted records and markers too.
	stored int64
	// diskBytes has each record's share of its batch, by offset.
	diskBytes map[int64]int64
}

// isCompacted reports whether the cleaner has removed anything, since only it leaves holes.
func (v logView) isCompacted() bool { return v.stored < v.end-v.start }

func (v logView) measure(batches []byte, records []*kgo.Record) {
	weigh := func(r *kgo.Record) int64 { return int64(len(r.Key) + len(r.Value) + 1) }
	for batch := (kmsg.RecordBatch{}); batch.ReadFrom(batches) == nil; {
		size := 12 + int64(batch.Length) // the length leaves out itself and the first offset
		members := slices.DeleteFunc(slices.Clone(records), func(r *kgo.Record) bool {
			return r.Offset < batch.FirstOffset || r.Offset > batch.FirstOffset+int64(batch.LastOffsetDelta)
		})

		var total int64
		for _, r := range members {
			total += weigh(r)
		}

		for _, r := range members {
			v.diskBytes[r.Offset] = size * weigh(r) / total
		}

		batches = batches[size:]
	}
}

// broker is a plain client. It caches no metadata, because topics are deleted and created again.
type broker struct {
	*harness.KafkaBroker
	t      *testing.T
	client *kgo.Client
}

func connect(t *testing.T, server *harness.KafkaBroker) broker {
	return broker{server, t, server.Client(t)}
}

func (b broker) view(name string) (view topicView) {
	b.t.Helper()
	harness.Eventually(b.t, patience, func() (err error) {
		view, err = b.tryView(name)
		return err
	})

	return view
}

func (b broker) tryView(name string) (view topicView, err error) {
	request := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}}
	metadata, err := request.RequestWith(b.t.Context(), b.client.SeedBrokers()[0])
	if err != nil || metadata.Topics[0].ErrorCode == kerr.UnknownTopicOrPartition.Code {
		return view, err
	}

	if view.settings = b.settingsOf(name); view.settings == nil {
		return view, errors.New("the topic was deleted meanwhile")
	}

	for partition := range int32(len(metadata.Topics[0].Partitions)) {
		log, err := b.readLog(name, metadata.Topics[0].TopicID, partition)
		if err != nil {
			return view, fmt.Errorf("read %s-%d: %w", name, partition, err)
		}

		view.partitions = append(view.partitions, log)
	}

	return view, kerr.ErrorForCode(metadata.Topics[0].ErrorCode)
}

var settingNames = []string{
	"cleanup.policy", "retention.ms", "retention.bytes", "delete.retention.ms", "min.compaction.lag.ms", "max.message.bytes", "compression.type", "segment.ms",
}

// settingsOf returns nil if the topic doesn't exist.
func (b broker) settingsOf(name string) settings {
	request := &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name, ConfigNames: settingNames},
	}}
	response, err := request.RequestWith(b.t.Context(), b.client.SeedBrokers()[0])
	fleettest.Must(b.t, err)
	if response.Resources[0].ErrorCode == kerr.UnknownTopicOrPartition.Code {
		return nil
	}

	fleettest.Must(b.t, kerr.ErrorForCode(response.Resources[0].ErrorCode))
	found := settings{}
	for _, config := range response.Resources[0].Configs {
		found[config.Name] = *config.Value
	}

	return found
}

func (b broker) readLog(name string, id [16]byte, partition int32) (logView, error) {
	ctx, server := b.t.Context(), b.client.SeedBrokers()[0]
	earliest := kmsg.NewPtrListOffsetsRequest()
	earliest.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: name, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: partition, CurrentLeaderEpoch: -1, Timestamp: -2}}}}
	listed, err := earliest.RequestWith(ctx, server)
	if err != nil {
		return logView{}, err
	}

	log := logView{start: listed.Topics[0].Partitions[0].Offset, end: math.MaxInt64, diskBytes: map[int64]int64{}}
	for next := log.start; next < log.end; {
		wanted := kmsg.NewFetchRequestTopicPartition()
		wanted.Partition, wanted.FetchOffset, wanted.PartitionMaxBytes = partition, next, 16<<20
		request := kmsg.NewPtrFetchRequest()
		request.IsolationLevel = 1
		request.Topics = []kmsg.FetchRequestTopic{{Topic: name, TopicID: id, Partitions: []kmsg.FetchRequestTopicPartition{wanted}}}
		response, err := request.RequestWith(ctx, server)
		if err != nil {
			return log, err
		}

		raw := &response.Topics[0].Partitions[0]
		all, after := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: next, KeepControlRecords: true}, raw, decompressor, nil)
		committed, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: next, IsolationLevel: kgo.ReadCommitted()}, raw, decompressor, nil)
		if all.Err != nil {
			return log, all.Err
		}

		log.measure(raw.RecordBatches, all.Records)
		log.records = append(log.records, committed.Records...)
		log.stored += int64(len(all.Records))
		log.end, next = raw.LastStableOffset, after
	}

	return log, nil
}

var decompressor = kgo.DefaultDecompressor()

func (b broker) create(name string, partitions int, chosen settings) {
	var pairs []string
	for setting, value := range chosen {
		pairs = append(pairs, setting, value)
	}

	b.CreateTopic(b.t, name, partitions, pairs...)
}

func (b broker) alter(name string, changes settings) {
	var configs []kadm.AlterConfig
	for setting, value := range changes {
		configs = append(configs, kadm.AlterConfig{Name: setting, Value: &value})
	}

	harness.Eventually(b.t, patience, func() error {
		answers, err := kadm.NewClient(b.client).AlterTopicConfigs(b.t.Context(), configs, name)
		if err != nil {
			return err
		}

		actual := b.settingsOf(name)
		for setting, value := range changes {
			if actual[setting] != value {
				return fmt.Errorf("%s of %s is still %s: %v", setting, name, actual[setting], answers[0].Err)
			}
		}

		return nil
	})
}

func (b broker) deleteIfExists(name string) {
	if b.settingsOf(name) != nil {
		b.DeleteTopic(b.t, name)
	}
}
