//go:build servers

package nats_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

// pauseConsumer keeps the only consumer of a stream from delivering, once it has a request.
func (s *testStream) pauseConsumer(t *testing.T) (resume func()) {
	t.Helper()
	var name string
	harness.Eventually(t, 10*time.Second, func() error {
		for info := range s.ListConsumers(t.Context()).Info() {
			if info.NumWaiting > 0 {
				name = info.Name
			}
		}

		if name == "" {
			return errors.New("no request waits")
		}

		return nil
	})

	if _, err := s.PauseConsumer(t.Context(), name, time.Now().Add(time.Hour)); err != nil {
		t.Fatal(err)
	}

	return func() {
		if _, err := s.ResumeConsumer(t.Context(), name); err != nil {
			t.Fatal(err)
		}
	}
}

func wantNumbers(t *testing.T, got []string, want ...int) {
	t.Helper()
	if !slices.EqualFunc(got, want, func(text string, n int) bool { return text == string(payload(n)) }) {
		t.Errorf("got %.9q, want %v", got, want)
	}
}

// Hazard: the server skips the messages that a full stream deletes, and the request continues.
func TestABurstThatOvertakesARequestIsAGap(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	for _, c := range []struct {
		filter string
		before int // messages that are read before the burst
	}{{">", 1}, {"a", 1}, {">", 0}, {"a", 0}} {
		stream, r := newStream(t, server, func(c *jetstream.StreamConfig) { c.MaxMsgs = 10 }), newRun(t, message.Position{})
		stream.publish(t, "a", 0, c.before)
		reader, err := r.open(newSource(t, "url: %s, subject: %s", server.URL(), stream.subject(c.filter)))
		if err != nil {
			t.Fatal(err)
		}

		if _, err := r.read(reader, c.before); err != nil {
			t.Fatal(err)
		}

		done := make(chan error, 1)
		go func() {
			_, err := r.read(reader, 1)
			done <- err
		}()

		resume := stream.pauseConsumer(t)
		stream.publish(t, "a", c.before, 30)
		resume()
		stream.publish(t, "a", c.before+30, 1) // The consumer wakes up only for a new message.

		want := fmt.Sprintf("sequences %d to 2", c.before+1)
		if err := <-done; !errors.Is(err, connectors.ErrGap) || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", c, err, want)
		}
	}
}

func TestOtherSubjectsAndSingleDeletionsAreNotAGap(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	stream := newStream(t, server)
	for n := range 6 {
		stream.publish(t, []string{"a", "b"}[n%2], n, 1)
	}

	if err := stream.DeleteMsg(t.Context(), 3); err != nil {
		t.Fatal(err)
	}

	for filter, want := range map[string][]int{">": {0, 1, 3, 4, 5}, "a": {0, 4}, "b": {1, 3, 5}} {
		p := runs.NewPartition(t)
		reader := nextRun(p, newSource(t, "url: %s, subject: %s", server.URL(), stream.subject(filter)))
		got, err := p.Read(reader, len(want), 0)
		if err != nil {
			t.Error(err)
		}

		wantNumbers(t, got, want...)
		_ = reader.Close()
	}
}

// Hazard: a first run on a full, busy stream never starts, since the oldest messages are always being deleted.
func TestAFirstRunThatCannotRuleOutALossWarnsAndContinues(t *testing.T) {
	t.Parallel()
	server, p := harness.NATS(t), runs.NewPartition(t)
	stream := newStream(t, server, func(c *jetstream.StreamConfig) { c.MaxMsgs = 5 })
	for n, subject := range []string{"a", "b", "b", "b", "a"} {
		stream.publish(t, subject, n, 1)
	}

	reader := nextRun(p, newSource(t, "url: %s, subject: %s", server.URL(), stream.subject("a")))
	defer reader.Close()
	wantPayloads(p, reader, 0, 1)

	stream.publish(t, "b", 5, 3)
	wantPayloads(p, reader, 4, 1)
	if log := p.Log.String(); !strings.Contains(log, "may not have been read") {
		t.Errorf("the log has %q", log)
	}
}

func TestReplacedMessagesAreAGapOnlyIfALimitMayHaveDeletedThem(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	for name, c := range map[string]struct {
		config  jetstream.StreamConfig
		keys    string // of the messages after the first run
		isPurge bool
		want    []int // nil for a gap
	}{
		"one for each subject": {keys: "aa", want: []int{2}},
		"a history":            {config: jetstream.StreamConfig{MaxMsgsPerSubject: 2}, keys: "aaa", want: []int{2, 3}},
		"limits far away":      {config: jetstream.StreamConfig{MaxMsgs: 9, MaxBytes: 1e5, MaxAge: time.Hour}, keys: "aa", want: []int{2}},
		"full, but refusing":   {config: jetstream.StreamConfig{MaxMsgs: 2, Discard: jetstream.DiscardNew}, keys: "aab", want: []int{2, 3}},
		"full of messages":     {config: jetstream.StreamConfig{MaxMsgs: 2}, keys: "bcd"},
		"full of bytes":        {config: jetstream.StreamConfig{MaxBytes: 1400}, keys: "bcd"},
		"purged":               {keys: "b", isPurge: true},
		"a long log":           {config: jetstream.StreamConfig{MaxMsgsPerSubject: 65}, keys: strings.Repeat("a", 66)},
	} {
		t.Run(name, func(t *testing.T) {
			stream := newStream(t, server, func(config *jetstream.StreamConfig) {
				c.config.Name, c.config.Subjects, c.config.MaxMsgsPerSubject = config.Name, config.Subjects, max(1, c.config.MaxMsgsPerSubject)
				*config = c.config
			})
			source, r := newSource(t, "url: %s, stream: %s", server.URL(), stream.config.Name), newRun(t, message.Position{})
			stream.publish(t, "a", 0, 1)
			if _, err := r.drain(source); err != nil {
				t.Fatal(err)
			}

			for n, key := range c.keys {
				stream.publish(t, string(key), n+1, 1)
			}

			if c.isPurge {
				if err := stream.Purge(t.Context()); err != nil {
					t.Fatal(err)
				}
			}

			got, err := r.drain(source)
			if errors.Is(err, connectors.ErrGap) != (c.want == nil) {
				t.Errorf("got %v", err)
			}

			wantNumbers(t, got, c.want...)
		})
	}
}

// drain reads until the end of the input, in a run of its own.
func (r *run) drain(source connectors.Source) ([]string, error) {
	r.claim.Spec.ExitOnEmpty = true
	reader, err := r.open(source)
	if err != nil {
		return nil, err
	}
	defer reader.Close()

	got, err := r.read(reader, 1<<30)
	if errors.Is(err, connectors.ErrEndOfInput) {
		err = nil
	}

	return got, err
}

// The position has the time of the last message, which tells expired messages from replaced ones.
func TestExpiredValuesAreAGapAndReplacedOnesAreNot(t *testing.T) {
	t.Parallel()
	const age = 3 * time.Second
	server := harness.NATS(t)
	stream := newStream(t, server, func(c *jetstream.StreamConfig) { c.MaxMsgsPerSubject, c.MaxAge = 1, age })
	source := newSource(t, "url: %s, stream: %s", server.URL(), stream.config.Name)
	early, late := newRun(t, message.Position{}), newRun(t, message.Position{})
	stream.publish(t, "a", 0, 1)
	if _, err := early.drain(source); err != nil {
		t.Fatal(err)
	}

	stream.publish(t, "b", 1, 1)
	harness.Eventually(t, 10*age, func() error {
		if info, err := stream.Info(t.Context()); err != nil || info.State.Msgs > 0 {
			return errors.Join(err, errors.New("not expired yet"))
		}

		return nil
	})

	stream.publish(t, "a", 2, 1)
	if _, err := late.drain(source); err != nil {
		t.Fatal(err)
	}

	stream.publish(t, "a", 3, 2)
	got, err := late.drain(source)
	if err != nil {
		t.Error(err)
	}

	wantNumbers(t, got, 4)
	if _, err := early.drain(source); !errors.Is(err, connectors.ErrGap) {
		t.Errorf("after a value has expired: %v", err)
	}
}

func TestAConsumerThatIsOvertakenWarns(t *testing.T) {
	t.Parallel()
	server, p := harness.NATS(t), runs.NewPartition(t)
	stream := newStream(t, server, func(c *jetstream.StreamConfig) { c.MaxMsgs = 10 })
	stream.publish(t, "a", 0, 3)
	reader := openQueue(t, p, server.Addr, stream, 100)
	defer reader.Close()
	wantPayloads(p, reader, 0, 3)

	resume := stream.pauseConsumer(t)
	stream.publish(t, "a", 3, 30)
	resume()
	stream.publish(t, "a", 33, 1)

	if _, err := p.Read(reader, 10, 0); err != nil {
		t.Fatal(err)
	}

	if log := p.Log.String(); strings.Count(log, "loss=true") != 1 || !strings.Contains(log, "messages=2") {
		t.Errorf("the log has %q", log)
	}
}

// Hazard: messages that were deleted on purpose, long ago, were reported as lost.
func TestAConsumerDoesNotWarnOfSingleDeletions(t *testing.T) {
	t.Parallel()
	server, p := harness.NATS(t), runs.NewPartition(t)
	stream := newStream(t, server)
	stream.publish(t, "a", 0, 3)
	if err := stream.DeleteMsg(t.Context(), 2); err != nil {
		t.Fatal(err)
	}

	reader := openQueue(t, p, server.Addr, stream, 100)
	defer reader.Close()
	wantNumbers(t, readSettling(p, reader, 2), 0, 2)
	if log := p.Log.String(); strings.Contains(log, "loss=true") {
		t.Errorf("the log has %q", log)
	}
}

func TestAConsumerWithAFilterWarnsIfItWasOvertaken(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	for others, warns := range map[int]bool{3: false, 10: true} {
		stream, p := newStream(t, server, func(c *jetstream.StreamConfig) { c.MaxMsgs = 10 }), runs.NewPartition(t)
		consumer := stream.createConsumer(t, jetstream.ConsumerConfig{FilterSubject: stream.subject("a")})
		stream.publish(t, "a", 0, 2)
		first, err := consumer.Next()
		if err == nil {
			err = first.DoubleAck(t.Context())
		}

		if err != nil {
			t.Fatal(err)
		}

		stream.publish(t, "b", 2, others)
		stream.publish(t, "a", 20, 1)
		reader := openQueue(t, p, server.Addr, stream, 100)
		for !slices.Contains(readSettling(p, reader, 1), string(payload(20))) {
			continue
		}

		if log := p.Log.String(); strings.Contains(log, "loss=true") != warns {
			t.Errorf("after %d other messages, the log has %q", others, log)
		}

		_ = reader.Close()
	}
}

// Hazard: a first run that had read for hours still counted as starting, so a loss was only a warning.
func TestAFirstRunThatHasStartedStopsAtAGap(t *testing.T) {
	t.Parallel()
	server, r := harness.NATS(t), newRun(t, message.Position{})
	stream := newStream(t, server)
	stream.publish(t, "a", 0, 3)
	stream.publish(t, "b", 3, 1)
	stream.publish(t, "a", 4, 1)
	r.claim.Spec.BatchSize = 1
	reader, err := r.open(newSource(t, "url: %s, subject: %s, prefetch_count: 2", server.URL(), stream.subject("a")))
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()

	if _, err := r.read(reader, 3); err != nil {
		t.Fatal(err)
	}

	if err := stream.Purge(t.Context(), jetstream.WithPurgeSequence(5)); err != nil {
		t.Fatal(err)
	}

	if _, err := r.read(reader, 1); !errors.Is(err, connectors.ErrGap) {
		t.Errorf("got %v", err)
	}
}

// Hazard: a mirror keeps the sequences of its origin, so those that it never had looked like a gap.
func TestSequencesThatAMirrorNeverHadAreNotAGap(t *testing.T) {
	t.Parallel()
	server, r := harness.NATS(t), newRun(t, message.Position{})
	origin := newStream(t, server)
	mirror := newStream(t, server, func(c *jetstream.StreamConfig) {
		c.Subjects, c.Mirror = nil, &jetstream.StreamSource{Name: origin.config.Name, FilterSubject: origin.subject("a")}
	})

	reader, err := r.open(newSource(t, "url: %s, stream: %s", server.URL(), mirror.config.Name))
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()

	origin.publish(t, "b", 0, 3)
	origin.publish(t, "a", 3, 1)
	got, err := r.read(reader, 1)
	if err != nil {
		t.Error(err)
	}

	wantNumbers(t, got, 3)
}
