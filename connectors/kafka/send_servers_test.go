//go:build servers

package kafka

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sinktest"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// target is a topic for sinktest, with the faults that a real broker can show.
type target struct {
	broker  *harness.KafkaBroker
	topic   string
	options []string
	skew    atomic.Int64         // of the node's clock
	sink    atomic.Pointer[sink] // the newest one
}

func newTarget(t *testing.T, broker *harness.KafkaBroker, maxBytes string) *target {
	return &target{broker: broker, topic: broker.Topic(t, 1, "max.message.bytes", maxBytes)}
}

// isSilenceTest reports whether a test will freeze its broker.
func isSilenceTest(t *testing.T) bool { return strings.Contains(t.Name(), "gets_no_answer") }

// adopt lets the faults reach a sink.
func (g *target) adopt(s *sink) {
	s.now = func() time.Time { return time.Now().Add(time.Duration(g.skew.Load())) }
	g.sink.Store(s)
}

func (g *target) configure(c *Config, spec *route.Spec) { produce(g.options...)(c, spec) }

func (g *target) withFaults(subject *sinktest.Subject) *sinktest.Subject {
	// The time limit is short only while the broker is frozen, so that a slow machine can't miss it.
	subject.Silence = func(*testing.T) func() {
		settings := &g.sink.Load().settings
		delivery, request := settings.delivery, settings.request
		settings.delivery, settings.request = time.Millisecond, time.Millisecond
		g.broker.Process().Freeze()

		return func() {
			g.broker.Process().Thaw()
			settings.delivery, settings.request = delivery, request
		}
	}

	// The producer believes in a higher limit, so the broker refuses its batches.
	subject.LimitBatches = func(t *testing.T, messages int) {
		g.topic = g.broker.Topic(t, 1, "max.message.bytes", fmt.Sprint(100*messages))
		g.options = []string{"message.max.bytes", "1000000"}
	}

	subject.Troubles = []sinktest.Trouble{{Name: "the broker refuses the time of the node", Begin: func(*testing.T) func() {
		g.skew.Store(int64(2 * time.Hour))
		return func() { g.skew.Store(0) }
	}}}
	return subject
}

func incompressible(n int) string {
	text := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(text)
	return string(text)
}

// commit writes a batch as the first transaction of a run.
func commit(t *testing.T, s *sink, batch *message.Batch) error {
	t.Helper()
	transactional := newTransactionSink(s)
	t.Cleanup(func() { _ = transactional.Close() })
	prepared, err := transactional.Prepare(t.Context(), connectors.Partition{})
	if err != nil {
		t.Fatal(err)
	}

	claim := sinkClaim()
	claim.Key, claim.Record.Session = t.Name(), prepared.Session()
	opened, err := prepared.Open(t.Context(), claim)
	if err != nil {
		t.Fatal(err)
	}
	defer opened.Close()

	txn := opened.(connectors.TxWriter).Begin()
	if err := txn.Add(batch, 0, batch.Len()); err != nil {
		t.Fatal(err)
	}

	swap := connectors.Swap{Key: claim.Key}
	swap.Record.V, swap.Record.Version = 1, 1
	return txn.Commit(t.Context(), swap)
}

func TestTheSizeLimitCountsAfterCompression(t *testing.T) {
	t.Parallel()
	b := harness.Kafka(t)
	fits := []string{"a", strings.Repeat("abc ", 500_000), incompressible(600_000), incompressible(600_000), "b"}
	oneTooLarge := payloads(slices.Insert(slices.Clone(fits), 2, incompressible(1_100_000))...)
	zstd := produce("compression.type", "zstd")

	topic := b.Topic(t, 1)
	err := mustOpenSink(t, newTestSink(t, b.Addr, topic, zstd)).Write(t.Context(), oneTooLarge, 0, oneTooLarge.Len())
	if got := values(consume(t, b, topic)); !slices.Equal(refusedRows(err), []int{2}) || !slices.Equal(got, fits) {
		t.Errorf("%d records, %v", len(got), err)
	}

	topic = b.Topic(t, 1)
	if err := commit(t, newTestSink(t, b.Addr, topic, zstd), oneTooLarge); !slices.Equal(refusedRows(err), []int{2}) {
		t.Errorf("in a transaction: %v", err)
	}

	err = commit(t, newTestSink(t, b.Addr, topic, zstd), payloads(fits...))
	if got := committedPayloads(t, b, topic); err != nil || fmt.Sprintf("%s", got) != fmt.Sprint(fits) {
		t.Errorf("in a transaction: %d records, %v", len(got), err)
	}
}
