//go:build servers

package amqp_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"github.com/mqbridge/mqb"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

var streamType = amqp091.Table{"x-queue-type": "stream"}

// Hazard: a stream was read like a queue, so a restart skipped what was published meanwhile.
func TestARouteResumesInAStream(t *testing.T) {
	t.Parallel()
	server := harness.RabbitMQ(t)
	routes, copies, streams := "", []*testQueue{}, []*testQueue{}
	for _, c := range []struct{ keys, output string }{
		{"stream: true", "%s"},
		{"stream: false", "%s"},
		{"stream: false", `{fanout: [%s, {"null": {}}]}`},
	} {
		in, out := newQueue(t, server, streamType), newQueue(t, server, nil)
		output := fmt.Sprintf(c.output, fmt.Sprintf("{amqp: {url: %q, queue: %s}}", server.URL(), out.name))
		routes += fmt.Sprintf("%s: {input: {amqp: {url: %q, queue: %[1]s, %[3]s}}, output: %s}\n", in.name, server.URL(), c.keys, output)
		streams, copies = append(streams, in), append(copies, out)
	}

	dir := t.TempDir()
	for _, payloads := range [][]string{{"a", "b"}, {"c", "d"}} {
		for _, stream := range streams {
			stream.publish(t, texts(payloads...)...)
		}

		node, err := mqb.Start(t.Context(), mqb.Config{DataDir: dir, Plugins: []mqb.Plugin{mqb.Types(builtin.Registry())}, Log: slog.New(slog.DiscardHandler)})
		must(t, err)
		stop := sync.OnceValue(func() error { return node.Stop(context.Background()) })
		t.Cleanup(func() { _ = stop() })
		_, err = node.Apply(t.Context(), routes)
		must(t, err)

		for i, out := range copies {
			var got []string
			harness.Eventually(t, 20*time.Second, func() error {
				if got = append(got, bodies(out.take(t))...); !slices.Contains(got, payloads[1]) {
					return fmt.Errorf("route %d has copied %q", i, got)
				}

				return nil
			})
			if !slices.Equal(got, payloads) {
				t.Errorf("route %d has copied %q, want %q", i, got, payloads)
			}
		}

		must(t, stop())
	}
}

// readOne reads one message, and returns the position after it.
func readOne(p *runs.Partition, reader connectors.Reader) (string, message.Position, error) {
	batch, err := reader.Read(p.Timeout())
	if err != nil {
		return "", message.Position{}, err
	}

	defer batch.Release()
	return string(batch.Payload(0)), batch.End, nil
}

// shortStream has one message in each segment, and keeps about three of them.
type shortStream struct {
	*testQueue
	source connectors.Source
}

func newShortStream(t *testing.T, keys string) *shortStream {
	server := harness.RabbitMQ(t)
	queue := newQueue(t, server, amqp091.Table{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 10_000, "x-max-length-bytes": 38_000})
	return &shortStream{queue, newSource(t, "url: %q, queue: %s, prefetch_count: 1, %s", server.URL(), queue.name, keys)}
}

// publishEach waits for each message, so that no two share a segment. It pads them, because RabbitMQ 4.2
// fails to read segments of less than a few KiB.
func (s *shortStream) publishEach(t *testing.T, from, n int) {
	for _, m := range numbered(from, n) {
		m.Headers = amqp091.Table{"padding": strings.Repeat("x", 10_000)}
		s.publish(t, m)
	}
}

// awaitRetention waits until the stream has deleted message 0 to n, and returns the oldest one that is left.
func (s *shortStream) awaitRetention(t *testing.T, n int) (oldest string) {
	harness.Eventually(t, 20*time.Second, func() (err error) {
		p := runs.NewPartition(t)
		reader := p.Open(s.source)
		defer reader.Close()
		oldest, _, err = readOne(p, reader)
		if slices.ContainsFunc(numbered(0, n+1), func(m amqp091.Publishing) bool { return string(m.Body) == oldest }) {
			return fmt.Errorf("the stream still has %.10s", oldest)
		}

		return err
	})

	return oldest
}

func TestRetentionOfUnreadMessagesIsAGap(t *testing.T) {
	t.Parallel()
	for _, keys := range []string{"stream: true", "stream: false"} {
		stream, p := newShortStream(t, keys), runs.NewPartition(t)
		stream.publishEach(t, 0, 1)
		running := p.Open(stream.source)
		_, position, err := readOne(p, running)
		must(t, err)

		stream.publishEach(t, 1, 15)
		stream.awaitRetention(t, 8)

		// The server had sent a few messages before it deleted them.
		for n := 1; err == nil; n++ {
			var got string
			if got, _, err = readOne(p, running); err == nil && got != payload(n) {
				t.Fatalf("%s: message %d is %.10s", keys, n, got)
			}
		}

		p.Claim.Record.Position = position
		resumed := p.Open(stream.source)
		_, _, resumeErr := readOne(p, resumed)
		for _, err := range []error{err, resumeErr} {
			if !errors.Is(err, connectors.ErrGap) || !strings.Contains(err.Error(), "were deleted before they were read") {
				t.Errorf("%s: %v", keys, err)
			}
		}

		must(t, errors.Join(running.Close(), resumed.Close()))
	}
}

// Retention deletes files first, and then moves the start of the stream. The test does only the first step.
// Its stream has no size limit, since real retention would do the second one.
func TestAConsumerThatRetentionHasStalledReportsTheGap(t *testing.T) {
	t.Parallel()
	server := harness.RabbitMQ(t)
	for _, isDrain := range []bool{true, false} {
		queue := newQueue(t, server, amqp091.Table{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 10_000})
		stream := &shortStream{queue, newSource(t, "url: %q, queue: %s, prefetch_count: 1, stream: true", server.URL(), queue.name)}
		stream.publishEach(t, 0, 10)

		p := runs.NewPartition(t)
		p.Claim.Spec.ExitOnEmpty = isDrain
		reader := p.Open(stream.source)
		_, _, err := readOne(p, reader)
		must(t, err)

		for _, kind := range []string{"*.index", "*.segment"} {
			files, err := filepath.Glob(filepath.Join(server.Dir, "data/*/stream", "__"+queue.name+"_*", kind))
			if len(files) < 10 {
				t.Fatalf("the stream has the files %q (%v)", files, err)
			}

			for _, file := range files[:7] {
				must(t, os.Remove(file))
			}
		}

		for err == nil {
			_, _, err = readOne(p, reader)
		}

		if !errors.Is(err, connectors.ErrGap) || !strings.Contains(err.Error(), "to 13 were deleted before they were read") {
			t.Errorf("exit_on_empty: %t: %v", isDrain, err)
		}

		must(t, reader.Close())
	}
}

// Hazard: a high first offset gave a run the record numbers of later runs.
func TestAStreamThatIsTakenForAQueueNumbersItsRecordsByRun(t *testing.T) {
	t.Parallel()
	stream, p := newShortStream(t, "stream: false"), runs.NewPartition(t)
	stream.publishEach(t, 0, 6)
	stream.awaitRetention(t, 0)

	reader := p.Open(stream.source)
	defer reader.Close()
	_, position, err := readOne(p, reader)
	must(t, err)

	first, _, err := message.RunNumbers(p.Claim.Epoch)
	if next, _ := position.Number(); next != first+1 || err != nil {
		t.Errorf("the first record ends at %d, want %d (%v)", next, first+1, err)
	}
}

func TestRetentionOfReadMessagesStopsNoRunningReader(t *testing.T) {
	t.Parallel()
	stream, p := newShortStream(t, "stream: true"), runs.NewPartition(t)
	reader := p.Open(stream.source)
	defer reader.Close()

	before := map[string]message.Position{}
	var end message.Position
	for n := range 10 {
		stream.publishEach(t, n, 1)
		before[payload(n)] = end
		var err error
		_, end, err = readOne(p, reader)
		must(t, err)
	}

	if log := p.Log.String(); log != "" {
		t.Errorf("a reader that keeps up has logged %s", log)
	}

	// The offset after the position was the server's own entry. A resumed reader can't tell it from a message.
	// Retention runs in the background, so an attempt counts only if the oldest message is still there after it.
	var err error
	for tried, oldest := "", stream.awaitRetention(t, 4); tried != oldest; tried, oldest = oldest, stream.awaitRetention(t, 4) {
		p.Claim.Record.Position = before[oldest]
		resumed := p.Open(stream.source)
		_, _, err = readOne(p, resumed)
		must(t, resumed.Close())
	}

	if !errors.Is(err, connectors.ErrGap) || !strings.Contains(err.Error(), "may have been a message") {
		t.Errorf("the resumed reader: %v", err)
	}
}

// Hazard: a client that stores its offset on the server leaves holes like retention does.
//
//tier:soak
func TestAHoleAfterAKeptMessageIsNoGap(t *testing.T) {
	t.Parallel()
	server, p := harness.RabbitMQ(t), runs.NewPartition(t)
	stream := newQueue(t, server, streamType)
	stream.publish(t, texts("a")...)
	server.Control(t, "eval", `{ok, Q} = rabbit_amqqueue:lookup(rabbit_misc:r(<<"/">>, queue, <<"`+stream.name+`">>)), Pid = amqqueue:get_pid(Q),
		[begin osiris:write_tracking(Pid, <<"other">>, N), osiris:read_tracking(Pid), osiris:read_tracking(Pid) end || N <- [0, 1, 2, 3]].`)
	stream.publish(t, texts("b")...)

	p.Claim.Spec.ExitOnEmpty = true
	reader := p.Open(newSource(t, "url: %q, queue: %s, stream: true", server.URL(), stream.name))
	defer reader.Close()
	_, _, err := readOne(p, reader)
	must(t, err)

	got, position, err := readOne(p, reader)
	if next, _ := position.Number(); got != "b" || next < 4 {
		t.Errorf("%q before offset %d, %v", got, next, err)
	}

	if _, _, err := readOne(p, reader); !errors.Is(err, connectors.ErrEndOfInput) {
		t.Errorf("at the end of a drain: %v", err)
	}
}

func TestAnOperatorSetsThePositionInAStream(t *testing.T) {
	t.Parallel()
	server, p := harness.RabbitMQ(t), runs.NewPartition(t)
	stream := newQueue(t, server, streamType)
	source := newSource(t, "url: %q, queue: %s, stream: true", server.URL(), stream.name)
	stream.publish(t, texts("a", "b", "c")...)

	for _, c := range []struct{ value, want string }{{"1", "b"}, {"latest", "d"}} {
		var err error
		p.Claim.Record.Position, err = source.(connectors.Seeker).Seek(p.Timeout(), p.Claim.Partition, c.value)
		must(t, err)
		if c.value == "latest" {
			stream.publish(t, texts("d")...)
		}

		reader := p.Open(source)
		if got, _, err := readOne(p, reader); got != c.want {
			t.Errorf("%s: %q, %v", c.value, got, err)
		}

		must(t, reader.Close())
	}
}

func TestStreamsAndQueuesAreNotMixedUp(t *testing.T) {
	t.Parallel()
	server, p := harness.RabbitMQ(t), runs.NewPartition(t)
	wantPermanent := func(err error, says string) {
		t.Helper()
		if connectors.Classify(err) != connectors.ClassPermanent || !strings.Contains(err.Error(), says) {
			t.Errorf("%v, want %q", err, says)
		}
	}

	queue, stream := newQueue(t, server, nil), newQueue(t, server, streamType)
	wantPermanent(newSource(t, "url: %q, queue: %s, stream: true", server.URL(), queue.name).Check(t.Context()), "the queue is not a stream")

	stream.publish(t, texts("a")...)
	found := newSource(t, "url: %q, queue: %s", server.URL(), stream.name)
	reader := p.Open(found)
	defer reader.Close()
	var err error
	_, p.Claim.Record.Position, err = readOne(p, reader)
	must(t, err)

	_, err = newSource(t, "url: %q, queue: %s, stream: true", server.URL(), stream.name).Open(p.Timeout(), p.Claim)
	wantPermanent(err, "mqbctl checkpoint set orders p 1")

	p.Claim.Partition.PartNumber = 1
	_, err = found.Open(p.Timeout(), p.Claim)
	wantPermanent(err, "each partition would read all messages")
}
