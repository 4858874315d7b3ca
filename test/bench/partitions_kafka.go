package main

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/harness"
)

const (
	// backlogRecords make 1 MB in each partition.
	backlogRecords = 2000
	// batchRecords make a batch of about 50 kB.
	batchRecords = 100
)

var noteSource = rand.NewChaCha8([32]byte{})

// newNote returns a record of about 500 bytes, most of which are random.
func newNote(id int) []byte {
	var random [357]byte
	_, _ = noteSource.Read(random[:])
	note := fmt.Appendf(make([]byte, 0, 512), `{"id":%d,"note":"`, id)

	return append(base64.StdEncoding.AppendEncode(note, random[:]), `"}`...)
}

// writeSlowly calls write count times, at trickleRate.
func writeSlowly(ctx context.Context, count int, write func(i int) error) (err error) {
	began := time.Now()
	for i := 0; i < count && err == nil; i++ {
		sleepContext(ctx, time.Until(began.Add(time.Duration(i)*time.Second/trickleRate)))
		err = errors.Join(write(i), ctx.Err())
	}

	return err
}

var loopbackAddress = regexp.MustCompile(`(?:127\.0\.0\.1|localhost):(\d+)`)

// portIn returns the port of the first server in a text, or "".
func portIn(text string) string {
	if match := loopbackAddress.FindStringSubmatch(text); match != nil {
		return match[1]
	}

	return ""
}

// topicFeed writes to topics that have equally many partitions.
type topicFeed struct {
	broker     string
	topics     []string
	partitions int
}

func (w *work) newTopicFeed(ctx context.Context, partitions int, topics ...string) (topicFeed, error) {
	if err := w.startKafka(); err != nil {
		return topicFeed{}, err
	}

	// The broker creates its group coordinator on first use, which must not count as the start of a route.
	if err := harness.DeleteGroup(ctx, w.kafka.Addr, group); err != nil {
		return topicFeed{}, err
	}

	feed := topicFeed{w.kafka.Addr, topics, partitions}
	err := w.withAdmin(func(admin *kadm.Client) error {
		admin.SetTimeoutMillis(int32(stallTimeout.Milliseconds()))
		created, err := admin.CreateTopics(ctx, int32(partitions), 1, nil, topics...)
		if err := errors.Join(err, created.Error()); err != nil {
			return err
		}

		// A partition has an offset only after the broker has created its files.
		return fleet.Eventually(ctx, stallTimeout, func() error {
			ends, err := admin.ListEndOffsets(ctx, topics...)
			return errors.Join(err, ends.Error())
		})
	})

	return feed, err
}

// input reads one of the topics.
func (f topicFeed) input(topic int, group string) string {
	return fmt.Sprintf("{kafka: {url: %q, topic: %s, group_id: %s}}", f.broker, f.topics[topic], group)
}

func (f topicFeed) newClient(options ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(options, kgo.SeedBrokers(f.broker), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchMaxBytes(64<<10), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
}

// newRecord returns a record for a partition. turn counts through the partitions of all topics, and wraps around.
func (f topicFeed) newRecord(id, turn int) *kgo.Record {
	return &kgo.Record{Topic: f.topics[turn%len(f.topics)], Partition: int32(turn % f.partitions), Key: []byte(strconv.Itoa(id)), Value: newNote(id)}
}

func (f topicFeed) trickle(ctx context.Context, count int) error {
	client, err := f.newClient()
	if err != nil {
		return err
	}
	defer client.Close()

	promise := kgo.AbortingFirstErrPromise(client)
	err = writeSlowly(ctx, count, func(i int) error {
		client.Produce(ctx, f.newRecord(i, i), promise.Promise())
		return nil
	})

	return errors.Join(err, promise.Err())
}

// holdBacklog writes records in a transaction, which release commits. The node stays idle until then,
// and its partitions needn't start again as they would after a pause.
func (f topicFeed) holdBacklog(ctx context.Context, count int) (release func() error, err error) {
	client, err := f.newClient(kgo.TransactionalID("backlog"), kgo.TransactionTimeout(10*time.Minute))
	if err != nil {
		return nil, err
	}

	if err := errors.Join(client.BeginTransaction(), f.produce(ctx, client, count)); err != nil {
		client.Close()
		return nil, err
	}

	return func() error {
		defer client.Close()
		return client.EndTransaction(ctx, kgo.TryCommit)
	}, nil
}

func (f topicFeed) produce(ctx context.Context, client *kgo.Client, count int) error {
	promise := kgo.AbortingFirstErrPromise(client)
	for i := range count {
		client.Produce(ctx, f.newRecord(i, i/batchRecords), promise.Promise())
	}

	defer syscall.Sync()
	return promise.Err()
}

func (f topicFeed) load(ctx context.Context, routes string, output countedOutput) partitionLoad {
	return partitionLoad{
		routes: routes, ports: [2]string{portIn(f.broker), output.port}, target: output.target,
		trickle: func(count int) error { return f.trickle(ctx, count) },
		holdBacklog: func(*watchedNode) (int, func() error, error) {
			count := backlogRecords * f.partitions * len(f.topics)
			release, err := f.holdBacklog(ctx, count)
			return count, release, err
		},
	}
}

// kafkaLoad returns one route that reads a topic.
func kafkaLoad(newOutput outputMaker) func(*work, context.Context, int) (partitionLoad, error) {
	return func(w *work, ctx context.Context, size int) (partitionLoad, error) {
		name := fmt.Sprintf("notes-%d", size)
		feed, err := w.newTopicFeed(ctx, size, name)
		if err != nil {
			return partitionLoad{}, err
		}

		output, err := newOutput(w, ctx)
		if output.port == portIn(feed.broker) {
			output.port = "" // its sockets count as those of the input
		}

		return feed.load(ctx, fmt.Sprintf("%s: {input: %s, output: %s}\n", name, feed.input(0, name), output.spec), output), err
	}
}

// kafkaRoutes returns routes that each read a topic with one partition.
func (w *work) kafkaRoutes(ctx context.Context, size int) (partitionLoad, error) {
	names := make([]string, size)
	for i := range names {
		names[i] = fmt.Sprintf("notes-%d-of-%d", i, size)
	}

	feed, err := w.newTopicFeed(ctx, 1, names...)
	if err != nil {
		return partitionLoad{}, err
	}

	var routes strings.Builder
	for i, name := range names {
		fmt.Fprintf(&routes, "%s: {input: %s, output: null}\n", name, feed.input(i, name))
	}

	return feed.load(ctx, routes.String(), countedOutput{}), nil
}
