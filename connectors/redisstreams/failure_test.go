//go:build servers

package redisstreams_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

func command(t *testing.T, client rueidis.Client, words ...string) {
	t.Helper()
	if err := client.Do(t.Context(), client.B().Arbitrary(words[0]).Args(words[1:]...).Build()).Error(); err != nil {
		t.Fatal(err)
	}
}

// openReader starts a run that ends with the test.
func openReader(p *runs.Partition, address, stream, keys string) connectors.Reader {
	p.Helper()
	source := runs.Source(p.TB, fmt.Sprintf(`redis_streams: {url: "redis://%s", stream: %s, %s}`, address, stream, keys))
	return nextRun(p, source)
}

// wantRead reads these payloads, and settles none.
func wantRead(p *runs.Partition, reader connectors.Reader, want ...string) {
	p.Helper()
	if got, err := p.Read(reader, len(want), 0); err != nil || !slices.Equal(got, want) {
		p.Fatalf("got %q, %v; want %q", got, err, want)
	}
}

func TestSubscribersEachGetWhatIsAddedMeanwhile(t *testing.T) {
	t.Parallel()
	server, stream, p := harness.Redis(t), newStream(), runs.NewPartition(t)
	client := server.Client(t)
	early := openReader(p, server.Addr, stream, "subscriber_mode: true")
	add(t, client, stream, "a")
	late := openReader(p, server.Addr, stream, "subscriber_mode: true, internal_buffer_size: 1")
	add(t, client, stream, "b", "c")
	wantRead(p, early, "a", "b", "c")
	wantRead(p, late, "b", "c")

	if groups, err := client.Do(t.Context(), client.B().XinfoGroups().Key(stream).Build()).ToArray(); err != nil || len(groups) > 0 {
		t.Errorf("%d groups, %v", len(groups), err)
	}

	spec := decode(t, `redis_streams: {url: "redis://h", subscriber_mode: true}`, `sqlx: {url: "postgres://h/d", table: t}`)
	if got := route.Infer(spec, builtin.Registry()).Guarantee; got != route.AtMostOnce {
		t.Errorf("the route is %s", got)
	}
}

// Hazard: Redis delivers a deleted entry again without its fields, and it became an empty message.
func TestTrimmedEntriesAreReportedAndNotInvented(t *testing.T) {
	t.Parallel()
	server, stream, p := harness.Redis(t), newStream(), runs.NewPartition(t)
	client := server.Client(t)
	add(t, client, stream, "a", "b", "c")
	wantRead(p, openReader(p, server.Addr, stream, "read_from_start: true"), "a", "b", "c")

	command(t, client, "XTRIM", stream, "MAXLEN", "1")
	wantRead(p, openReader(p, server.Addr, stream, "read_from_start: true"), "c")
	if log := p.Log.String(); !strings.Contains(log, "entries=2") {
		t.Errorf("the log has %q", log)
	}
}

// Hazard: a run with a slow output took over its own entries, and wrote them twice.
func TestASlowRunDoesNotTakeOverItsOwnEntries(t *testing.T) {
	t.Parallel()
	server, stream, p := harness.Redis(t), newStream(), runs.NewPartition(t)
	add(t, server.Client(t), stream, "a")
	reader := openReader(p, server.Addr, stream, "read_from_start: true, redelivery_timeout_ms: 10, block_ms: 10")
	wantRead(p, reader, "a")

	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if batch, err := reader.Read(ctx); err == nil {
		t.Errorf("%s came again", batch.Payload(0))
	}
}

// Hazard: a copy ended without the entries of a consumer that had died long before.
func TestADrainTakesOverAllEntriesOfADeadConsumer(t *testing.T) {
	t.Parallel()
	server, stream, p := harness.Redis(t), newStream(), runs.NewPartition(t)
	client := server.Client(t)
	command(t, client, "XGROUP", "CREATE", stream, "g", "9", "MKSTREAM")
	for _, id := range []string{"1", "2", "3"} {
		command(t, client, "XADD", stream, id, "payload", id)
		command(t, client, "XCLAIM", stream, "g", "dead", "0", id, "IDLE", "3600000", "FORCE")
	}

	p.Claim.Spec.ExitOnEmpty, p.Claim.Spec.BatchSize = true, 1
	reader := openReader(p, server.Addr, stream, "group: g, internal_buffer_size: 1")
	wantRead(p, reader, "1", "2", "3")
	if _, err := p.Read(reader, 1, 0); !errors.Is(err, connectors.ErrEndOfInput) {
		t.Error(err)
	}
}

func TestASilentServerIsNeitherEmptyNorWaitedForForever(t *testing.T) {
	t.Parallel()
	server, stream, p := harness.Redis(t), newStream(), runs.NewPartition(t)
	proxy := harness.NewProxy(t, server.Addr)
	add(t, server.Client(t), stream, "a")
	p.Claim.Spec.ExitOnEmpty = true
	reader := openReader(p, proxy.Addr+"?write_timeout=3s", stream, "read_from_start: true, block_ms: 10")
	wantRead(p, reader, "a")

	proxy.Still(harness.Replies)
	defer proxy.Heal()
	_, err := p.Read(reader, 1, 0)
	runs.WantRetry(t, err, "read stream "+stream+": no answer")
}

func TestMetadataDoesNotReplaceThePayload(t *testing.T) {
	t.Parallel()
	server, stream, p := harness.Redis(t), newStream(), runs.NewPartition(t)
	batch := runs.Batch("real")
	batch.AddText("payload", "forged")
	if err := p.Writer(newSink(t, "url: %q, stream: %s", server.URL(), stream)).Write(p.Timeout(), batch, 0, 1); err != nil {
		t.Fatal(err)
	}

	wantRead(p, openReader(p, server.Addr, stream, "read_from_start: true"), "real")
}

// Hazard: the client library continues a cancelled write, and sent what the batch held by then.
func TestACancelledWriteDoesNotSendTheNextBatch(t *testing.T) {
	t.Parallel()
	server, stream, p := harness.StartRedis(t, "--appendonly", "no"), newStream(), runs.NewPartition(t)
	client, proxy := server.Client(t), harness.NewProxy(t, server.Addr)
	writer := p.Writer(newSink(t, "url: %q, stream: %s", "redis://"+proxy.Addr, stream))
	batch := runs.Batch(strings.Repeat("x", 16<<20), "last") // more than the network holds
	caught, release := proxy.Hold(func(chunk []byte) bool { return strings.Contains(string(chunk), "XADD") })
	go func() {
		<-caught
		_ = writer.Close()
	}()
	if writer.Write(t.Context(), batch, 0, 2) == nil {
		t.Fatal("the write succeeded")
	}

	copy(batch.Payload(1), "next")
	release()
	harness.Eventually(t, 20*time.Second, func() error {
		got, _ := read(t, client, stream, "0")
		if len(got) == 0 {
			return errors.New("nothing has arrived")
		}

		if got[1] != "last" {
			t.Errorf("the stream has %q", got[1])
		}

		return nil
	})
}

func TestAPasswordThatChangesIsNamedAndNeedsNoRestart(t *testing.T) {
	t.Parallel()
	server, p := harness.StartRedis(t), runs.NewPartition(t)
	admin := server.Client(t)
	command(t, admin, "ACL", "SETUSER", "mqb", "on", ">hunter2", "~*", "+@all")
	sink := runs.Sink(t, fmt.Sprintf("redis_streams: {url: %q, username: mqb, password: hunter2}", server.URL()))
	if err := write(t, sink); err != nil {
		t.Fatal(err)
	}

	command(t, admin, "ACL", "SETUSER", "mqb", "resetpass", ">other")
	command(t, admin, "CLIENT", "KILL", "USER", "mqb")
	harness.Eventually(t, 20*time.Second, func() error {
		err := sink.Check(p.Timeout())
		if runs.WantRetry(t, err); !strings.Contains(err.Error(), "check username and password") {
			return err
		}

		return nil
	})

	command(t, admin, "ACL", "SETUSER", "mqb", ">hunter2")
	harness.Eventually(t, 20*time.Second, func() error { return write(t, sink) })
}

func TestAnAddressWithTLSIsEncrypted(t *testing.T) {
	t.Parallel()
	authority := harness.NewAuthority(t)
	secured := harness.NewTLSProxy(t, harness.Redis(t).Addr, authority.Issue(t, "server"))
	for _, scheme := range []string{"rediss://", "redis://"} {
		if err := runs.Source(t, fmt.Sprintf("redis_streams: {url: %q, tls: {ca_file: %s}}", scheme+secured, authority.CA)).Check(t.Context()); err != nil {
			t.Errorf("%s: %v", scheme, err)
		}
	}

	runs.WantRetry(t, runs.Source(t, fmt.Sprintf("redis_streams: {url: %q}", "rediss://"+secured)).Check(t.Context()), "unknown authority")
}

// Hazard: a route that moved here from mq-bridge got a new group, which skipped the backlog.
func TestTheDefaultGroupIsThatOfMQBridge(t *testing.T) {
	t.Parallel()
	server, stream, p := harness.Redis(t), newStream(), runs.NewPartition(t)
	client := server.Client(t)
	command(t, client, "XGROUP", "CREATE", stream, "mq-bridge-"+stream, "$", "MKSTREAM")
	add(t, client, stream, "a")
	wantRead(p, openReader(p, server.Addr, stream, ""), "a")
}

func TestRequestsFillABatchUnlessEntriesAreLarge(t *testing.T) {
	t.Parallel()
	server := harness.Redis(t)
	client := server.Client(t)
	for size, want := range map[int]int64{10: 8, 1_000_000: 5} {
		stream, p := newStream(), runs.NewPartition(t)
		add(t, client, stream, slices.Repeat([]string{strings.Repeat("x", size)}, 8)...)
		reader := openReader(p, server.Addr, stream, "group: g, read_from_start: true, internal_buffer_size: 1")
		if _, err := p.Read(reader, 2, 0); err != nil {
			t.Fatal(err)
		}

		pending, err := client.Do(t.Context(), client.B().Xpending().Key(stream).Group("g").Build()).ToArray()
		if err != nil {
			t.Fatal(err)
		}

		if got, _ := pending[0].AsInt64(); got != want {
			t.Errorf("two requests got %d entries of %d bytes, want %d", got, size, want)
		}
	}
}

func TestARouteWithTheFormerDefaultGroupSkipsNothing(t *testing.T) {
	t.Parallel()
	source := runs.Source(t, fmt.Sprintf(`redis_streams: {url: "redis://%s", stream: orders}`, harness.Redis(t).Addr))
	_, err := source.Identify(t.Context(), connectors.Partition{}, "redis:orders/mqb-orders")
	if err == nil || !strings.Contains(err.Error(), "has read with mqb-orders") {
		t.Errorf("got %v, want an error that names the former group", err)
	}
}

func TestADrainWaitsForTheEntriesOfAConsumerThatHasJustDied(t *testing.T) {
	t.Parallel()
	server, stream, p := harness.Redis(t), newStream(), runs.NewPartition(t)
	client := server.Client(t)
	command(t, client, "XGROUP", "CREATE", stream, "g", "0", "MKSTREAM")
	add(t, client, stream, "a")
	command(t, client, "XREADGROUP", "GROUP", "g", "dead", "STREAMS", stream, ">")

	p.Claim.Spec.ExitOnEmpty = true
	reader := openReader(p, server.Addr, stream, "group: g, block_ms: 10, redelivery_timeout_ms: 1500")
	wantRead(p, reader, "a")
	if _, err := p.Read(reader, 1, 0); !errors.Is(err, connectors.ErrEndOfInput) {
		t.Error(err)
	}
}
