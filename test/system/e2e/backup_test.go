//go:build servers

package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

const backupPartitions, backupRecords = 3, 240

// fillForBackup writes all kinds of keys, values and headers. Record n has the time start + n ms.
func fillForBackup(t *testing.T, kafka *harness.KafkaBroker, topic string, start time.Time) {
	t.Helper()
	kinds := [][]byte{nil, {}, []byte("text"), {0xff, 0, '\n'}, []byte(`{"a": 1} `)}
	var records []*kgo.Record
	for n := range backupRecords {
		records = append(records, &kgo.Record{
			Topic: topic, Partition: int32(n % backupPartitions), Timestamp: start.Add(time.Duration(n) * time.Millisecond), Key: kinds[n%5], Value: kinds[n/5%5],
			Headers: []kgo.RecordHeader{{Key: "z", Value: kinds[n/25%5]}, {Key: "a", Value: kinds[n%4]}, {Key: "z", Value: []byte(topic)}}[:n%4],
		})
	}

	kafka.Produce(t, records...)
}

// committedRecords returns the first count records by partition, without what a restore changes.
func committedRecords(t *testing.T, kafka *harness.KafkaBroker, topic string, count int) map[int32][]kgo.Record {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()

	client, all := kafka.Client(t, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted())), map[int32][]kgo.Record{}
	for count > 0 {
		fetches := client.PollFetches(ctx)
		fleettest.Must(t, fetches.Err())
		for _, r := range fetches.Records() {
			all[r.Partition] = append(all[r.Partition], kgo.Record{Key: r.Key, Value: r.Value, Headers: r.Headers, Timestamp: r.Timestamp})
			count--
		}
	}

	return all
}

func expectRestored(t *testing.T, kafka *harness.KafkaBroker, source, target string, count int) {
	t.Helper()
	if got, want := committedRecords(t, kafka, target, count), committedRecords(t, kafka, source, count); !reflect.DeepEqual(got, want) {
		t.Errorf("%s has\n%.2000s\nbut its source has\n%.2000s", target, fmt.Sprint(got), fmt.Sprint(want))
	}
}

func backupRoute(t *testing.T, dir, name, input, output string) []string {
	t.Helper()
	text := fmt.Sprintf("routes: {%s: {faithful_copy: true, exit_on_empty: true, required_delivery: exactly-once, batch_size: 7, roll: {records: 20}, input: {%s}, output: {%s}}}", name, input, output)
	return []string{"run", fleettest.Write(t, dir, name+".yaml", text), "--data-dir", filepath.Join(dir, name)}
}

//tier:soak
func TestBackupAndRestoreThroughKillsKeepEachRecordInOrder(t *testing.T) {
	t.Parallel()
	dir, kafka, store := t.TempDir(), harness.Kafka(t), harness.S3(t)
	source, target := kafka.Topic(t, backupPartitions), kafka.Topic(t, backupPartitions)
	bucket := fmt.Sprintf("object_store: {url: %q, compression: zstd}", store.URL(store.NewBucket(t)+"/b"))
	backup := backupRoute(t, dir, "backup", fmt.Sprintf("kafka: {url: %q, topic: %s, group_id: %[2]s}", kafka.Addr, source), bucket)
	restore := backupRoute(t, dir, "restore", bucket, fmt.Sprintf("kafka: {url: %q, topic: %s, transactions: true}", kafka.Addr, target))

	// One commit may take all records, so each kill is followed by new ones.
	count := 0
	fill := func() {
		fillForBackup(t, kafka, source, time.Now().Add(-time.Hour))
		count += backupRecords
	}

	fill()
	runWithKills(t, "part.intent-committed", backup, func(int) { fill() })
	runWithKills(t, "tx.committed", restore, func(int) {
		fill()
		_, err := fleet.Run(t.Context(), filepath.Join(fleettest.Build(t, ""), "mqbctl"), backup...)
		fleettest.Must(t, err)
	})
	expectRestored(t, kafka, source, target, count)
}

func TestEachTopicIsBackedUpInItsFolderAndRestored(t *testing.T) {
	t.Parallel()
	dir, kafka, start := t.TempDir(), harness.Kafka(t), time.Now().Add(-time.Hour).Truncate(time.Second)
	first, second, broker := kafka.Topic(t, backupPartitions), kafka.Topic(t, backupPartitions), "kafka://"+kafka.Addr+"/"
	fillForBackup(t, kafka, first, start)
	fillForBackup(t, kafka, second, start)
	runCopy(t, dir, broker+first+","+second, dir+`/b/?format=json&folders=["metadata:mqb.src.topic"]`, "--faithful", "--drain")

	restore := []string{"object_store:?url=file://" + dir + "/b/", broker + "?transactions=true&topic=${metadata:mqb.src.topic}.new", "--faithful", "--resume"}
	if out := runCopy(t, dir, append(restore, "--until", start.Add(100*time.Millisecond).Format(time.RFC3339Nano))...); !strings.HasPrefix(out, "200 records") {
		t.Errorf("up to the time: %s", out)
	}

	runCopy(t, dir, restore...)
	expectRestored(t, kafka, first, first+".new", backupRecords)
	expectRestored(t, kafka, second, second+".new", backupRecords)

	third := kafka.Topic(t, backupPartitions)
	runCopy(t, dir, dir+"/b/topic="+second+"/*?format=normal", broker+third, "--faithful")
	expectRestored(t, kafka, second, third, backupRecords)
}

func TestEnvelopesSayOnceThatTheyDropKeys(t *testing.T) {
	t.Parallel()
	dir, kafka := t.TempDir(), harness.Kafka(t)
	topic := kafka.Topic(t, backupPartitions)
	fillForBackup(t, kafka, topic, time.Now())

	from := "kafka://" + kafka.Addr + "/" + topic
	for _, to := range []string{dir + "/plain/?format=normal", dir + "/${partition}.jsonl?format=json"} {
		out, err := runWith(t.Context(), nil, filepath.Join(fleettest.Build(t, ""), "mqbctl"), "copy", from, to, "--drain", "-v", "--data-dir", dir+"/state")
		if err != nil || strings.Count(out, "these envelopes drop the keys") != 1 {
			t.Errorf("to %s: %v\n%s", to, err, out)
		}
	}
}

func TestFilesOfABackupAreRestoredByTheirNames(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for n, name := range []string{"b/02/part-1", "b/01/part-2", "b/02/part-3"} {
		fleettest.Must(t, os.MkdirAll(filepath.Join(dir, filepath.Dir(name)), 0o700))
		fleettest.Write(t, dir, name, fmt.Sprintf(`{"message_id":"1","payload":"%d","metadata":{"mqb.src.faithful":"1"}}`+"\n", n))
	}

	out := runCopy(t, dir, dir+"/b/*/part*?format=normal", "file:-?format=normal", "--faithful")
	if got := regexp.MustCompile(`"payload":"\d"`).FindAllString(out, -1); len(got) != 3 || !slices.IsSorted(got) {
		t.Errorf("got %s", out)
	}
}
