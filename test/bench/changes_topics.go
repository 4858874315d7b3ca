package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/test/harness"
)

// eventTopics has a topic for the change events of each table.
type eventTopics struct {
	broker   *harness.KafkaBroker
	database *harness.Process
	admin    *kadm.Client
	names    []string
	// wanted counts the events of one run, and deleted those of all earlier runs.
	wanted, deleted int
}

func newEventTopics(p *program, broker *harness.KafkaBroker, source changeSource, wanted int) *eventTopics {
	t := &eventTopics{broker: broker, database: source.process, admin: broker.Admin(p), wanted: wanted}
	for _, table := range shopTables {
		name := "shop." + source.schema + "." + table
		broker.CreateTopic(p, name, kafkaPartitions)
		t.names = append(t.names, name)
	}

	return t
}

func (t *eventTopics) countEvents(ctx context.Context) (count int, err error) {
	ends, err := t.admin.ListEndOffsets(ctx, t.names...)
	ends.Each(func(end kadm.ListedOffset) { count += int(end.Offset) })
	return count - t.deleted, errors.Join(err, ends.Error())
}

func (t *eventTopics) deleteEvents(ctx context.Context) error {
	ends, err := t.admin.ListEndOffsets(ctx, t.names...)
	if err != nil {
		return err
	}

	t.deleted = 0
	ends.Each(func(end kadm.ListedOffset) { t.deleted += int(end.Offset) })
	results, err := t.admin.DeleteRecords(ctx, ends.Offsets())
	return errors.Join(err, results.Error())
}

// measureWriter measures a program from its first events in Kafka to its last one. Those that arrive before
// the clock starts are charged at the rate of the others.
func (t *eventTopics) measureWriter(ctx context.Context, writer *harness.Process) (sample, error) {
	early, err := t.awaitEvents(ctx, writer, 1)
	if err != nil {
		return sample{}, err
	}

	if early > t.wanted/2 {
		return sample{}, errors.New("most events arrived at once (use more rows)")
	}

	serverCPU := func() time.Duration { return treeCPU(t.broker.Process().Pid()) + treeCPU(t.database.Pid()) }
	began, writerBefore, serversBefore := time.Now(), treeCPU(writer.Pid()), serverCPU()
	if _, err := t.awaitEvents(ctx, writer, t.wanted); err != nil {
		return sample{}, err
	}

	forAll := func(spent time.Duration) time.Duration {
		return time.Duration(float64(spent) * float64(t.wanted) / float64(t.wanted-early))
	}
	once := make(chan struct{})
	close(once)

	return sample{
		wall: forAll(time.Since(began)), cpu: forAll(treeCPU(writer.Pid()) - writerBefore), serverCPU: forAll(serverCPU() - serversBefore),
		rssMiB: watchPeak(writer.Pid(), once),
	}, nil
}

func (t *eventTopics) awaitEvents(ctx context.Context, writer *harness.Process, least int) (int, error) {
	const patience = 45 * time.Second
	last, lastGrowth := 0, time.Now()
	for range wait.Poll(ctx, 25*time.Millisecond) {
		select {
		case <-writer.Done():
			return 0, fmt.Errorf("ended before its work was done:\n%s", writer.Log())
		default:
		}

		switch count, err := t.countEvents(ctx); {
		case err != nil || count >= least:
			return count, err
		case count > last:
			last, lastGrowth = count, time.Now()
		case time.Since(lastGrowth) > patience:
			return 0, fmt.Errorf("stalled after %d of %d events:\n%s", count, t.wanted, writer.Log())
		}
	}

	return 0, ctx.Err()
}

// readDigests yields a line for each partition. It has a hash of the keys, old rows, new rows and operations, in their
// order. The rest of an event has times, and details about its writer.
func (t *eventTopics) readDigests(ctx context.Context, yield func([]byte)) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(t.broker.Addr), kgo.ConsumeTopics(t.names...))
	if err != nil {
		return err
	}
	defer client.Close()

	digests := map[string]uint64{}
	for left := t.wanted; left > 0; {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}

		left -= fetches.NumRecords()
		for record := range fetches.RecordsAll() {
			rows, rest, _ := bytes.Cut(record.Value, []byte(`,"source":{`))
			_, operation, isEvent := bytes.Cut(rest, []byte(`,"op":"`))
			if !isEvent {
				return fmt.Errorf("not a change event: %s", record.Value)
			}

			partition := fmt.Sprint(record.Topic, "/", record.Partition)
			for _, part := range [][]byte{record.Key, rows, operation[:1]} {
				digests[partition] = xxh3.HashSeed(part, digests[partition])
			}
		}
	}

	for partition, digest := range digests {
		yield(fmt.Appendf(nil, `{%q:"%x"}`, partition, digest))
	}

	return nil
}
