//go:build servers

package mqtt_test

import (
	"fmt"
	"maps"
	"sync/atomic"
	"testing"

	"github.com/eclipse/paho.golang/paho"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/sourcetest"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
	"github.com/mqbridge/mqb/test/storm"
)

func TestMain(m *testing.M) {
	storm.Main()
	harness.Main(m)
}

// topics numbers the topics of all tests, which share a broker.
var topics atomic.Int64

func newTopic() string { return fmt.Sprint("t", topics.Add(1)) }

func texts(payloads ...string) (out []*paho.Publish) {
	for _, payload := range payloads {
		out = append(out, &paho.Publish{Payload: []byte(payload)})
	}

	return out
}

func payloadsOf(messages []*paho.Publish) (out []string) {
	for _, m := range messages {
		out = append(out, string(m.Payload))
	}

	return out
}

func wantDropped(t *testing.T, p *runs.Partition, want map[string]int64) {
	t.Helper()
	if got := p.Claim.Dropped.Counts(); !maps.Equal(got, want) {
		t.Errorf("dropped %v, want %v", got, want)
	}
}

// newSource makes the source of an endpoint with the given keys.
func newSource(t *testing.T, keys string, args ...any) connectors.Source {
	t.Helper()
	return runs.Source(t, "mqtt: {"+fmt.Sprintf(keys, args...)+"}")
}

func newSourceOf(t *testing.T, spec *route.Spec) connectors.Source {
	t.Helper()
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
	return runs.Sink(t, "mqtt: {"+fmt.Sprintf(keys, args...)+"}")
}
