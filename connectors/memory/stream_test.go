package memory

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

var streams = nodeStreams.In(nil)

// writeStreams writes messages, each with the id of its stream.
func writeStreams(t *testing.T, config *StreamConfig, messages ...[2]string) error {
	t.Helper()
	w := config.newWriter(streams, connectors.Claim{Gate: func() error { return nil }})
	defer w.Close()
	w.patience = 10 * time.Millisecond
	batch := message.NewBatch()
	for i, m := range messages {
		batch.Append([]byte(m[1]), int64(i), int64(i)+1)
		if m[0] != "" {
			batch.AddMeta(metaCorrelationID, []byte(m[0]))
		}
	}

	return w.Write(t.Context(), batch, 0, batch.Len())
}

// Hazard: a client reads the answers of another one, or a message without a stream is lost silently.
func TestEachReaderGetsOnlyItsStream(t *testing.T) {
	config := &StreamConfig{Topic: t.Name(), Capacity: 100, IdleTTL: time.Hour}
	err := writeStreams(t, config, [2]string{"a", "a1"}, [2]string{"b", "b1"}, [2]string{"", "lost"}, [2]string{"a", "a2"}, [2]string{"a", "a3"})
	var refused *connectors.RowsError
	if !errors.As(err, &refused) || len(refused.Rows) != 1 || refused.Rows[0].Index != 2 {
		t.Fatalf("a message without a stream: %v", err)
	}

	for id, want := range map[string][]string{"a": {"a1", "a2", "a3"}, "b": {"b1"}} {
		src, err := StreamType().NewSource(&StreamConfig{Topic: t.Name(), CorrelationID: id, Capacity: 100, IdleTTL: time.Hour},
			connectors.Site{Spec: &route.Spec{}, Env: connectors.Env{Node: "n1"}})
		if err != nil {
			t.Fatal(err)
		}

		r, err := src.Open(t.Context(), claim(t, src, message.Position{}, 1))
		if err != nil {
			t.Fatal(err)
		}

		batch, err := r.Read(t.Context())
		if err != nil {
			t.Fatal(err)
		}

		var got []string
		for i := range batch.Len() {
			got = append(got, string(batch.Payload(i)))
		}

		if !slices.Equal(got, want) {
			t.Errorf("stream %s has %q, want %q", id, got, want)
		}

		if err := r.Settle(t.Context(), batch.End); err != nil {
			t.Error(err)
		}

		_, _ = r.Close(), src.Close()
	}

	if len(streams.topics) > 0 || streams.held.Load() != 0 {
		t.Errorf("%d streams with %d bytes are left, and all were read", len(streams.topics), streams.held.Load())
	}
}

// Hazard: streams of clients that never came back fill the memory.
func TestAStreamThatNobodyReadsIsForgotten(t *testing.T) {
	config := &StreamConfig{Topic: t.Name(), Capacity: 100, IdleTTL: time.Minute}
	if err := writeStreams(t, config, [2]string{"a", "a1"}, [2]string{"b", "b1"}); err != nil {
		t.Fatal(err)
	}

	defer func() { streams.lastSweep = time.Time{} }()
	streams.removeIdle(time.Now().Add(30 * time.Second))
	if len(streams.topics) != 2 {
		t.Errorf("%d streams after half of idle_ttl_secs, want 2", len(streams.topics))
	}

	streams.removeIdle(time.Now().Add(2 * time.Minute))
	if len(streams.topics) > 0 || streams.held.Load() != 0 {
		t.Errorf("%d streams with %d bytes are left", len(streams.topics), streams.held.Load())
	}
}

// Hazard: an endpoint with a short idle_ttl_secs deletes the unread messages of all others.
func TestAStreamIsKeptForItsOwnTime(t *testing.T) {
	for topic, ttl := range map[string]time.Duration{"short": time.Minute, "long": time.Hour, "forever": 0} {
		if err := writeStreams(t, &StreamConfig{Topic: topic, Capacity: 1, IdleTTL: ttl}, [2]string{"a", "a1"}); err != nil {
			t.Fatal(err)
		}
	}

	defer func() { streams.lastSweep = time.Time{} }()
	for after, want := range []int{3, 2, 1} {
		streams.removeIdle(time.Now().Add([]time.Duration{0, 2 * time.Minute, 2 * time.Hour}[after]))
		if len(streams.topics) != want {
			t.Errorf("%d streams are left, want %d", len(streams.topics), want)
		}
	}

	clear(streams.topics)
	streams.held.Store(0)
}

// Hazard: a client that reads nothing holds back the answers to all others, or they get theirs again
// with each retry.
func TestAFullStreamHoldsBackOnlyItsOwnMessages(t *testing.T) {
	config := &StreamConfig{Topic: t.Name(), Capacity: 2, IdleTTL: time.Hour}
	err := writeStreams(t, config, [2]string{"a", "a1"}, [2]string{"a", "a2"}, [2]string{"a", "a3"}, [2]string{"b", "b1"}, [2]string{"a", "a4"})
	failed, ok := errors.AsType[*connectors.RowsError](err)
	if !ok || len(failed.Rows) != 2 || failed.Rows[0].Index != 2 || failed.Rows[1].Index != 4 || connectors.Classify(failed.Rows[0].Err) != connectors.ClassRetryable {
		t.Errorf("got %v, want errors that name the messages a3 and a4", err)
	}

	for id, want := range map[string]int64{"a": 2, "b": 1} {
		stream, err := openStream(streams, config, id)
		if err != nil {
			t.Fatal(err)
		}

		if got := stream.logs[0].next; got != want {
			t.Errorf("stream %s has %d messages, want %d", id, got, want)
		}

		stream.logs[0].settle(want)
		stream.close()
	}
}
