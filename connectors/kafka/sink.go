package kafka

import (
	"context"
	"hash/crc32"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/internal/kafka/kafkatopic"
	"github.com/mqbridge/mqb/internal/lib/combine"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/route"
)

// sinkCapabilities: without transactions, brokers accept writes of a previous owner, and a
// repeated write creates a duplicate (T3 in docs/design/overview.md).
func sinkCapabilities(config any) route.SinkCapabilities {
	if config.(*Config).Transactions {
		return route.SinkCapabilities{
			Repeat: route.RepeatByTransaction, UsesFencedGate: true, Durable: true, Faithful: true, Locality: route.Shared,
			Why:       "records, position and fence are one transaction",
			Condition: "consumers read with isolation.level: read_committed; others also see records of transactions that failed",
		}
	}

	c := route.SinkCapabilities{
		Durable: true, Faithful: true, Locality: route.Shared,
		Why:   "a repeated record is another one, with the same " + headerID + " (faithful_copy adds none)",
		Raise: "transactions: true",
	}
	if s, _ := config.(*Config).settings(route.Output); s.acks != kgo.AllISRAcks() {
		c.Durable, c.Why = false, "producer_options: with acks other than all a broker that fails takes acknowledged records with it"
	}

	return c
}

// sink is shared by the runs of a route on this node.
type sink struct {
	endpoint
	templates
	limit      *destination.Limit
	isFaithful bool
	topics     topicCache
	openings   combine.Group[string, topicRequest, topicSettings]
	producers  producerPool
	now        func() time.Time

	mirror      mirror
	watcher     watcher
	limits      kafkatopic.Limits
	compressor  sparingCompressor
	loopChecks  combine.Group[struct{}, topicPair, map[string]bool]
	markedPairs sync.Map
}

func newSink(config *Config, spec *route.Spec) (*sink, error) {
	s := &sink{isFaithful: spec.FaithfulCopy, limit: destination.NewLimit(config.MaxDestinations), now: time.Now}
	s.producers.sink, s.producers.turns = s, wait.NewQueue(maxWrites, slowWrite)
	s.watcher.sink, s.watcher.life, s.watcher.interval = s, wait.NewLifetime(), watchInterval
	s.templates, _ = config.compileTemplates() // init reports the errors
	if err := s.init(config, spec, route.Output); err != nil {
		return s, err
	}

	return s, s.initMirror()
}

// Check connects and describes the topic. The first run creates a missing topic.
func (s *sink) Check(ctx context.Context) error {
	if s.topic == nil {
		return s.checkBrokers(ctx, s.config.Topic)
	}

	_, err := s.clusterID(ctx)
	return err
}

// Prepare checks the connection and the login.
func (s *sink) Prepare(ctx context.Context, _ connectors.Partition) (connectors.Prepared, error) {
	if err := s.Check(ctx); err != nil {
		return nil, err
	}

	return connectors.OpenFunc(s.openWriter), nil
}

// openWriter creates the topic if it does not exist, and makes the writer.
func (s *sink) openWriter(ctx context.Context, claim connectors.Claim) (connectors.Writer, error) {
	w := newWriter(s, claim)
	if err := w.open(ctx); err != nil {
		return nil, err
	}

	// Settings that the library refuses must stop the start, not the first write.
	lent, err := s.producers.take()
	if err != nil {
		w.life.End()
		return nil, s.wrapError("produce", connectors.Permanent(err, ""))
	}

	s.producers.put(lent)
	return w, nil
}

// Close implements connectors.Sink.
func (s *sink) Close() error {
	s.watcher.close()
	s.producers.close()
	if s.mirror.input != nil {
		_ = s.mirror.input.Close()
	}

	if s.mirror.history != nil {
		_ = s.mirror.history.Close()
	}

	return s.endpoint.Close()
}

// producerOptions returns the options for the client of a writer.
func (s *sink) producerOptions() []kgo.Opt {
	options := append(s.settings.producerOptions(), kgo.RecordPartitioner(s.partitioner()))
	if s.compressesOversized() {
		options = append(options, kgo.WithCompressor(&s.compressor))
	}

	return options
}

// partitioner hashes keys like librdkafka, so a key stays in the same partition after a move from
// mq-bridge. A faithful copy hashes them like Java clients, with murmur2.
func (s *sink) partitioner() kgo.Partitioner {
	byKey := kgo.StickyKeyPartitioner(func(key []byte, n int) int { return int(crc32.ChecksumIEEE(key) % uint32(n)) })
	if name := s.settings.partitioner; strings.HasPrefix(name, "murmur2") || name == "" && s.isFaithful {
		byKey = kgo.StickyKeyPartitioner(nil)
	}

	if s.isFaithful || s.partitionBy != nil {
		return copyPartitioner{byKey}
	}

	return byKey
}
