package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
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
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// day returns midnight of a day in March 2020.
func day(n int) time.Time { return time.Date(2020, 3, n, 0, 0, 0, 0, time.UTC) }

func sortedLines(text string) string {
	return strings.Join(slices.Sorted(slices.Values(strings.Fields(text))), " ")
}

// wantCopied copies to files, and compares their sorted records.
func wantCopied(t *testing.T, want, from string, flags ...string) result {
	t.Helper()
	dir := t.TempDir()
	_, r := copyFiles(t, dir, append([]string{"--connect-timeout", "1m", from, filepath.Join(dir, "${partition}.txt")}, flags...)...)
	files, _ := filepath.Glob(filepath.Join(dir, "*.txt"))
	var text []byte
	for _, file := range files {
		text = append(text, wholeFile(t, file)...)
	}

	if got := sortedLines(string(text)); r.code != 0 || got != want {
		t.Errorf("%v: got %q, want %q: %+v", flags, got, want, r)
	}

	return r
}

func wantFailure(t *testing.T, r result, code int, parts ...string) {
	t.Helper()
	if r.code != code || slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(r.err, part) }) {
		t.Errorf("want exit code %d and %q, got %+v", code, parts, r)
	}
}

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

func TestCopyOfKafkaByTime(t *testing.T) {
	t.Parallel()
	broker, topic := topicOfDays(t)
	from := "kafka://" + broker.Addr + "/" + topic

	// Ranges that follow each other have each record once, also the late ones.
	wantCopied(t, "a1 b2", from, "--until", "2020-03-03")
	wantCopied(t, "a2 a3 b3", from, "--since", "2020-03-03", "--until", "2020-03-04T01:00:00+01:00", "--batch-size", "2")
	wantCopied(t, "a4 a5 b4", from, "--since", "2020-03-04", "--drain")
	wantCopied(t, "a4 a5", from, "--since", "2020-03-04T00:00:00.0001Z", "--until", "9999-01-01")
	wantCopied(t, "", from, "--since", "1h", "--drain")

	broker.DeleteRecords(t, topic, 1, 2)
	r := wantCopied(t, "a1 a2 a3 a4 a5 b4", from, "--since", "1969-12-31T23:59:59.999Z", "--drain")
	if strings.Count(r.err, "has deleted its oldest records") != 1 {
		t.Errorf("want a warning for one partition: %s", r.err)
	}
}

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
		cat, closeState, err := openLocalState(filepath.Join(dir, "state"))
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

func TestTimeIsStoredWithTheSeries(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	stored := func() lease.Route {
		t.Helper()
		kv, _, err := n.c.Get(t.Context(), n.keys.Route("r"))
		if err != nil || kv == nil {
			t.Fatal(kv, err)
		}

		decoded, _ := lease.Decode[lease.Route](kv.Value)
		return decoded
	}

	const file = "routes: {r: {input: {kafka: {url: '127.0.0.1:1', topic: t}}, output: null}}"
	if r := n.runCtl(t, file, "apply", "-", "--position", "2020-03-02"); !strings.Contains(r.out, "starts at 2020-03-02T00:00:00Z") {
		t.Fatalf("%+v", r)
	}

	first := stored()
	if !first.Since.Equal(day(2)) || first.Format != 1 {
		t.Errorf("stored %+v", first)
	}

	// The first release knows only these fields. It must refuse the spec, and keep the time if it pauses the route.
	type releasedRoute struct {
		UID, Series, Spec string
		Generation        uint64
	}
	released, _ := lease.Decode[releasedRoute](lease.Encode(first))
	if _, err := route.DecodeRoute("r", released.Spec, builtin.Registry()); err == nil {
		t.Errorf("the first release would run this from the wrong position:\n%s", released.Spec)
	}

	if got, err := lease.Decode[lease.Route](lease.Encode(released)); err != nil || !got.Since.Equal(day(2)) || got.Spec != first.Spec {
		t.Errorf("after a write of the first release: %+v, %v", got, err)
	}

	if r := n.runCtl(t, file, "apply", "-", "--position", "2020-03-01"); !strings.Contains(r.out, "keeps its position") {
		t.Errorf("the same file again: %+v", r)
	}

	n.runCtl(t, "", "checkpoint", "set", "r", "2020-03-03", "--dry-run")
	wantFailure(t, n.runCtl(t, "", "checkpoint", "set", "r", "9999-01-01", "-y"), 5, "is in the future")
	wantFailure(t, n.runCtl(t, "", "checkpoint", "set", "r", "17", "-y"), 2, "is not a time", "PARTITION VALUE")
	wantFailure(t, n.runCtl(t, "", "checkpoint", "set", "r", "", "1h", "-y"), 2, "partition is empty")
	wantFailure(t, n.runCtl(t, plain, "apply", "-", "--position", "1h"), 5, "static input cannot start or end at a time")
	if got := stored(); got.Series != first.Series {
		t.Errorf("the route was changed: %+v", got)
	}

	r := n.runCtl(t, "y\n", "checkpoint", "set", "r", "2020-03-03")
	if got := stored(); !got.Since.Equal(day(3)) || got.Series == first.Series || !strings.Contains(r.err, "Move all partitions of r to 2020-03-03T00:00:00Z?") {
		t.Errorf("%+v: %+v", got, r)
	}

	n.runCtl(t, "", "checkpoint", "reset", "r", "-y")
	if got := stored(); !got.Since.IsZero() {
		t.Errorf("after a reset: %+v", got)
	}
}

func TestCopyOfATableByTime(t *testing.T) {
	harness.LocalCases(t, "sqlite")
	t.Parallel()
	const rows = `INSERT INTO t VALUES (1, '2020-03-01 23:59:59.999'), (2, '2020-03-02 00:00:00'), (3, '2020-03-02 00:00:00'), (4, '2020-03-03 00:00:00')`
	postgres := func(columnType string) func(*testing.T) string {
		return func(t *testing.T) string {
			db := harness.Postgres(t).NewDatabase(t)
			harness.PostgresExec(t, db, "SET timezone = 'UTC'; CREATE TABLE t (id int PRIMARY KEY, at "+columnType+"); "+rows+
				"; DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET timezone = ''Asia/Tokyo''', current_database()); END $$")
			return db
		}
	}
	for name, create := range map[string]func(*testing.T) string{
		"timestamptz": postgres("timestamptz"), "timestamp": postgres("timestamp"), "date": postgres("date"),
		"mariadb": func(t *testing.T) string {
			server := harness.MariaDB(t)
			db := server.NewDatabase(t)
			harness.MariaDBExec(t, server.Connect(t, db), "CREATE TABLE t (id int PRIMARY KEY, at datetime(3)); "+rows)
			return server.URL(db)
		},
		"sqlite": func(t *testing.T) string {
			path := filepath.Join(t.TempDir(), "t.db")
			harness.SQLiteExec(t, path, "CREATE TABLE t (id INTEGER PRIMARY KEY, at TEXT); "+rows+"; UPDATE t SET at = '2020-03-01T22:00:00-02:00' WHERE id = 3")
			return "sqlite://" + path
		},
	} {
		harness.RunCase(t, name, func(t *testing.T) {
			t.Parallel()
			from := "sqlx:?table=t&url=" + url.QueryEscape(create(t))
			const onlyID = `|transform?mapping={"id":"id"}`
			wantCopied(t, `{"id":2} {"id":3}`, from+"&cursor_column=at"+onlyID, "--since", "2020-03-02", "--until", "2020-03-03")
			wantCopied(t, `{"id":4}`, from+"&cursor_column=at"+onlyID, "--since", "2020-03-02T00:00:01Z", "--drain")

			file := "routes: {r: {input: {sqlx: {url: '" + create(t) + "', table: t, cursor_column: id}}, output: null}}"
			wantFailure(t, newNode(t).runCtl(t, file, "apply", "-", "--position", "1h"), 5, "cursor_column id", "such as created_at")
		})
	}
}

func TestResumedCopyKeepsItsTimes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	db, out := filepath.Join(dir, "t.db"), filepath.Join(dir, "out.jsonl")
	harness.SQLiteExec(t, db, `CREATE TABLE t (id INTEGER PRIMARY KEY, at TEXT); INSERT INTO t VALUES (1, datetime('now', '-9 hours')),
		(2, datetime('now', '-7 hours')), (3, datetime('now', '-5 hours')), (4, datetime('now', '-3 hours')), (5, datetime('now', '-1 hours'))`)
	from := "sqlite://" + db + `?table=t&cursor_column=at|transform?mapping={"id":"id"}`
	wantIDs := func(want string, flags ...string) {
		t.Helper()
		_, r := copyFiles(t, dir, append([]string{from, out, "--resume"}, flags...)...)
		if got := strings.NewReplacer(`{"id":`, "", "}\n", "").Replace(string(wholeFile(t, out))); r.code != 0 || got != want {
			t.Fatalf("%v: got %s, want %s: %+v", flags, got, want, r)
		}
	}

	wantIDs("2", "--since", "8h", "--until", "2h", "--limit", "1")
	_, r := copyFiles(t, dir, from, out, "--resume", "--since", "10h")
	wantFailure(t, r, 5, "the copy began with --since")

	// As if the copy had begun two hours ago.
	_, stateDir := (&copyOptions{from: from, to: out}).findState(filepath.Join(dir, "state"))
	var times copyTimes
	err := times.resume(stateDir)
	times.Until.Time = times.Until.Time.Add(-2 * time.Hour)
	if err := errors.Join(err, times.save(stateDir)); err != nil {
		t.Fatal(err)
	}

	wantIDs("23", "--since", "8h", "--until", "2h")
	wantIDs("234", "--until", "2h") // the copy was complete, so this is a new end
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

func TestTimesAreRefusedBeforeAnythingConnects(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, c := range []struct {
		args string
		code int
		want string
	}{
		{"in.csv --since 1h", 5, "filter on a field"},
		{"amqp://127.0.0.1:1?queue=q --until 1h", 5, "amqp input cannot start or end at a time"},
		{"redis://127.0.0.1:1?stream=s --since 1h", 5, "no_group=true"},
		{"nats://127.0.0.1:1/a?stream=s&consumer=c --since 1h", 5, "remove consumer"},
		{"kafka://127.0.0.1:1/t --since yesterday", 2, "a duration ago such as"},
		{"kafka://127.0.0.1:1/t --since 9999-01-01", 2, "in the future"},
		{"kafka://127.0.0.1:1/t --since 1h --until 2h", 2, "is not before --until"},
		{"kafka://127.0.0.1:1/t --until 2h --drain=false", 2, "exclude each other"},
	} {
		_, r := copyFiles(t, dir, append(strings.Fields(c.args), "--to", filepath.Join(dir, "out.jsonl"))...)
		wantFailure(t, r, c.code, c.want)
	}

	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("files were created: %v", left)
	}
}
