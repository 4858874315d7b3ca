package kafka

import (
	"log/slog"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sinktest"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func newTestSink(t testing.TB, addr, topic string, opts ...option) *sink {
	t.Helper()
	c := &Config{URL: addr, Topic: topic, ConnectTimeout: 5 * time.Second}
	spec := &route.Spec{Name: "orders", BatchSize: 1024, MaxRecordBytes: 16 << 20}
	for _, o := range opts {
		o(c, spec)
	}

	sinktest.Declare(t, Type().DeclaredOutput(c, connectors.LegOut))
	s, err := Type().NewSink(c, connectors.Site{Spec: spec})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = s.Close() })
	return s.(*sink)
}

func sinkClaim() connectors.Claim {
	return connectors.Claim{
		RouteUID: "uid", Partition: connectors.Partition{ID: "in-0"}, Record: checkpoint.Record{Source: "file:1"},
		Gate: func() error { return nil }, Log: slog.New(slog.DiscardHandler),
	}
}

// payloads makes a batch of messages without key or metadata.
func payloads(values ...string) *message.Batch {
	b := message.NewBatch()
	for i, v := range values {
		b.Append([]byte(v), int64(i), int64(i+1))
	}

	return b
}

func header(r *kgo.Record, name string) []byte {
	for _, h := range r.Headers {
		if h.Key == name {
			return h.Value
		}
	}

	return nil
}

// The identity of a file covers its head, which grows until it has 4 KiB.
func TestMessageIDsStayWhenASmallFileGrowsBetweenRuns(t *testing.T) {
	t.Parallel()
	s := newTestSink(t, "127.0.0.1:1", "orders")
	idIn := func(claim connectors.Claim) string {
		w := newWriter(s, claim)
		w.makeRecords(payloads("a"), 0, 1)
		return string(header(&kgo.Record{Headers: w.records[0].Headers}, headerID))
	}
	claim := sinkClaim()
	first := idIn(claim)
	claim.Record.Source = "file:1, grown"
	if again := idIn(claim); len(first) != idBytes || again != first {
		t.Errorf("the same record has the ids %x and %x", first, again)
	}

	claim.RouteUID = "another route"
	if other := idIn(claim); other == first {
		t.Errorf("records of two routes have the id %x", first)
	}
}
