package kafka

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

const (
	// unreachableAfter is how long all requests may fail before a reader or a writer gives up.
	unreachableAfter = 5 * time.Second
	// leaderlessAfter is how long a partition may be unreadable while other brokers answer. An election after
	// the crash of a broker takes less time.
	leaderlessAfter = 30 * time.Second
	// minRetryPause is the first pause before a reader looks for its leader again.
	minRetryPause = 20 * time.Millisecond
)

// fetchState is what a reader knows about its next fetch.
type fetchState struct {
	leader partitionLeader // zero if it has to be looked up
	lanes  *lanes          // to the leader; nil until its log was compared with what was read

	offset   int64 // of the next fetch
	readable int64 // the end of the log, as far as it is known
	maxBytes int32
	cost     int64 // the memory to acquire for it

	pending *ask
	lease   message.Lease // of pending, if the reader is behind

	failingSince time.Time
}

// fetchRecords waits for the next answer, which may have no records. The earlier records must be used up.
//
// A reader waits for memory only while it holds none, and a fetch also pays for the batches that are made of it. So
// readers can't fill the budget and then wait for each other.
func (r *reader) fetchRecords(ctx context.Context) error {
	r.dropFetched()
	if r.fetch.lanes == nil {
		if err := r.joinLeader(ctx); err != nil {
			return r.retryLater(ctx, err)
		}
	}

	if r.fetch.pending == nil {
		var lease message.Lease
		if r.isBehind() {
			var err error
			if lease, err = r.claim.Budget.Acquire(ctx, fetchShare(r.claim.Budget, r.fetch.cost)); err != nil {
				return err
			}
		}

		r.sendAsk(lease)
	}

	var got answer
	select {
	case got = <-r.fetch.pending.answers:
	case <-ctx.Done():
		return ctx.Err()
	}

	got.lease.Join(r.fetch.lease)
	r.fetch.pending, r.fetch.lease = nil, message.Lease{}
	if got.err == nil {
		got.err = kerr.ErrorForCode(got.ErrorCode)
	}

	if got.err != nil {
		got.lease.Release()
		if errors.Is(got.err, kerr.OffsetOutOfRange) {
			return r.retryLater(ctx, r.explainOutOfRange(ctx))
		}

		return r.retryLater(ctx, r.explainFetchError(got.err))
	}

	r.fetch.failingSince, r.fetch.readable = time.Time{}, r.source.readableEnd(&got.FetchResponseTopicPartition)
	r.end.Store(got.HighWatermark)
	r.unpack(&got)
	r.fetchAhead()
	return nil
}

func (r *reader) isBehind() bool { return r.fetch.offset < r.fetch.readable }

func (r *reader) sendAsk(lease message.Lease) {
	r.fetch.lease = lease
	r.fetch.pending = &ask{
		fetchKey: fetchKey{topicRef{r.name, r.topic}, r.partition}, isAtEnd: !r.isBehind(), budget: r.claim.Budget, answers: make(chan answer, 1),
		wanted: fetchWish{offset: r.fetch.offset, leaderEpoch: r.fetch.leader.epoch, maxBytes: r.fetch.maxBytes},
	}
	r.fetch.lanes.add(r.fetch.pending)
}

// fetchAhead asks for the next records while the pipeline takes the current ones, if memory is plentiful.
func (r *reader) fetchAhead() {
	switch budget := r.claim.Budget; {
	case r.failed != nil || r.isDrained():
	case !r.isBehind():
		r.sendAsk(message.Lease{})
	case budget.Size() >= smallBudget: // otherwise the next batch would wait while the reader holds memory
		if lease, ok := budget.TryReadAhead(fetchShare(budget, r.fetch.cost)); ok {
			r.sendAsk(lease)
		}
	}
}

// leaveLeader withdraws the pending fetch.
func (r *reader) leaveLeader() {
	if r.fetch.pending != nil {
		r.fetch.lanes.withdraw(r.fetch.pending)
		r.fetch.lease.Release()
	}

	if r.fetch.lanes != nil {
		r.fetch.lanes.leave()
	}

	r.fetch.leader, r.fetch.lanes, r.fetch.pending = partitionLeader{}, nil, nil
}

// joinLeader checks that the partition's leader has all that was read, and joins its lanes. Each fetch names the
// leader's epoch, so it fails after the next election.
func (r *reader) joinLeader(ctx context.Context) (err error) {
	if r.fetch.leader.address == "" {
		if r.fetch.leader, err = r.findLeader(ctx); err != nil {
			return err
		}
	}

	if r.epoch >= 0 && r.fetch.leader.epoch >= 0 && r.epoch != r.fetch.leader.epoch {
		end, err := r.source.epochEnd(ctx, epochQuestion{r.location(), r.epoch, r.fetch.leader.epoch})
		if err != nil {
			return r.explainFetchError(err)
		}

		if end >= 0 && end < r.next {
			err := fmt.Errorf("the log was truncated to offset %d after offset %d was read: %w", end, r.next, connectors.ErrGap)
			return r.wrapError("fetch", fault.WithHint(err, remedy.LogCut(r.remedyPartition(), end)))
		}
	}

	r.fetch.offset = r.next
	if r.fetch.lanes, err = r.source.joinLanes(laneKey{r.fetch.leader.address, r.topic != [16]byte{}}); err != nil {
		return r.wrapError("fetch", connectors.Permanent(err, ""))
	}

	return nil
}

// metadataError means that no broker has described the topic.
type metadataError struct{ error }

func (e metadataError) Unwrap() error { return e.error }

func (r *reader) findLeader(ctx context.Context) (partitionLeader, error) {
	topic, err := r.source.describeNamed(ctx, r.name)
	r.described = topic
	switch {
	case err != nil:
		return partitionLeader{}, metadataError{err}
	case !isSameTopic(topic.id, r.topic):
		return partitionLeader{}, r.wrapError("fetch", replacedError(r.remedyPartition(), ""))
	case topic.leaders[r.partition].address == "":
		return partitionLeader{}, r.explainFetchError(kerr.LeaderNotAvailable)
	}

	return topic.leaders[r.partition], nil
}

// retryLater returns nil after a pause, unless the failure is final or has lasted too long.
func (r *reader) retryLater(ctx context.Context, err error) error {
	r.leaveLeader()
	if ctx.Err() != nil {
		return ctx.Err()
	}

	if r.fetch.failingSince.IsZero() {
		r.fetch.failingSince = time.Now()
	}

	failing, patience := time.Since(r.fetch.failingSince), leaderlessAfter
	isUndescribed := errors.As(err, &metadataError{})
	if isUndescribed {
		patience = unreachableAfter
	}

	switch class := connectors.Classify(err); {
	case failing < patience && (class == connectors.ClassConnection || class == connectors.ClassRetryable):
		return wait.Sleep(ctx, min(max(failing/2, minRetryPause), time.Second))
	case isUndescribed && r.source.isRetiring(err):
		r.retire()
		return nil
	case isUndescribed && errors.Is(err, kerr.UnknownTopicOrPartition):
		deleted := cause.Cause{Kind: cause.Missing, Object: cause.Named("topic", r.name)}
		err := fault.WithHint(fmt.Errorf("the topic was deleted: %w", connectors.ErrGap), deletedHint(r.remedyPartition()))
		return r.wrapError("fetch", cause.Mark(err, deleted))
	}

	return err
}

func (r *reader) explainFetchError(err error) error {
	return r.wrapError(fmt.Sprintf("fetch from offset %d of", r.fetch.offset), err)
}
