package kafka

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
)

func (r *reader) remedyPartition() remedy.Partition {
	return remedy.Partition{Spec: r.source.spec, ID: r.claim.Partition.ID}
}

// checkInLog returns a gap unless the log can be read from an offset. A reader never resumes at another one (invariant 10).
func (r *reader) checkInLog(offset int64, log offsetRange) error {
	switch {
	case offset < log.start:
		err := fmt.Errorf("offsets %d to %d were deleted before they were read: %w", offset, log.start-1, connectors.ErrGap)
		return fault.WithHint(err, remedy.RecordsExpired(r.remedyPartition(), remedy.Count(log.start-offset)))
	case offset > log.end:
		err := fmt.Errorf("the log was truncated to offset %d, before the position %d: %w", log.end, offset, connectors.ErrGap)
		return fault.WithHint(err, remedy.LogRewound(r.remedyPartition(), remedy.Count(log.end-log.start)))
	}

	return nil
}

// explainOutOfRange finds out at which end of the log a fetch has failed, since the remedies differ.
func (r *reader) explainOutOfRange(ctx context.Context) error {
	if _, err := r.findLeader(ctx); err != nil {
		return err
	}

	log, err := r.source.logBounds(ctx, r.described.withEpoch(r.location()))
	if err != nil {
		return err
	}

	if err := r.checkInLog(r.next, log); err != nil {
		return r.described.doubtGap(r.wrapError("fetch", err))
	}

	// The log may have lost its end and grown again. So the reader must not just continue.
	err = fmt.Errorf("offset %d was not in the log: %w: %w", r.fetch.offset, kerr.OffsetOutOfRange, connectors.ErrGap)
	return r.wrapError("fetch", fault.WithHint(err, remedy.LogRewound(r.remedyPartition(), remedy.Count(log.end-log.start))))
}

// missingPartitionError is retried, since a broker may not know a new partition yet.
func (r *reader) missingPartitionError() error {
	missing := cause.Cause{Kind: cause.Missing, Object: cause.Named("partition", r.claim.Partition.ID)}
	return &connectors.Error{
		Class: connectors.ClassRetryable,
		Err:   cause.Mark(errors.New("the topic has no partition of this number"), missing),
		Hint:  remedy.PartitionGone(r.remedyPartition(), int64(r.partition)+1),
	}
}

// replacedError is the gap of a topic that has another id. evidence may be "".
func replacedError(partition remedy.Partition, evidence string) error {
	err := fmt.Errorf("the topic was deleted and created again%s: %w", evidence, connectors.ErrGap)
	return fault.WithHint(err, remedy.InputReplaced(partition, "topic"))
}

// deletedHint is for a missing topic in which the route has a position.
func deletedHint(partition remedy.Partition) string {
	return "create the topic again; " + remedy.InputReplaced(partition, "topic")
}
