//go:build servers

package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/twmb/franz-go/pkg/kgo"
	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/datadir"
	"github.com/mqbridge/mqb/test/harness"
)

// topicOfDays has a partition with a late record, one in order, and an empty one. A record is named after its day.
func topicOfDays(t *testing.T) (broker *harness.KafkaBroker, topic string) {
	t.Helper()
	broker = harness.Kafka(t)
	topic = broker.Topic(t, 3, "retention.ms", "-1")
	var records []*kgo.Record
	for partition, days := range [][]int{{1, 3, 2, 5, 4}, {2, 3, 4}} {
		for _, n := range days {
			records = append(records, &kgo.Record{Topic: topic, Partition: int32(partition), Timestamp: day(n), Value: fmt.Appendf(nil, "%c%d", 'a'+partition, n)})
		}
	}

	broker.Produce(t, records...)
	return broker, topic
}

//tier:soak
func TestCopyOfKafkaByTime(t *testing.T) {
	t.Parallel()
	broker, topic := topicOfDays(t)
	from := "kafka://" + broker.Addr + "/" + topic

	wantCopied(t, "a1 b2", from, "--until", "2020-03-03")
	wantCopied(t, "a3 b3", from, "--since", "2020-03-03", "--until", "2020-03-04T01:00:00+01:00", "--batch-size", "2")
	wantCopied(t, "a4 a5 b4", from, "--since", "2020-03-04", "--drain")
	if r := wantCopied(t, "a5", from, "--since", "2020-03-04T00:00:00.0001Z", "--until", "9999-01-01"); strings.Count(r.err, "out of order from offset 4") != 1 {
		t.Errorf("want a warning for the late record: %s", r.err)
	}

	copied := broker.Topic(t, 3, "retention.ms", "-1")
	if r := mqbctl(t, "", "copy", from, "kafka://"+broker.Addr+"/"+copied, "--faithful", "--since", "2020-03-05", "--drain", "--data-dir", t.TempDir()); r.code != 0 {
		t.Fatalf("%+v", r)
	}

	wantCopied(t, "a4 a5", "kafka://"+broker.Addr+"/"+copied, "--since", "2020-03-01", "--drain")
	wantCopied(t, "", from, "--since", "1h", "--drain")

	broker.DeleteRecords(t, topic, 1, 2)
	r := wantCopied(t, "a1 a2 a3 a4 a5 b4", from, "--since", "1969-12-31T23:59:59.999Z", "--drain")
	if strings.Count(r.err, "has deleted its oldest records") != 1 {
		t.Errorf("want a warning for one partition: %s", r.err)
	}
}

//tier:soak
func TestRouteStartsAtATime(t *testing.T) {
	t.Parallel()
	broker, topic := topicOfDays(t)
	dir := t.TempDir()
	written := map[string]int{} // bytes, by file
	wantRun := func(want string, batchSize int, flags ...string) result {
		t.Helper()
		file := writeFile(t, "r.yaml", fmt.Sprintf(`routes: {r: {batch_size: %d, input: {kafka: {url: %q, topic: %s, group_id: %[3]s}},
  output: {file: {path: "%s/${partition}.txt", format: raw}}, existing_parts: skip}}`, batchSize, broker.Addr, topic, dir))
		_, r := runFile(t, file, dir, flags...)
		files, _ := filepath.Glob(filepath.Join(dir, "*.txt"))
		got := ""
		for _, file := range files {
			text := wholeFile(t, file)
			got += string(text[written[file]:])
			written[file] = len(text)
		}

		if r.code != 0 || sortedLines(got) != want {
			t.Fatalf("got %q, want %q: %+v", got, want, r)
		}

		return r
	}
	change := func(do func(*catalog.Catalog) error) {
		t.Helper()
		cat, closeState, err := datadir.Open(filepath.Join(dir, "state"))
		if err != nil {
			t.Fatal(err)
		}
		defer closeState()

		if err := do(cat); err != nil {
			t.Fatal(err)
		}
	}

	wantRun("a4 a5 b4", 10, "--position", "2020-03-04")
	if r := wantRun("", 10, "--position", "2020-03-01"); !strings.Contains(r.err, "route r is unchanged, so it keeps its position") {
		t.Errorf("the time was ignored silently: %+v", r)
	}

	wantRun("a4 a5", 11, "--position", "2020-03-05")

	change(func(cat *catalog.Catalog) error {
		_, _, err := cat.SetPosition(t.Context(), "r", topic+"-1", "2020-03-03", false)
		return err
	})
	wantRun("b3 b4", 11)

	change(func(cat *catalog.Catalog) error {
		_, _, err := cat.ResetToTime(t.Context(), "r", "2020-03-03", false)
		return err
	})
	wantRun("a2 a3 a4 a5 b3 b4", 11)

	change(func(cat *catalog.Catalog) error {
		_, err := cat.Reset(t.Context(), "r", topic+"-1")
		return err
	})
	wantRun("b2 b3 b4", 11)
}

func TestCopyOfANATSStreamByTime(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	js, _ := jetstream.New(server.Client(t))
	stream, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "times", Subjects: []string{"times.*"}})
	if err != nil {
		t.Fatal(err)
	}
	defer js.DeleteStream(context.Background(), "times") //nolint:errcheck // for a second run of the test

	at := []string{""} // by sequence
	for i, subject := range []string{"a", "a", "a", "a", "b", "a", "a"} {
		_, err := js.Publish(t.Context(), "times."+subject, fmt.Append(nil, i+1))
		stored, getErr := stream.GetMsg(t.Context(), uint64(i+1))
		if err := errors.Join(err, getErr); err != nil {
			t.Fatal(err)
		}

		at = append(at, catalog.FormatTime(stored.Time))
	}

	if err := errors.Join(stream.DeleteMsg(t.Context(), 1), stream.DeleteMsg(t.Context(), 4)); err != nil {
		t.Fatal(err)
	}

	from := server.URL() + "/times.a?stream=times"
	wantCopied(t, "3", from, "--since", at[3], "--until", at[6])
	wantCopied(t, "6 7", from, "--since", at[4], "--drain")
	wantCopied(t, "", from, "--until", at[2])
	if r := wantCopied(t, "2 3 6", from, "--since", at[1], "--until", at[7]); !strings.Contains(r.err, "has deleted its oldest records") {
		t.Errorf("no warning: %s", r.err)
	}
}

// addEntries adds an entry at midnight of each day. Its payload is the day.
func addEntries(t *testing.T, server *harness.RedisServer, days ...int) (stream string) {
	t.Helper()
	client, stream := server.Client(t), t.Name()+filepath.Base(filepath.Dir(t.TempDir()))
	for _, n := range days {
		add := client.B().Xadd().Key(stream).Id(fmt.Sprint(day(n).UnixMilli(), "-*")).FieldValue().FieldValue("payload", fmt.Sprint(n)).Build()
		if err := client.Do(t.Context(), add).Error(); err != nil {
			t.Fatal(err)
		}
	}

	return stream
}

func TestCopyOfARedisStreamByTime(t *testing.T) {
	t.Parallel()
	server := harness.Redis(t)
	stream := addEntries(t, server, 1, 2, 2, 3, 4)
	from := server.URL() + "?no_group=true&stream=" + stream
	if r := wantCopied(t, "2 2 3", from, "--since", "2020-03-02", "--until", "2020-03-04"); strings.Contains(r.err, "warning") {
		t.Error(r.err)
	}

	wantCopied(t, "", from, "--since", "2020-03-05", "--drain")
	client := server.Client(t)
	client.Do(t.Context(), client.B().Xtrim().Key(stream).Maxlen().Threshold("2").Build())
	if r := wantCopied(t, "3 4", from, "--since", "2020-03-02", "--drain"); !strings.Contains(r.err, "has deleted its oldest records") {
		t.Errorf("no warning: %s", r.err)
	}
}

// writeInThreeSeconds repeats a write until the clock of a server has passed two more seconds. It returns
// the numbers of the writes in the second one, and when that second and the third began.
func writeInThreeSeconds(t *testing.T, write func(n int) time.Time) (middle []int, since, until string) {
	t.Helper()
	var seconds []time.Time
	n := 0
	harness.Eventually(t, time.Minute, func() error {
		n++
		if at := write(n); !slices.ContainsFunc(seconds, at.Equal) {
			seconds = append(seconds, at)
		}

		if len(seconds) == 2 {
			middle = append(middle, n)
		}

		if len(seconds) < 3 {
			return errors.New("the clock stands still")
		}

		return nil
	})

	return middle, catalog.FormatTime(seconds[1]), catalog.FormatTime(seconds[2])
}

func formatAll(format string, numbers []int) string {
	var text strings.Builder
	for _, n := range numbers {
		fmt.Fprintf(&text, format+"\n", n)
	}

	return sortedLines(text.String())
}

//tier:soak
func TestCopyOfMongoDBChangesByTime(t *testing.T) {
	t.Parallel()
	server := harness.Mongo(t)
	db := server.NewDatabase(t)
	middle, since, until := writeInThreeSeconds(t, func(n int) time.Time {
		reply, err := db.RunCommand(t.Context(), bson.D{{Key: "insert", Value: "c"}, {Key: "documents", Value: bson.A{bson.M{"_id": n}}}}).Raw()
		if err != nil {
			t.Fatal(err)
		}

		seconds, _ := reply.Lookup("operationTime").Timestamp()
		return time.Unix(int64(seconds), 0)
	})

	from := "mongodb:?collection=c&consume=capture_new&database=" + db.Name() + "&url=" + url.QueryEscape(server.URL(""))
	wantCopied(t, formatAll(`{"_id":%d}`, middle), from, "--since", since, "--until", until)
	wantCopied(t, formatAll(`{"_id":%d}`, []int{middle[len(middle)-1] + 1}), from, "--since", until, "--drain")
}

func TestCopyOfObjectsByTime(t *testing.T) {
	t.Parallel()
	server := harness.S3(t)
	bucket := server.NewBucket(t)
	api := server.Client(t, bucket).API
	middle, since, until := writeInThreeSeconds(t, func(n int) time.Time {
		key := fmt.Sprintf("in/%d.txt", n)
		_, err := api.PutObject(t.Context(), &s3.PutObjectInput{Bucket: &bucket, Key: &key, Body: strings.NewReader(fmt.Sprintln(n))})
		head, headErr := api.HeadObject(t.Context(), &s3.HeadObjectInput{Bucket: &bucket, Key: &key})
		if err := errors.Join(err, headErr); err != nil {
			t.Fatal(err)
		}

		return *head.LastModified
	})

	wantCopied(t, formatAll("%d", middle), "object_store:?format=raw&url="+url.QueryEscape(server.URL(bucket+"/in/")), "--since", since, "--until", until)
}
