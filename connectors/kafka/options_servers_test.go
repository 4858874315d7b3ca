//go:build servers

package kafka

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

func TestOptionsThatMeanNothingHereAreSaidInTheLog(t *testing.T) {
	t.Parallel()
	b := harness.Kafka(t)
	s := newTestSink(t, b.Addr, b.Topic(t, 1), produce("linger.ms", "50", "compression.type", "zstd", "compression.level", "3", "enable.idempotence", "true",
		"retries", "10", "request.timeout.ms", "5000", "partitioner", "consistent"))
	var log bytes.Buffer
	claim := sinkClaim()
	claim.Log = slog.New(slog.NewTextHandler(&log, nil))
	p, err := s.Prepare(t.Context(), connectors.Partition{})
	if err != nil {
		t.Fatal(err)
	}

	w, err := p.Open(t.Context(), claim)
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	if err := w.(connectors.PlainWriter).Write(t.Context(), payloads("a"), 0, 1); err != nil {
		t.Fatal(err)
	}

	if s := log.String(); !strings.Contains(s, "linger.ms") || strings.Contains(s, "compression") {
		t.Errorf("%s", s)
	}
}

// In librdkafka this limits batches, not messages: a larger message is sent alone.
func TestABatchSizeIsNoLimitOfAMessage(t *testing.T) {
	t.Parallel()
	b := harness.Kafka(t)
	topic := b.Topic(t, 1)
	w := mustOpenSink(t, newTestSink(t, b.Addr, topic, produce("batch.size", "16384")))
	if err := w.Write(t.Context(), payloads("a", strings.Repeat("x", 20_000)), 0, 2); err != nil {
		t.Fatal(err)
	}

	if got := consume(t, b, topic); len(got) != 2 {
		t.Fatalf("%d records", len(got))
	}
}

func TestATopicThatTakesLessThanAnyClientSendsStillTakesWhatFits(t *testing.T) {
	t.Parallel()
	b := harness.Kafka(t)
	topic := b.Topic(t, 1, "max.message.bytes", "400")
	w := mustOpenSink(t, newTestSink(t, b.Addr, topic))
	var rows *connectors.RowsError
	err := w.Write(t.Context(), payloads("a", strings.Repeat("x", 390), "b"), 0, 3)
	if !errors.As(err, &rows) || len(rows.Rows) != 1 || rows.Rows[0].Index != 1 {
		t.Fatalf("%v", err)
	}

	if got := values(consume(t, b, topic)); fmt.Sprint(got) != "[a b]" {
		t.Fatalf("%q", got)
	}
}

func TestATopicWithoutALimitOfItsOwnCanBeWrittenTo(t *testing.T) {
	t.Parallel()
	b := harness.Kafka(t)
	topic := b.Topic(t, 1, "max.message.bytes", fmt.Sprint(math.MaxInt32))
	w := mustOpenSink(t, newTestSink(t, b.Addr, topic))
	large := strings.Repeat("x", 3<<20) // above a topic's default limit
	if err := w.Write(t.Context(), payloads("a", large), 0, 2); err != nil {
		t.Fatal(err)
	}

	if got := values(consume(t, b, topic)); len(got) != 2 || got[1] != large {
		t.Fatalf("%d records", len(got))
	}
}

func TestWhereAFirstStartBeginsCanBeSaid(t *testing.T) {
	t.Parallel()
	b := harness.Kafka(t)
	topic := b.Topic(t, 1)
	b.ProduceN(t, topic, 0, 0, 3)
	reset := func(value string) option {
		return func(c *Config, _ *route.Spec) { c.ConsumerOptions = [][2]string{{"auto.offset.reset", value}} }
	}
	for _, c := range []struct {
		opts []option
		want int64
	}{
		{[]option{reset("earliest")}, 0},
		{[]option{reset("latest"), group("g-" + topic)}, 3},
		{[]option{group("g-" + topic)}, 0},
		{nil, 3},
	} {
		s := newTestSource(t, b, topic, c.opts...)
		// A new broker creates its offsets topic on the first group request.
		harness.Eventually(t, 60*time.Second, func() error { return s.Check(t.Context()) })
		claim := s.testClaim(t, 0, message.Position{})
		claim.Late = false
		if got := openClaim(t, s, claim).next; got != c.want {
			t.Errorf("begins at %d, want %d", got, c.want)
		}
	}
}
