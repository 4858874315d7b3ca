//go:build servers

package redisstreams_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/batches"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/sinktest"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

// entriesOf returns the names and values of each entry, in their order.
func entriesOf(t *testing.T, server *harness.RedisServer, stream string) (entries [][]string) {
	t.Helper()
	found, err := server.Must(t, "XRANGE", stream, "-", "+").AsXRangeSlices()
	if err != nil {
		t.Fatal(err)
	}

	for _, entry := range found {
		var fields []string
		for _, field := range entry.FieldValues {
			fields = append(fields, field.Field, field.Value)
		}

		entries = append(entries, fields)
	}

	return entries
}

// payloadsOf returns the payloads that an output has written.
func payloadsOf(t *testing.T, server *harness.RedisServer, stream string) (payloads []string) {
	t.Helper()
	for _, fields := range entriesOf(t, server, stream) {
		payloads = append(payloads, fields[1])
	}

	return payloads
}

func wantPayloads(t *testing.T, server *harness.RedisServer, stream string, want ...string) {
	t.Helper()
	if got := payloadsOf(t, server, stream); !slices.Equal(got, want) {
		t.Errorf("%s has %.200q, want %.200q", stream, got, want)
	}
}

// verdicts returns the class of each message that a write has named.
func verdicts(t *testing.T, err error) map[int]connectors.Class {
	t.Helper()
	rows, ok := errors.AsType[*connectors.RowsError](err)
	if !ok {
		t.Fatalf("the write has named no message: %v", err)
	}

	classes := map[int]connectors.Class{}
	for _, row := range rows.Rows {
		classes[row.Index] = connectors.Classify(row.Err)
	}

	return classes
}

// troublesOf returns the states in which a server takes no entries.
func troublesOf(server *harness.RedisServer, stream string) []sinktest.Trouble {
	between := func(name, begin, end string) sinktest.Trouble {
		return sinktest.Trouble{Name: name, Begin: func(t *testing.T) func() {
			send := func(commands string) {
				for words := range strings.SplitSeq(commands, ";") {
					server.Must(t, strings.Fields(words)...)
				}
			}

			send(begin)

			return func() { send(end) }
		}}
	}

	return []sinktest.Trouble{
		between("OOM", "CONFIG SET maxmemory 1", "CONFIG SET maxmemory 0"),
		between("NOREPLICAS", "CONFIG SET min-replicas-to-write 1", "CONFIG SET min-replicas-to-write 0"),
		between("NOPERM", "ACL SETUSER default -xadd", "ACL SETUSER default +xadd"),
		between("WRONGTYPE", "RENAME "+stream+" aside; SET "+stream+" x", "RENAME aside "+stream),
		{Name: "READONLY", Begin: func(t *testing.T) func() {
			server.Must(t, "REPLICAOF", "127.0.0.1", strconv.Itoa(harness.FreePort(t)))

			return func() { server.Must(t, "REPLICAOF", "NO", "ONE") }
		}},
		{Name: "MISCONF", Begin: func(t *testing.T) func() {
			obstacle := filepath.Join(server.Dir, "dump.rdb")
			if err := os.Mkdir(obstacle, 0o700); err != nil {
				t.Fatal(err)
			}

			server.Must(t, "CONFIG", "SET", "save", "3600 1000000")
			server.Must(t, "BGSAVE")
			server.Await(t, "rdb_last_bgsave_status:err", "INFO", "persistence")

			return func() { server.Must(t, "CONFIG", "SET", "save", "") }
		}},
		{Name: "BUSY", Begin: func(t *testing.T) func() {
			ended := make(chan error, 1)
			go func() { ended <- server.Do(t.Context(), "EVAL", "while true do end", "0").Error() }()
			awaitReply(t, server, "BUSY")

			return func() {
				server.Must(t, "SCRIPT", "KILL")
				<-ended
			}
		}},
	}
}

func awaitReply(t *testing.T, server *harness.RedisServer, code string) {
	t.Helper()
	harness.Eventually(t, 20*time.Second, func() error {
		if err := server.Do(t.Context(), "XLEN", "any").Error(); err == nil || !strings.HasPrefix(err.Error(), code) {
			return fmt.Errorf("want %s: %w", code, err)
		}

		return nil
	})
}

func TestSink(t *testing.T) {
	t.Parallel()
	server := harness.StartRedis(t, "--busy-reply-threshold", "1")
	sinktest.Run(t, sinktest.Harness{Blocked: 200 * time.Millisecond, New: func(t *testing.T) *sinktest.Subject {
		stream, proxy := newStream(), harness.NewProxy(t, server.Addr)
		stall := func(*testing.T) func() {
			proxy.Still(harness.Requests)
			return proxy.Heal
		}

		return &sinktest.Subject{
			Open: func(t *testing.T) connectors.Sink {
				return newSink(t, "url: %q, stream: %s", "redis://"+proxy.Addr+"?write_timeout=3s", stream)
			},
			Rows: func(t *testing.T) (rows [][]byte) {
				for _, text := range payloadsOf(t, server, stream) {
					rows = append(rows, []byte(text))
				}

				return rows
			},
			Block: stall, Silence: stall, Troubles: troublesOf(server, stream),
		}
	}})
}

// Hazard: a server that was still loading its data counted as unsafe, and the route was quarantined.
func TestAServerThatIsBusyIsNotCalledUnsafe(t *testing.T) {
	t.Parallel()
	server, p := harness.StartRedis(t, "--busy-reply-threshold", "1"), runs.NewPartition(t)
	prepared, err := requiringSink(t, server, "").Prepare(p.Timeout(), p.Claim.Partition)
	if err != nil {
		t.Fatal(err)
	}

	troubles := troublesOf(server, "s")
	defer troubles[slices.IndexFunc(troubles, func(trouble sinktest.Trouble) bool { return trouble.Name == "BUSY" })].Begin(t)()

	_, err = prepared.Open(p.Timeout(), p.Claim)
	runs.WantRetry(t, err, "until the script has ended")
}

// requiringSink returns the sink of a route that requires at-least-once.
func requiringSink(t *testing.T, server *harness.RedisServer, keys string) connectors.Sink {
	t.Helper()
	text := fmt.Sprintf("input: {static: x}\noutput: {redis_streams: {url: %q, %s}}\nrequired_delivery: at-least-once\n", server.URL(), keys)
	spec, err := route.DecodeRoute("orders", text, builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	sink, err := builtin.Registry().Sink(spec, spec.Outputs()[0], connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = sink.Close() })

	return sink
}

// Hazard: a managed server has no CONFIG, and was told to set what it had set already.
func TestAServerWithoutCONFIGIsJudgedByWhatItShows(t *testing.T) {
	t.Parallel()
	for says, args := range map[string][]string{
		"doesn't show appendfsync with CONFIG GET": nil,
		"appendonly is no":                         {"--appendonly", "no"},
		"maxmemory-policy is allkeys-lru":          {"--maxmemory-policy", "allkeys-lru"},
	} {
		server, p := harness.StartRedis(t, append([]string{"--rename-command", "CONFIG", ""}, args...)...), runs.NewPartition(t)
		if err := write(t, requiringSink(t, server, "")); connectors.Classify(err) != connectors.ClassPermanent || !strings.Contains(err.Error(), says) {
			t.Errorf("got %v, want a refusal that says %q", err, says)
		}

		if err := write(t, requiringSink(t, server, "assume_durable: true")); err != nil {
			t.Errorf("with assume_durable: %v", err)
		}

		if err := p.Write(runs.Sink(t, fmt.Sprintf("redis_streams: {url: %q}", server.URL())), "b"); err != nil || !strings.Contains(p.Log.String(), says) {
			t.Errorf("without required_delivery: %v, and the log has %q", err, p.Log.String())
		}

		wantPayloads(t, server, "orders", "a", "b")
	}
}

// Hazard: the entries were added although MULTI was refused, and each retry added them again.
func TestAUserWhoMayOnlyAddEntriesWritesEachOnce(t *testing.T) {
	t.Parallel()
	server, stream := harness.Redis(t), newStream()
	server.Must(t, "ACL", "SETUSER", stream, "on", ">hunter2", "~"+stream, "+xadd", "+ping")
	sink := runs.Sink(t, fmt.Sprintf("redis_streams: {url: %q, stream: %s, username: %[2]s, password: hunter2}", server.URL(), stream))
	if err := runs.NewPartition(t).Write(sink, "a", "b"); err != nil {
		t.Error(err)
	}

	wantPayloads(t, server, stream, "a", "b")
}

// Hazard: the server closes the connection, so the record blocked its route forever.
func TestAValueThatIsTooLargeForTheServerIsABadRecord(t *testing.T) {
	t.Parallel()
	for name, args := range map[string][]string{"with CONFIG": nil, "without CONFIG": {"--rename-command", "CONFIG", ""}} {
		server, p := harness.StartRedis(t, append([]string{"--proto-max-bulk-len", "1mb"}, args...)...), runs.NewPartition(t)
		writer := p.Writer(runs.Sink(t, fmt.Sprintf("redis_streams: {url: %q}", server.URL())))
		batch := runs.Batch("a", strings.Repeat("x", 1<<20+1), "c")
		if got := verdicts(t, writer.Write(p.Timeout(), batch, 0, 3)); len(got) != 1 || got[1] != connectors.ClassData {
			t.Errorf("%s: %v", name, got)
		}

		wantPayloads(t, server, "orders", "a", "c")
	}
}

func TestRecordsChooseTheirStreamAndHeaders(t *testing.T) {
	t.Parallel()
	server, prefix, p := harness.Redis(t), newStream(), runs.NewPartition(t)
	writer := p.Writer(runs.Sink(t, fmt.Sprintf(`redis_streams: {url: %q, stream: "%s:${payload:to}", max_destinations: 2, headers: {n: "#${payload:n}"}}`, server.URL(), prefix)))
	payloads := []string{`{"to":"a","n":0}`, `{"to":"a:b","n":1}`, `{"n":2}`, `{"to":"b","n":3}`, `{"to":"c","n":4}`, `{"to":"a"}`, `{"to":"a","n":6}`}
	batch := runs.Batch(payloads...)
	batch.AddText("n", "replaced")

	err := writer.Write(p.Timeout(), batch, 0, len(payloads))
	if got := fmt.Sprint(verdicts(t, err)); got != "map[1:data 2:data 4:data 5:data]" {
		t.Errorf("%s: %v", got, err)
	}

	wantPayloads(t, server, prefix+":a", payloads[0], payloads[6])
	wantPayloads(t, server, prefix+":b", payloads[3])
	if got := entriesOf(t, server, prefix+":a")[1][4:]; !slices.Equal(got, []string{"n", "#6"}) {
		t.Errorf("the headers are %q", got)
	}
}

func TestARecordIsBadIfOnlyItsStreamCannotBeWritten(t *testing.T) {
	t.Parallel()
	server, user, p := harness.Redis(t), newStream(), runs.NewPartition(t)
	server.Must(t, "ACL", "SETUSER", user, "on", ">hunter2", "~"+user+":open*", "+@all")
	server.Must(t, "SET", user+":open-text", "x")
	writer := p.Writer(runs.Sink(t, fmt.Sprintf(`redis_streams: {url: %q, username: %s, password: hunter2, stream: "%[2]s:${payload:to}"}`, server.URL(), user)))
	payloads := []string{`{"to":"open","n":0}`, `{"to":"closed"}`, `{"to":"open-text"}`, `{"to":"open","n":3}`}
	batch := runs.Batch(payloads...)

	// A run writes its first record alone. It adds the later ones only if that one is undecided.
	if err := writer.Write(p.Timeout(), batch, 1, 2); !batches.IsUndecided(err) {
		t.Errorf("as the first record: %v", err)
	}

	if got := fmt.Sprint(verdicts(t, writer.Write(p.Timeout(), batch, 0, 4))); got != "map[1:data 2:data]" {
		t.Errorf("among others: %s", got)
	}

	if got := fmt.Sprint(verdicts(t, writer.Write(p.Timeout(), batch, 1, 2))); got != "map[1:data]" {
		t.Errorf("alone: %s", got)
	}

	server.Must(t, "ACL", "SETUSER", user, "resetkeys")
	runs.WantRetry(t, writer.Write(p.Timeout(), batch, 0, 2), "give the user this permission")
	wantPayloads(t, server, user+":open", payloads[0], payloads[3])
}

func TestOnlyTheMessagesOfAFailedStreamAreRetried(t *testing.T) {
	t.Parallel()
	server, prefix, p := harness.Redis(t), newStream(), runs.NewPartition(t)
	server.Must(t, "XADD", prefix+":full", "18446744073709551615-18446744073709551614", "payload", "old")
	server.Must(t, "XADD", prefix+":full", "*", "payload", "last")
	writer := p.Writer(runs.Sink(t, fmt.Sprintf(`redis_streams: {url: %q, stream: "%s:${payload:to}"}`, server.URL(), prefix)))

	err := writer.Write(p.Timeout(), runs.Batch(`{"to":"full"}`, `{"to":"a"}`, `{"to":"full"}`), 0, 3)
	if got := fmt.Sprint(verdicts(t, err)); got != "map[0:connection 2:connection]" {
		t.Errorf("%s: %v", got, err)
	}

	wantPayloads(t, server, prefix+":a", `{"to":"a"}`)
}

// Hazard: the batch was split and sent again, although its other streams had their entries.
func TestAValueThatIsTooLargeRepeatsNoOtherStream(t *testing.T) {
	t.Parallel()
	server, p := harness.StartRedis(t, "--proto-max-bulk-len", "1mb", "--rename-command", "CONFIG", ""), runs.NewPartition(t)
	writer := p.Writer(runs.Sink(t, fmt.Sprintf(`redis_streams: {url: %q, stream: "${payload:to}"}`, server.URL())))
	small, large := `{"to":"a"}`, `{"to":"b","text":"`+strings.Repeat("x", 1<<20)+`"}`
	if got := fmt.Sprint(verdicts(t, writer.Write(p.Timeout(), runs.Batch(small, large, small), 0, 3))); got != "map[1:data]" {
		t.Error(got)
	}

	wantPayloads(t, server, "a", small, small)
}

func TestARecordCannotNameTheInputOfItsRoute(t *testing.T) {
	t.Parallel()
	server, prefix, p := harness.Redis(t), newStream(), runs.NewPartition(t)
	endpoint := func(name string) string {
		return fmt.Sprintf(`redis_streams: {url: %q, stream: "%s:%s"}`, server.URL(), prefix, name)
	}

	spec := runs.Decode(t, endpoint("in"), endpoint("${payload:to}"))
	sink, err := builtin.Registry().Sink(spec, spec.Outputs()[0], connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}
	defer sink.Close()

	if got := fmt.Sprint(verdicts(t, p.Write(sink, `{"to":"in"}`, `{"to":"out"}`))); got != "map[0:data]" {
		t.Error(got)
	}

	wantPayloads(t, server, prefix+":in")
}
