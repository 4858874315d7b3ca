//go:build servers

package redisstreams_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/rueidis"
	"go.uber.org/goleak"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/sinktest"
	"github.com/mqbridge/mqb/connectors/sourcetest"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
	"github.com/mqbridge/mqb/test/storm"
)

func TestMain(m *testing.M) {
	storm.Main()
	// After Close, the library's cluster client may still sleep for a few seconds before it notices.
	harness.Main(m,
		goleak.IgnoreAnyFunction("github.com/redis/rueidis.(*call).DelayDo.func1"),
		goleak.IgnoreAnyFunction("github.com/redis/rueidis.(*clusterClient)._refresh.func2"),
		goleak.IgnoreAnyFunction("github.com/redis/rueidis.(*clusterClient).redirectOrNew.func1"))
}

// streams numbers the streams of all tests, which share a server.
var streams atomic.Int64

func newStream() string { return fmt.Sprint("s", streams.Add(1)) }

func payload(i int) []byte {
	return fmt.Appendf(nil, `{"n":%d,"filler":"%s"}`, i, strings.Repeat("x", 400))
}

func add(t *testing.T, client rueidis.Client, stream string, payloads ...string) {
	t.Helper()
	commands := make(rueidis.Commands, 0, len(payloads))
	for _, text := range payloads {
		commands = append(commands, client.B().Xadd().Key(stream).Id("*").FieldValue().FieldValue("payload", text).Build())
	}

	for _, result := range client.DoMulti(t.Context(), commands...) {
		if err := result.Error(); err != nil {
			t.Fatal(err)
		}
	}
}

// read returns the payloads of a stream after the entry from, and the last entry.
func read(t *testing.T, client rueidis.Client, stream, from string) (payloads []string, last string) {
	t.Helper()
	entries, err := client.Do(t.Context(), client.B().Xrange().Key(stream).Start("("+from).End("+").Build()).AsXRange()
	if err != nil {
		t.Fatal(err)
	}

	last = from
	for _, entry := range entries {
		payloads, last = append(payloads, entry.FieldValues["payload"]), entry.ID
	}

	return payloads, last
}

func decode(t *testing.T, input, output string) *route.Spec {
	t.Helper()
	spec, err := route.DecodeRoute("orders", fmt.Sprintf("input: {%s}\noutput: {%s}\n", input, output), builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	return spec
}

func newSource(t *testing.T, keys string, args ...any) connectors.Source {
	t.Helper()
	spec := decode(t, "redis_streams: {"+fmt.Sprintf(keys, args...)+"}", `"null": {}`)
	sourcetest.Declare(t, builtin.Registry().DeclaredInput(spec))
	source, err := builtin.Registry().Source(spec, connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = source.Close() })

	return source
}

func newSink(t *testing.T, keys string, args ...any) connectors.Sink {
	t.Helper()
	spec := decode(t, "static: x", "redis_streams: {"+fmt.Sprintf(keys, args...)+"}")
	sinktest.Declare(t, builtin.Registry().DeclaredOutput(spec.Outputs()[0]))
	sink, err := builtin.Registry().Sink(spec, spec.Outputs()[0], connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = sink.Close() })

	return sink
}

func TestSource(t *testing.T) {
	t.Parallel()
	server := harness.Redis(t)
	client := server.Client(t)
	sourcetest.Run(t, sourcetest.Harness{Blocked: 200 * time.Millisecond, New: func(*testing.T) *sourcetest.Subject {
		stream := newStream()
		return &sourcetest.Subject{
			Spec: &route.Spec{Name: "sourcetest", MaxRecordBytes: 1000, OnError: route.OnErrorStop},
			Open: func(t *testing.T) connectors.Source {
				return newSource(t, "url: %q, stream: %s, read_from_start: true", server.URL(), stream)
			},
			Append: func(t *testing.T, from, n int) {
				var payloads []string
				for i := range n {
					payloads = append(payloads, string(payload(from+i)))
				}

				add(t, client, stream, payloads...)
			},
			Payload:    payload,
			Redelivers: true,
			AppendBad:  func(t *testing.T) { add(t, client, stream, strings.Repeat("x", 2000)) },
		}
	}})
}

func TestNothingIsLostInAStorm(t *testing.T) {
	t.Parallel()
	server := harness.StartRedis(t)
	client := server.Client(t)
	in, out, last := newStream(), newStream(), "0"
	if err := client.Do(t.Context(), client.B().XgroupCreate().Key(in).Group("mq-bridge-"+in).Id("0").Mkstream().Build()).Error(); err != nil {
		t.Fatal(err)
	}

	setup := storm.Storm{
		Input:    fmt.Sprintf("redis_streams: {url: %q, stream: %s, read_from_start: true, redelivery_timeout_ms: 1000, internal_buffer_size: 50}", server.URL(), in),
		Output:   fmt.Sprintf("redis_streams: {url: %q, stream: %s}", server.URL(), out),
		Messages: 4000,
		Publish:  func(payloads []string) { add(t, client, in, payloads...) },
		Collect: func() (payloads []string) {
			payloads, last = read(t, client, out, last)
			return payloads
		},
		Restart: func() {
			server.Process().Kill()
			server.Restart(t)
			client = server.Client(t)
			harness.Eventually(t, time.Minute, func() error { return client.Do(t.Context(), client.B().Ping().Build()).Error() }) // It loads its data first.
		},
	}
	storm.Run(t, setup)
	storm.RunIntoPostgres(t, setup)
}

func claimOf(epoch uint64, recorded string) connectors.Claim {
	return connectors.Claim{
		RouteUID: "uid", Partition: connectors.Partition{ID: "p"}, Epoch: epoch, Record: checkpoint.Record{Source: recorded},
		Spec: &route.Spec{BatchSize: 100, MaxRecordBytes: 1 << 20}, Budget: message.NewBudget(1 << 20), Gate: func() error { return nil }, Log: slog.New(slog.DiscardHandler),
	}
}

// nextRun claims the partition again, as a node does.
func nextRun(p *runs.Partition, source connectors.Source) connectors.Reader {
	p.Helper()
	var err error
	if p.Claim.Record.Source, err = source.Identify(p.Timeout(), p.Claim.Partition, p.Claim.Record.Source); err != nil {
		p.Fatal(err)
	}

	reader := p.Open(source)
	p.Cleanup(func() { _ = reader.Close() })
	return reader
}

// Hazard: a new group skips the unacknowledged entries of the deleted one, or reads the whole stream.
func TestADeletedGroupIsCreatedAgainAndSkipsNothing(t *testing.T) {
	t.Parallel()
	server, stream, p := harness.Redis(t), newStream(), runs.NewPartition(t)
	client := server.Client(t)
	source := runs.Source(t, fmt.Sprintf("redis_streams: {url: %q, stream: %s, group: g}", server.URL(), stream))
	add(t, client, stream, "before the route")
	reader := nextRun(p, source)
	add(t, client, stream, "a", "b")
	if backlog, err := source.(connectors.Backlogger).Backlogs(t.Context(), make([]connectors.Committed, 1)); err != nil || backlog[0].Count != 2 {
		t.Errorf("backlog %+v, %v", backlog, err)
	}

	command(t, client, "XGROUP", "DESTROY", stream, "g")
	_, err := p.Read(reader, 1, 0)
	runs.WantRetry(t, err, "was deleted")
	if got, err := p.Read(nextRun(p, source), 2, 1); err != nil || !slices.Equal(got, []string{"a", "b"}) {
		t.Fatalf("%q, %v", got, err)
	}

	nextRun(p, source) // It begins while b is unacknowledged.
	command(t, client, "XGROUP", "DESTROY", stream, "g")
	add(t, client, stream, "c")
	wantRead(p, nextRun(p, source), "b", "c")

	command(t, client, "DEL", stream)
	reader = nextRun(p, source)
	command(t, client, "XADD", stream, "1", "payload", "lower id")
	wantRead(p, reader, "lower id")
	if log := p.Log.String(); strings.Count(log, "created again") != 3 || strings.Count(log, "loss=true") != 3 {
		t.Errorf("the log has %q", log)
	}

	command(t, client, "XGROUP", "DESTROY", stream, "g")
	p.Claim.Spec.RequiredDelivery = route.ExactlyOnce
	if _, err := source.Open(p.Timeout(), p.Claim); connectors.Classify(err) != connectors.ClassPermanent {
		t.Errorf("a route that must not repeat entries: %v", err)
	}
}

// Hazard: trouble on the server is shown without a remedy, or ends the route for good.
func TestTroubleOnTheServerNamesTheRemedyAndPasses(t *testing.T) {
	t.Parallel()
	server := harness.StartRedis(t)
	admin := server.Client(t)
	command(t, admin, "SET", "text", "x")
	command(t, admin, "CONFIG", "SET", "requirepass", "hunter2")
	host := strings.TrimPrefix(server.URL(), "redis://")
	for name, c := range map[string]struct{ keys, says string }{
		"no password":    {fmt.Sprintf("url: %q, stream: s", server.URL()), "set username and password"},
		"wrong password": {fmt.Sprintf("url: %q, stream: s, password: wrong", server.URL()), "check username and password"},
		"another type":   {fmt.Sprintf(`url: "redis://:hunter2@%s", stream: text`, host), "choose another name"},
	} {
		sink := newSink(t, "%s", c.keys)
		err := write(t, sink)
		if connectors.Classify(err) != connectors.ClassConnection || !strings.Contains(err.Error(), c.says) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v", name, err)
		}

		_ = sink.Close()
	}
}

func write(t *testing.T, sink connectors.Sink) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	prepared, err := sink.Prepare(ctx, connectors.Partition{})
	if err != nil {
		return err
	}

	w, err := prepared.Open(ctx, claimOf(1, ""))
	if err != nil {
		return err
	}
	defer w.Close()
	batch := message.NewBatch()
	batch.Append([]byte("a"), 0, 1)
	return w.(connectors.PlainWriter).Write(ctx, batch, 0, 1)
}

// Hazard: the entries that still fitted into a full server were resent with each retry.
func TestAFullServerTakesNothingOfABatch(t *testing.T) {
	t.Parallel()
	server := harness.StartRedis(t)
	client, stream := server.Client(t), newStream()
	limitMemory := func(bytes int64) {
		t.Helper()
		if err := client.Do(t.Context(), client.B().ConfigSet().ParameterValue().ParameterValue("maxmemory", strconv.FormatInt(bytes, 10)).Build()).Error(); err != nil {
			t.Fatal(err)
		}
	}
	info, err := client.Do(t.Context(), client.B().Info().Section("memory").Build()).ToString()
	if err != nil {
		t.Fatal(err)
	}

	_, info, _ = strings.Cut(info, "used_memory:")
	text, _, _ := strings.Cut(info, "\r\n")
	used, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		t.Fatal(err)
	}

	p := runs.NewPartition(t)
	writer := p.Writer(newSink(t, "url: %q, stream: %s", server.URL(), stream))
	var payloads []string
	for i := range 40 {
		payloads = append(payloads, strings.Repeat(string(rune('A'+i)), 100_000))
	}

	limitMemory(used + 2_000_000) // enough for a part of them
	runs.WantRetry(t, writer.Write(p.Timeout(), runs.Batch(payloads...), 0, 40), "the server has reached its maxmemory")
	if got, _ := read(t, client, stream, "0"); len(got) > 0 {
		t.Errorf("the stream has %d entries", len(got))
	}

	limitMemory(0)
	if err := writer.Write(p.Timeout(), runs.Batch(payloads...), 0, 40); err != nil {
		t.Fatal(err)
	}

	if got, _ := read(t, client, stream, "0"); !slices.Equal(got, payloads) {
		t.Errorf("then the stream has %d entries", len(got))
	}
}

// Hazard: a transaction whose answer is lost is repeated, and nobody can tell the copies from others.
func TestABatchWhoseAnswerIsLostIsWrittenAgainWithItsIDs(t *testing.T) {
	t.Parallel()
	server := harness.Redis(t)
	client, stream, proxy := server.Client(t), newStream(), harness.NewProxy(t, server.Addr)
	p := runs.NewPartition(t)
	writer := p.Writer(newSink(t, "url: %q, stream: %s", "redis://"+proxy.Addr, stream))
	proxy.LoseReply(func(chunk []byte) bool { return bytes.Contains(chunk, []byte("EXEC")) })
	batch := runs.Batch("a", "b")
	runs.WantRetry(t, writer.Write(p.Timeout(), batch, 0, 2), "write to stream "+stream)
	if err := writer.Write(p.Timeout(), batch, 0, 2); err != nil {
		t.Fatal(err)
	}

	entries, err := client.Do(t.Context(), client.B().Xrange().Key(stream).Start("-").End("+").Build()).AsXRange()
	if err != nil || len(entries) != 4 {
		t.Fatalf("%d entries, %v", len(entries), err)
	}

	for i, payload := range []string{"a", "b", "a", "b"} {
		id := entries[i].FieldValues["mqb_message_id"]
		if entries[i].FieldValues["payload"] != payload || id == "" || id != entries[i%2].FieldValues["mqb_message_id"] {
			t.Errorf("entry %d: %v", i, entries[i].FieldValues)
		}
	}
}

// Hazard: a route that requires at-least-once runs on a server that forgets what it acknowledged.
func TestAServerThatForgetsIsRefusedOrWarnedAbout(t *testing.T) {
	t.Parallel()
	server := harness.StartRedis(t, "--appendfsync", "everysec")
	spec, err := route.DecodeRoute("orders", fmt.Sprintf("input: {static: x}\noutput: {redis_streams: {url: %q}}\nrequired_delivery: at-least-once\n", server.URL()), builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	sink, err := builtin.Registry().Sink(spec, spec.Outputs()[0], connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}
	defer sink.Close()
	if err := write(t, sink); connectors.Classify(err) != connectors.ClassPermanent || !strings.Contains(err.Error(), "appendfsync always") {
		t.Errorf("a server that syncs every second: %v", err)
	}
}
