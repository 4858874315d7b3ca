//go:build servers

package nats_test

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/sinktest"
	"github.com/mqbridge/mqb/connectors/sourcetest"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/storm"
)

func TestMain(m *testing.M) {
	storm.Main()
	harness.Main(m)
}

// streams numbers the streams of all tests, which share a server.
var streams atomic.Int64

// testStream is a stream that belongs to a single test.
type testStream struct {
	jetstream.Stream
	js     jetstream.JetStream
	config jetstream.StreamConfig
}

// newStream creates a stream for the subjects below its name.
func newStream(t *testing.T, server *harness.NATSServer, change ...func(*jetstream.StreamConfig)) *testStream {
	t.Helper()
	js, err := jetstream.New(server.Client(t))
	if err != nil {
		t.Fatal(err)
	}

	name := fmt.Sprintf("s%d", streams.Add(1))
	s := &testStream{js: js, config: jetstream.StreamConfig{Name: name, Subjects: []string{name + ".>"}, Storage: jetstream.FileStorage}}
	for _, f := range change {
		f(&s.config)
	}

	s.create(t)
	return s
}

func (s *testStream) create(t *testing.T) {
	t.Helper()
	var err error
	if s.Stream, err = s.js.CreateStream(t.Context(), s.config); err != nil {
		t.Fatal(err)
	}
}

func (s *testStream) subject(name string) string { return s.config.Name + "." + name }

// publish appends messages with the payloads [from, from+n).
func (s *testStream) publish(t *testing.T, subject string, from, n int) {
	t.Helper()
	for i := from; i < from+n; i++ {
		if _, err := s.js.PublishAsync(s.subject(subject), payload(i), jetstream.WithStallWait(20*time.Second)); err != nil {
			t.Fatal(err)
		}
	}

	select {
	case <-s.js.PublishAsyncComplete():
	case <-time.After(20 * time.Second):
		t.Fatal("the server did not take the messages")
	}
}

// payloads returns what the stream holds, oldest first.
func (s *testStream) payloads(t *testing.T) (out [][]byte) {
	t.Helper()
	for _, msg := range s.messages(t) {
		out = append(out, msg.Data)
	}

	return out
}

func payload(i int) []byte {
	return fmt.Appendf(nil, `{"n":%d,"filler":"%s"}`, i, strings.Repeat("x", 500))
}

// decode parses a route from YAML: "nats: {…}" on either side.
func decode(t *testing.T, input, output string) *route.Spec {
	t.Helper()
	spec, err := route.DecodeRoute("orders", fmt.Sprintf("input: {%s}\noutput: {%s}\n", input, output), builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	return spec
}

// newSource makes the source of an endpoint with the given keys.
func newSource(t *testing.T, keys string, args ...any) connectors.Source {
	t.Helper()
	spec := decode(t, "nats: {"+fmt.Sprintf(keys, args...)+"}", `"null": {}`)
	sourcetest.Declare(t, builtin.Registry().DeclaredInput(spec))
	source, err := builtin.Registry().Source(spec, connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = source.Close() })
	return source
}

// newSink makes the sink of an endpoint with the given keys.
func newSink(t *testing.T, keys string, args ...any) connectors.Sink {
	t.Helper()
	spec := decode(t, "static: x", "nats: {"+fmt.Sprintf(keys, args...)+"}")
	sinktest.Declare(t, builtin.Registry().DeclaredOutput(spec.Outputs()[0]))
	sink, err := builtin.Registry().Sink(spec, spec.Outputs()[0], connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = sink.Close() })
	return sink
}

type publisher struct {
	t       *testing.T
	conn    *natsgo.Conn
	subject string

	mu      sync.Mutex
	started bool
	waiting [][]byte
}

// messages returns what the stream holds, oldest first.
func (s *testStream) messages(t *testing.T) (out []*jetstream.RawStreamMsg) {
	t.Helper()
	info, err := s.Info(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	for seq := max(1, info.State.FirstSeq); seq <= info.State.LastSeq; seq++ {
		msg, err := s.GetMsg(t.Context(), seq)
		if err != nil {
			t.Fatal(err)
		}

		out = append(out, msg)
	}

	return out
}
