package kafka

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/resume/staleread"
)

// barrier is the place of a message that all replicas in sync have confirmed. A broker that has lost its controller
// still answers reads as the leader, but it gets no write confirmed. So a read that reaches the barrier has seen all that
// was committed before its message was sent. The zero value proves nothing.
type barrier struct {
	end    int64 // the offset after the message
	broker int32 // the leader that confirmed it
}

// barrierKey is the key of the tombstones that are written only to get a barrier. No store has a record with that key.
const barrierKey = prefixedKey + "barrier"

// barrierTimeout is shorter than a call, so that the caller gets the brokers' reason.
const barrierTimeout = callTimeout - time.Second

// barriers has a barrier for some partitions.
type barriers [partitions]barrier

// proveCurrent writes barriers, unless ctx allows an old answer.
func (s *Store) proveCurrent(ctx context.Context, numbers ...int32) (barriers, error) {
	if staleread.IsAllowed(ctx) {
		return barriers{}, nil
	}

	return s.writeBarriers(ctx, numbers...)
}

// writeBarrier returns a barrier that is newer than the call.
func (l *partitionLog) writeBarrier(ctx context.Context) (barrier, error) {
	written, err := l.store.writeBarriers(ctx, l.number)
	return written[l.number], err
}

// writeBarriers is writeBarrier for several partitions.
func (s *Store) writeBarriers(ctx context.Context, numbers ...int32) (barriers, error) {
	ctx, cancel := s.throttle.WithTimeout(ctx, barrierTimeout)
	defer cancel()

	for tries := 0; ; tries++ {
		written, err := s.sendBarriers(ctx, numbers)
		if err == nil {
			return written, nil
		}

		if !isBrokerAway(err) || wait.Sleep(ctx, Backoff(tries+5)) != nil {
			return barriers{}, fmt.Errorf("write to %s, to be sure that its positions are current: %w", s.names.topic(), err)
		}
	}
}

// isBrokerAway reports whether another broker, or a new leader, may answer the next try.
func isBrokerAway(err error) bool {
	network, ok := errors.AsType[*net.OpError](err)
	return ok && network.Op == "dial" || kerr.IsRetriable(err) || kgo.IsRetryableBrokerErr(err)
}

// sendBarriers sends one request to each leader, which concurrent calls share. Under a quota, each request costs a pause.
func (s *Store) sendBarriers(ctx context.Context, numbers []int32) (written barriers, err error) {
	// The library would hold back all requests to the broker while this one waits.
	if err := s.throttle.Wait(ctx); err != nil {
		return written, err
	}

	found, err := s.findLeaders(ctx, numbers...)
	if err != nil {
		return written, err
	}

	byLeader := map[int32][]int32{}
	for _, number := range numbers {
		leader := found[number].Leader
		byLeader[leader] = append(byLeader[leader], number)
	}

	var sending errgroup.Group
	for leader, led := range byLeader {
		sending.Go(panics.Guard(func() error {
			results, err := s.barriers.Do(ctx, leader, led, func(ctx context.Context, all [][]int32) (produced, error) {
				return s.sendTombstones(ctx, leader, slices.Concat(all...))
			})
			for i := 0; err == nil && i < len(led); i++ {
				written[led[i]], err = results.barrierOf(led[i])
			}

			return err
		}))
	}

	err = sending.Wait()
	return written, err
}

func (s *Store) sendTombstones(ctx context.Context, leader int32, numbers []int32) (produced, error) {
	ctx, cancel := s.throttle.WithTimeout(ctx, barrierTimeout)
	defer cancel()

	slices.Sort(numbers)
	var tombstones []*kgo.Record
	for _, number := range slices.Compact(numbers) {
		tombstones = append(tombstones, &kgo.Record{Partition: number, Key: []byte(barrierKey)})
	}

	return s.produce(ctx, leader, noTransaction, tombstones...)
}
