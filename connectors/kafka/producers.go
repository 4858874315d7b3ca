package kafka

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	dial "github.com/mqbridge/mqb/internal/dial/kafka"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// producer is a client that one goroutine at a time sends through.
type producer struct {
	client *kgo.Client
	health health
	// growths is that of the sink's topics when the client last knew all their partitions.
	growths int64
	// oversized is how many topics had oversized records when the client was made.
	oversized int64

	mu sync.Mutex
	// limits has the lowest batchLimit that the client has got for each topic. It keeps the first one of a partition.
	limits map[string]int32
}

// noteLimit returns limit.
func (p *producer) noteLimit(topic string, limit int32) int32 {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.limits[topic] = min(cmp.Or(p.limits[topic], limit), limit)
	return limit
}

// checkLimit returns an error if the client has refused a record by a limit that has been raised since. Only a new
// client takes such a record.
func (p *producer) checkLimit(ctx context.Context, s *sink, topic string) error {
	p.mu.Lock()
	old := p.limits[topic]
	p.mu.Unlock()

	if before := s.topics.get(topic).maxBytes; s.config.FollowSettings { // the source may just have raised its limit
		if s.watcher.compareSettings(ctx); s.topics.get(topic).maxBytes > before {
			return s.wrapTopicError(topic, "produce", errLimitRaised)
		}
	}

	if s.settings.batchBytes > 0 || old == maxBatchBytes {
		return nil // the user or the broker has decided
	}

	if err := s.rereadLimit(ctx, topic); err != nil && !isDenied(err) {
		return err
	}

	if s.batchLimit(topic) <= old {
		return nil
	}

	return s.wrapTopicError(topic, "produce", errLimitRaised)
}

var errLimitRaised = errors.New("the topic takes larger records than the producer knew, so a new producer sends the records again")

// learnPartitions waits until the client knows the partitions that a later run has found. By itself it looks only every
// five minutes, and would put the records of a faithful copy into other partitions until then.
func (p *producer) learnPartitions(ctx context.Context, s *sink) error {
	growths := s.topics.growths.Load()
	if growths == p.growths {
		return nil
	}

	ctx, cancel := s.withQueryTimeout(ctx)
	defer cancel()

	for s.topics.isAheadOf(p.client) {
		p.client.ForceMetadataRefresh()
		if err := wait.Sleep(ctx, minRetryPause); err != nil {
			return s.wrapError("look up new partitions", err)
		}
	}

	p.growths = growths
	return nil
}

func (s *sink) newProducer(options ...kgo.Opt) (p *producer, err error) {
	p = &producer{limits: map[string]int32{}, oversized: s.compressor.topics.Load()}
	own := []kgo.Opt{kgo.WithHooks(&p.health), kgo.ProducerBatchMaxBytesFn(func(topic string) int32 { return p.noteLimit(topic, s.batchLimit(topic)) })}
	p.client, err = dial.Client(s.settings.dial, slices.Concat(s.producerOptions(), options, own)...)
	return p, err
}

const (
	// maxWrites is how many writes without transactions a route sends at once on a node.
	maxWrites = 16
	// slowWrite is the time after which a write no longer counts for that, so that it doesn't hold up other partitions.
	slowWrite = time.Second
)

// producerPool lends the producers of an output without transactions, each for one write. So a failure never
// concerns the records of two runs. Safe for concurrent use.
type producerPool struct {
	sink  *sink
	turns *wait.Queue

	mu       sync.Mutex
	idle     []*producer
	isClosed bool
}

func (p *producerPool) take() (*producer, error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for last := len(p.idle) - 1; last >= 0; last-- {
		taken := p.idle[last]
		p.idle = slices.Delete(p.idle, last, last+1)
		if taken.oversized == p.sink.compressor.topics.Load() {
			return taken, nil
		}

		taken.client.Close() // it would refuse an oversized record before compressing it
	}

	if !p.sink.settings.isIdempotent() {
		return p.sink.newProducer()
	}

	// After delivery.timeout.ms, unanswered records count as failed and are written
	// again. This may create duplicates (at-least-once).
	return p.sink.newProducer(kgo.AllowIdempotentProduceCancellation())
}

func (p *producerPool) put(returned *producer) {
	p.mu.Lock()
	isKept := !p.isClosed && len(p.idle) < maxWrites
	if isKept {
		p.idle = append(p.idle, returned)
	}

	p.mu.Unlock()
	if !isKept {
		returned.client.Close()
	}
}

// dropIdle closes the producers that no write uses.
func (p *producerPool) dropIdle() {
	p.mu.Lock()
	idle := p.idle
	p.idle = nil
	p.mu.Unlock()

	for _, dropped := range idle {
		dropped.client.Close()
	}
}

func (p *producerPool) close() {
	p.mu.Lock()
	p.isClosed = true
	p.mu.Unlock()

	p.dropIdle()
}

// withProducer lends the writer a producer for one write.
func (w *writer) withProducer(ctx context.Context, write func() error) error {
	if w.currentProducer() == nil {
		waiting, cancel := w.life.Limit(ctx)
		endTurn, err := w.sink.producers.turns.Turn(waiting)
		cancel()
		if err != nil {
			return w.sink.wrapError("produce", err)
		}

		defer endTurn()
	}

	err := write()

	// The writer keeps a producer whose requests may still be on their way: after a failure, and with acks: 0. With
	// another one, its next records could overtake them.
	if err == nil && w.sink.settings.acks != kgo.NoAck() {
		if lent := w.takeProducer(); lent != nil {
			w.sink.producers.put(lent)
		}
	}

	return err
}
