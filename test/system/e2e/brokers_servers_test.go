//go:build servers

package e2e

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// Hazard: an at-most-once input was settled once a second, so it moved prefetch_count messages a second.
//
//tier:soak
func TestAQueueWithoutPersistenceIsAcknowledgedPromptly(t *testing.T) {
	t.Parallel()
	dir, lines := t.TempDir(), strings.Repeat("{}\n", 100)
	queue, out := harness.RabbitMQ(t).URL()+"?queue=prompt&no_persistence=true", filepath.Join(dir, "out.jsonl")
	runCopy(t, dir, fleettest.Write(t, dir, "in.jsonl", lines), queue)

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	printed, err := runWith(ctx, nil, filepath.Join(fleettest.Build(t, ""), "mqbctl"), "copy", queue+"&prefetch_count=1", out, "--drain", "--data-dir", filepath.Join(dir, "state"))
	if got, _ := os.ReadFile(out); err != nil || string(got) != lines {
		t.Errorf("%d of 100 messages, %v\n%s", strings.Count(string(got), "\n"), err, printed)
	}
}

// Hazard: each copy is a new route, and gets a new session without the messages that waited for it.
func TestARepeatedCopyGetsWhatMQTTKeptForIt(t *testing.T) {
	t.Parallel()
	dir, topic := t.TempDir(), harness.Mosquitto(t).URL()+"?topic=repeated"
	runCopy(t, dir, topic, "-", "--drain")
	runCopy(t, dir, fleettest.Write(t, dir, "in.jsonl", "1\n2\n"), topic)
	if got := runCopy(t, dir, topic, "-", "--drain", "--no-resume"); got != "1\n2\n" {
		t.Errorf("got %q", got)
	}
}

// Hazard: the next copy is another consumer, and the entries after the bad one stay pending.
func TestACopyFromRedisContinuesAfterABadRecord(t *testing.T) {
	t.Parallel()
	dir, stream := t.TempDir(), harness.Redis(t).URL()+"?stream=continued"
	runCopy(t, dir, fleettest.Write(t, dir, "in.jsonl", `{"n":1}`+"\nbad\n"+`{"n":3}`+"\n"), stream)

	from, out := stream+"&read_from_start=true&redelivery_timeout_ms=0", filepath.Join(dir, "out.csv")
	printed, err := runWith(t.Context(), nil, filepath.Join(fleettest.Build(t, ""), "mqbctl"), "copy", from, out, "--drain", "--data-dir", filepath.Join(dir, "state"))
	if err == nil || !strings.Contains(fmt.Sprintf("%s %v", printed, err), "continued@") {
		t.Errorf("%v: %s", err, printed)
	}

	runCopy(t, dir, from, out, "--drain", "--resume", "--dlq", filepath.Join(dir, "dead.jsonl"))
	if got, _ := os.ReadFile(out); string(got) != "n\n1\n3\n" {
		t.Errorf("got %q", got)
	}
}

// Hazard: the ids in Kafka are random bytes, which other brokers refuse or damage.
//
//tier:soak
func TestRecordsFromKafkaKeepTheirIDsInOtherBrokers(t *testing.T) {
	t.Parallel()
	const id = "ff000d0a80818283848586878889fefd"
	raw, _ := hex.DecodeString(id)
	kafka := harness.Kafka(t)
	topic := kafka.Topic(t, 1)
	kafka.Produce(t, &kgo.Record{Topic: topic, Value: []byte("{}"), Headers: []kgo.RecordHeader{{Key: route.MessageIDKey, Value: raw}}})

	for _, queue := range []string{
		harness.Mosquitto(t).URL() + "?topic=ids", harness.Redis(t).URL() + "?stream=ids",
		harness.RabbitMQ(t).URL() + "?queue=ids", harness.NATS(t).URL() + "/ids.a",
	} {
		dir := t.TempDir()
		if !strings.HasPrefix(queue, "nats") {
			runCopy(t, dir, queue, "file:-?format=json", "--drain") // subscribes
		}

		runCopy(t, dir, "kafka://"+kafka.Addr+"/"+topic, queue, "--drain")
		if got := runCopy(t, dir, queue, "file:-?format=json", "--drain"); !strings.Contains(got, id) {
			t.Errorf("%s: got %q", queue, got)
		}
	}
}

// Hazard: a copy with --limit counts as complete, and the next one has forgotten what it wrote.
func TestACopyAfterALimitRecognizesRepeatedMessages(t *testing.T) {
	t.Parallel()
	server, dir := harness.Redis(t), t.TempDir()
	client := server.Client(t)
	for _, id := range []string{"a", "a", "b"} {
		fleettest.Must(t, client.Do(t.Context(), client.B().Xadd().Key("limited").Id("*").FieldValue().FieldValue("payload", "{}").FieldValue("mqb_message_id", id).Build()).Error())
	}

	from, to := server.URL()+"?stream=limited&read_from_start=true", "sqlite://"+dir+"/out.db?mode=rwc&table=t&auto_create_table=true"
	runCopy(t, dir, from, to, "--limit", "1")
	if got := runCopy(t, dir, from, to, "--drain"); !strings.HasPrefix(got, "1 record,") {
		t.Error(got)
	}
}

func TestALimitedCopyFromAQueueIsForgottenAfterAWeek(t *testing.T) {
	t.Parallel()
	dir, stream, db := t.TempDir(), harness.Redis(t).URL()+"?stream=forgotten", harness.Postgres(t).NewDatabase(t)
	in := fleettest.Write(t, dir, "in.jsonl", "{}\n")
	runCopy(t, dir, in, stream)
	runCopy(t, dir, stream+"&read_from_start=true", db+"?table=t&auto_create_table=true", "--limit", "1")

	for _, step := range []struct{ days, positions int }{{6, 1}, {8, 0}} {
		files, _ := filepath.Glob(filepath.Join(dir, "state", "copies", "*", "*"))
		for _, file := range files {
			fleettest.Must(t, os.Chtimes(file, time.Time{}, time.Now().AddDate(0, 0, -step.days)))
		}

		runCopy(t, dir, in, "-")
		if n := harness.PostgresValue[int](t, db, `SELECT count(*) FROM mqb_checkpoints`); n != step.positions {
			t.Errorf("%d positions after %d days, want %d", n, step.days, step.positions)
		}
	}
}

func TestARepeatedCopyFromAQueueKeepsWhatOthersAppended(t *testing.T) {
	t.Parallel()
	dir, stream := t.TempDir(), harness.Redis(t).URL()+"?stream=appended"
	runCopy(t, dir, fleettest.Write(t, dir, "in.jsonl", "1\n2\n"), stream)

	args := []string{stream + "&read_from_start=true", filepath.Join(dir, "out.jsonl"), "--limit", "1", "--append"}
	runCopy(t, dir, args...)
	fleettest.Must(t, os.WriteFile(args[1], []byte("1\nother\n"), 0o600))
	runCopy(t, dir, args...)
	if got, _ := os.ReadFile(args[1]); string(got) != "1\nother\n2\n" {
		t.Errorf("got %q", got)
	}
}

// Hazard: the session of a removed partition stays subscribed, and takes its share of all messages.
func TestAChangeOfPartitionsThatAbandonsMQTTSessionsIsRefused(t *testing.T) {
	t.Parallel()
	for change, isRefused := range map[[2]int]bool{{1, 2}: true, {3, 2}: true, {2, 3}: false} {
		dir := t.TempDir()
		for i, partitions := range change {
			text := fmt.Sprintf("r: {partitions: %d, input: {mqtt: {url: %q, topic: sessions}}, output: {}}", partitions, harness.Mosquitto(t).URL())
			printed, err := runWith(t.Context(), nil, filepath.Join(fleettest.Build(t, ""), "mqbctl"), "run", fleettest.Write(t, dir, "r.yaml", text), "--data-dir", filepath.Join(dir, "state"))
			if want := i == 1 && isRefused; (err != nil) != want || strings.Contains(fmt.Sprintf("%s %v", printed, err), "sessions that nobody reads") != want {
				t.Errorf("%v, run %d: %v: %s", change, i, err, printed)
			}
		}
	}
}

// Hazard: the old session stays in the shared subscription, and takes its share of all messages.
func TestOtherChangesThatAbandonMQTTSessionsAreRefused(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, "")
	fleettest.Start(t, f, "n1")

	type version struct {
		partitions int
		keys       string
	}
	for name, change := range map[string]struct {
		from, to  version
		isRefused bool
	}{
		"shared":  {version{2, "topic: a"}, version{2, "topic: a, client_id: x"}, true},
		"single":  {version{1, "topic: b, client_id: y"}, version{1, "topic: b, client_id: z"}, true},
		"qos0":    {version{3, "topic: c, qos: 0"}, version{2, "topic: c, qos: 0"}, true},
		"early":   {version{3, "topic: d, delayed_ack: true"}, version{2, "topic: d, delayed_ack: true"}, true},
		"topic":   {version{1, "topic: e, client_id: v"}, version{1, "topic: f, client_id: w"}, false},
		"cleaned": {version{3, "topic: g, clean_session: true"}, version{2, "topic: g, clean_session: true, client_id: u"}, false},
	} {
		format := func(v version) string {
			return fmt.Sprintf("%s: {partitions: %d, input: {mqtt: {url: %q, %s}}, output: {}}", name, v.partitions, harness.Mosquitto(t).URL(), v.keys)
		}
		fleettest.Apply(t, f, format(change.from))

		printed, err := f.Ctl(t.Context(), "apply", fleettest.Write(t, t.TempDir(), "r.yaml", format(change.to)), "--position", "keep")
		if (err != nil) != change.isRefused || strings.Contains(fmt.Sprintf("%s %v", printed, err), "sessions that nobody reads") != change.isRefused {
			t.Errorf("%s: %v: %s", name, err, printed)
		}
	}
}

// Hazard: two routes take turns with one session, and each acknowledges messages of the other's topic.
func TestTwoRoutesMayNotShareAnMQTTClientID(t *testing.T) {
	t.Parallel()
	const refusal = "route second: its input has the client id of route first"
	f := fleettest.New(t, "")
	fleettest.Start(t, f, "n1")
	dir, broker := t.TempDir(), harness.Mosquitto(t).URL()
	routeOf := func(name, url, id string) string {
		return fmt.Sprintf("%s: {input: {mqtt: {url: %q, topic: twins/%[1]s, client_id: %[3]s}}, output: {}}\n", name, url, id)
	}
	wantRefusal := func(isRefused bool, command, text string) {
		t.Helper()
		printed, err := f.Ctl(t.Context(), command, fleettest.Write(t, dir, "r.yaml", text))
		if (err != nil) != isRefused || strings.Contains(fmt.Sprintf("%s %v", printed, err), refusal) != isRefused {
			t.Errorf("%s %s: %v: %s", command, text, err, printed)
		}
	}

	first, second := routeOf("first", broker, "twin"), routeOf("second", broker, "twin")
	wantRefusal(true, "validate", first+second)
	wantRefusal(false, "validate", first+routeOf("second", broker, "other"))
	wantRefusal(false, "validate", first+routeOf("second", "mqtt://elsewhere", "twin"))

	wantRefusal(false, "apply", first)
	wantRefusal(false, "apply", first)
	wantRefusal(true, "apply", second)
	wantRefusal(true, "apply", routeOf("first", broker, "other")+second) // first keeps its id, since that change is refused
	_, err := f.Ctl(t.Context(), "pause", "first")
	fleettest.Must(t, err)
	wantRefusal(false, "apply", second)
	wantRefusal(false, "apply", first)
	if printed, err := f.Ctl(t.Context(), "resume", "first"); err == nil || !strings.Contains(fmt.Sprintf("%s %v", printed, err), "client id of route second") {
		t.Errorf("resume: %v: %s", err, printed)
	}

	// A route that is renamed in the file of a local run keeps its session.
	for _, name := range []string{"first", "second", "first"} {
		file := fleettest.Write(t, dir, "local.yaml", routeOf(name, broker, "renamed"))
		if printed, err := runWith(t.Context(), nil, filepath.Join(fleettest.Build(t, ""), "mqbctl"), "run", file, "--data-dir", filepath.Join(dir, "state")); err != nil {
			t.Errorf("run %s: %v: %s", name, err, printed)
		}
	}
}

// Hazard: a partition that waits for its output is running, so nothing shows that it is stuck.
//
//tier:soak stuckleg
func TestARunningPartitionShowsWhyItsWritesFail(t *testing.T) {
	t.Parallel()
	const retried = `nats: {url: %q, stream: %s, subject: %[2]s}, middlewares: [{retry: {max_attempts: 1000, max_interval_ms: 100}}]`
	for name, output := range map[string]string{"stuck": "{" + retried + "}", "stuckleg": "{fanout: [{" + retried + "}, {null: {}}]}"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := harness.NATS(t)
			js, err := jetstream.New(server.Client(t))
			fleettest.Must(t, err)
			full := jetstream.StreamConfig{Name: name, MaxMsgs: 1, Discard: jetstream.DiscardNew}
			_, err = js.CreateStream(t.Context(), full)
			fleettest.Must(t, err)

			f := fleettest.New(t, "")
			fleettest.Start(t, f, "n1")
			input := fleettest.Write(t, t.TempDir(), "in.jsonl", "1\n2\n")
			fleettest.Apply(t, f, fmt.Sprintf("r: {input: {file: {path: %q}}, output: %s}", input, fmt.Sprintf(output, server.URL(), name)))
			awaitOutput(t, f, "doctor", "running: nats: publish to "+name)
			if leases, err := f.Ctl(t.Context(), "leases"); !strings.Contains(string(leases), "it is probably full") {
				t.Errorf("leases: %v: %s", err, leases)
			}

			full.MaxMsgs = -1
			_, err = js.UpdateStream(t.Context(), full)
			fleettest.Must(t, err)
			awaitOutput(t, f, "doctor", "route r: partitions: 1 done")
		})
	}
}

// Hazard: while the output refuses writes, runs restart without a pause, and each one uses up a
// delivery that the broker allows.
//
//tier:soak fanout
func TestAQueueWaitsForAnOutputThatRefusesWrites(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	js, err := jetstream.New(server.Client(t))
	fleettest.Must(t, err)
	stream, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "refused"})
	fleettest.Must(t, err)
	_, err = js.Publish(t.Context(), "refused", []byte("x"))
	fleettest.Must(t, err)

	for name, output := range map[string]string{"single": "http: {url: %q}", "fanout": "fanout: [{http: {url: %q}}, {file: {path: " + t.TempDir() + "/out}}]"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, err := stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: name, MaxDeliver: 1})
			fleettest.Must(t, err)

			var isUp, hasArrived atomic.Bool
			service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				if isUp.Load() {
					hasArrived.Store(true)
				} else {
					w.WriteHeader(http.StatusServiceUnavailable)
				}
			}))
			t.Cleanup(service.Close)

			f := fleettest.New(t, "")
			fleettest.Start(t, f, "n1")
			fleettest.Apply(t, f, fmt.Sprintf("r: {give_up_after: 1s, input: {nats: {url: %q, stream: refused, consumer: %s}}, output: {"+output+"}}", server.URL(), name, service.URL))
			fleettest.Must(t, f.Until(t.Context(), time.Minute, "r gives up", func(l fleet.Leases) bool { return l.Count("quarantined", "") == 1 }))
			fleettest.AwaitLog(t, f, "n1", "max_deliver", time.Minute)

			isUp.Store(true)
			harness.Eventually(t, 30*time.Second, func() error {
				if !hasArrived.Load() {
					return errors.New("the message is lost")
				}

				return nil
			})
		})
	}
}

// Hazard: records are written, so the route looks healthy, but the queue keeps all of them.
func TestARunningPartitionShowsWhyItsAcknowledgementsFail(t *testing.T) {
	t.Parallel()
	server := harness.StartRedis(t)
	redis := server.Client(t)
	send := func(words ...string) {
		fleettest.Must(t, redis.Do(t.Context(), redis.B().Arbitrary(words...).Build()).Error())
	}

	send("XADD", "s", "*", "payload", "1")
	send("ACL", "SETUSER", "default", "-xack")
	f := fleettest.New(t, "")
	fleettest.Start(t, f, "n1")
	fleettest.Apply(t, f, fmt.Sprintf("r: {input: {redis_streams: {url: %q, stream: s, read_from_start: true}}}", server.URL()))
	awaitOutput(t, f, "doctor", "running: ", "acknowledge entries of s")

	send("ACL", "SETUSER", "default", "+xack")
	awaitOutput(t, f, "doctor", "route r: partitions: 1 running", " 0 failures")
}
