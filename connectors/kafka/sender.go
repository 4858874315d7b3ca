package kafka

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// idleWait is how often a sender that waits for answers checks its connections.
const idleWait = time.Second

// sender sends records through a producer, and notes those that fail. One goroutine at a time sends.
type sender struct {
	sink *sink
	life wait.Lifetime
	// isTransactional: the producer has a transactional id, which no other one may take again.
	isTransactional bool
	// patience returns how long to wait for answers, and why.
	patience func() (limit time.Duration, reason string)

	mu       sync.Mutex
	producer *producer // nil between the writes of a writer without transactions, and after it was given up

	// sendLimit bounds the bytes that are sent together, before compression. It is 0 if the client knows
	// the limits of all topics, and divides the records itself.
	sendLimit atomic.Int64

	group       []*kgo.Record
	pending     sync.WaitGroup // records that kgo holds
	failed      map[*kgo.Record]error
	lastFailure error // of this call of sendRecords
	promise     func(*kgo.Record, error)
}

// newSender returns a sender that borrows its producers, unless it gets a transactional one.
func newSender(owner *sink, life wait.Lifetime, transactional *producer) *sender {
	s := &sender{
		sink: owner, life: life, producer: transactional, isTransactional: transactional != nil,
		patience: owner.deliveryLimit, failed: map[*kgo.Record]error{},
	}

	// kgo calls promises one after the other.
	s.promise = func(r *kgo.Record, err error) {
		if err != nil {
			s.failed[r], s.lastFailure = err, err
		}

		s.pending.Done()
	}
	return s
}

func (s *sink) deliveryLimit() (limit time.Duration, reason string) {
	return s.settings.delivery + s.settings.request, "delivery.timeout.ms plus request.timeout.ms"
}

// useProducer returns the producer, or borrows one.
func (s *sender) useProducer() (*producer, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	switch {
	case s.life.Err() != nil:
		return nil, s.sink.wrapError("produce", errWriterClosed)
	case s.producer != nil:
		return s.producer, nil
	case s.isTransactional:
		return nil, s.sink.wrapError("produce", errSessionOver)
	}

	lent, err := s.sink.producers.take()
	if err != nil {
		return nil, s.sink.wrapError("produce", connectors.Permanent(err, ""))
	}

	s.producer = lent
	return lent, nil
}

var errWriterClosed = fmt.Errorf("%w: %w", errClosed, context.Canceled)

func (s *sender) currentProducer() *producer {
	s.mu.Lock()
	defer s.mu.Unlock()

	return s.producer
}

func (s *sender) takeProducer() (taken *producer) {
	s.mu.Lock()
	defer s.mu.Unlock()

	taken, s.producer = s.producer, nil
	return taken
}

// abandonClient closes the client and discards its records.
func (s *sender) abandonClient() {
	if taken := s.takeProducer(); taken != nil {
		taken.client.Close()
	}
}

// sendRecords sends records in groups of at most sendLimit bytes. The error applies to all records. The
// results of single records are in failed. After a failure, the later groups fail with it unsent, so
// that no record overtakes another.
func (s *sender) sendRecords(ctx context.Context, records iter.Seq[*kgo.Record]) error {
	s.lastFailure = nil
	group, bytes, limit := s.group[:0], int64(0), s.sendLimit.Load()
	defer func() {
		clear(group[:cap(group)])
		s.group = group
	}()

	for r := range records {
		if limit > 0 {
			size := wireSize(r)
			if bytes += size; bytes > limit && len(group) > 0 {
				if err := s.sendGroup(ctx, group); err != nil {
					return err
				}

				group, bytes = group[:0], size
			}
		}

		group = append(group, r)
	}

	return s.sendGroup(ctx, group)
}

// wireSize is more than a record adds to a batch before compression, including a share of the batch's header.
func wireSize(r *kgo.Record) int64 { return recordSize(r) + 90 + 10*int64(len(r.Headers)) }

// sendGroup passes records to the client and waits until it has finished with all of them.
func (s *sender) sendGroup(ctx context.Context, group []*kgo.Record) error {
	if s.lastFailure != nil || len(group) == 0 {
		for _, r := range group {
			s.failed[r] = s.lastFailure
		}

		return nil
	}

	through, err := s.useProducer()
	if err != nil {
		return err
	}

	if err := through.learnPartitions(ctx, s.sink); err != nil {
		return err
	}

	// The client's own limit would count the pauses for a quota.
	delivery, cancel := through.health.WithTimeout(context.Background(), s.sink.settings.delivery)
	defer cancel()

	for k := 0; len(s.failed) > 0 && k < len(group); k++ {
		delete(s.failed, group[k])
	}

	through.health.startWaiting()
	s.pending.Add(len(group))
	for _, r := range group {
		r.Context = delivery
		through.client.Produce(delivery, r, s.promise)
	}

	hook.At("kafka.buffered")
	if err = s.waitForAnswers(ctx, through); err != nil {
		s.abandonClient()
	}

	// Wait, because kgo may still read the memory of the records.
	s.pending.Wait()
	hook.At("kafka.answered")

	if s.lastFailure == nil {
		return err
	}

	s.learnLimit(group)
	if err != nil {
		return err
	}

	return s.confirmLimits(ctx, through, group)
}

// confirmLimits returns an error for all records if one is only too large for an outdated producer.
func (s *sender) confirmLimits(ctx context.Context, through *producer, group []*kgo.Record) error {
	isChecked := map[string]bool{}
	for _, r := range group {
		if !errors.Is(s.failed[r], kerr.MessageTooLarge) || isChecked[r.Topic] {
			continue
		}

		isChecked[r.Topic] = true
		err := through.checkLimit(ctx, s.sink, r.Topic)
		if errors.Is(err, errLimitRaised) && !s.isTransactional {
			s.abandonClient()
			s.sink.producers.dropIdle()
		}

		if err != nil {
			return err
		}
	}

	return nil
}

// waitForAnswers waits for the responses while the brokers are reachable. The client has its own time
// limit, but ignores it for a request that is on its way, or that a transaction may contain.
func (s *sender) waitForAnswers(ctx context.Context, through *producer) error {
	began := through.health.Clock()
	for {
		waiting, cancel := context.WithTimeout(ctx, idleWait)
		stop := context.AfterFunc(s.life, cancel)
		err := through.client.Flush(waiting)
		stop()
		cancel()

		switch {
		case s.life.Err() != nil:
			return s.sink.wrapError("produce", errWriterClosed)
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return s.sink.wrapError("produce", ctx.Err())
		}

		if limit, reason := s.patience(); through.health.Clock()-began > limit {
			return s.sink.wrapError("produce", fmt.Errorf("the brokers have not confirmed the records within %v (%s)", limit, reason))
		}

		if err := through.health.unreachable(unreachableAfter); err != nil {
			return s.sink.wrapError("produce", err)
		}
	}
}

// learnLimit halves the size of groups if this one was too large. It was above the real limit, so later
// groups may still have half of that.
func (s *sender) learnLimit(group []*kgo.Record) {
	bytes, refused := int64(0), 0
	for _, r := range group {
		bytes += wireSize(r)
		if isTooLarge(s.failed[r]) {
			refused++
		}
	}

	if refused > 1 {
		s.limitGroups(bytes / 2)
	}
}

func (s *sender) limitGroups(bytes int64) { lowerTo(&s.sendLimit, bytes) }

// lowerTo lowers a limit for which 0 means none.
func lowerTo(limit *atomic.Int64, bytes int64) {
	for {
		before := limit.Load()
		if before > 0 && before <= bytes || limit.CompareAndSwap(before, bytes) {
			return
		}
	}
}

func isTooLarge(err error) bool {
	return errors.Is(err, kerr.MessageTooLarge) || errors.Is(err, kerr.RecordListTooLarge)
}
