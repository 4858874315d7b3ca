package pipeline

import (
	"context"
	"errors"
	"fmt"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/message"
)

// Recover settles the promise of an earlier run, unless the part has to be made again. If the part exists,
// the position moves past it. If the promise is revoked, the position stays. Recover runs before the
// source is opened, and returns the record to start from.
func Recover(ctx context.Context, claim connectors.Claim, writer connectors.Writer, store checkpoint.Store) (checkpoint.Record, error) {
	rec := claim.Record
	partWriter, ok := writer.(connectors.PartWriter)
	if _, canRevoke := writer.(connectors.PartRevoker); ok && !canRevoke && claim.Spec.InputCapabilities().Changing {
		return rec, connectors.Permanent(errors.New("the records of the input may change, and this sink cannot give up a promised part"),
			"implement connectors.PartRevoker, or use another output")
	}

	if len(rec.Intents) == 0 {
		return rec, nil
	}

	in := rec.Intents[0]
	if !ok {
		return rec, fault.StrandedPromise(fmt.Errorf("the record promises part %s, but this sink does not write parts", in.Name))
	}

	state, err := resolvePromise(ctx, partWriter, in)
	if err != nil || state == connectors.PromiseOpen {
		return rec, err
	}

	if err := claim.Gate(); err != nil {
		return rec, err
	}

	next := rec
	next.Intents, next.Generation = nil, claim.Generation
	if state == connectors.PromiseKept {
		next.Position, next.Counted = in.End, countBeyond(in.End, in.Last+1)
		if len(in.Schema) > 0 {
			next.Schema = in.Schema
		}
	}

	return checkpoint.Commit(ctx, store, claim.Key, rec, next)
}

func resolvePromise(ctx context.Context, writer connectors.PartWriter, in checkpoint.Intent) (connectors.PromiseState, error) {
	if revoker, ok := writer.(connectors.PartRevoker); ok {
		return revoker.Resolve(ctx, in)
	}

	if there, err := writer.Exists(ctx, in); err != nil || !there {
		return connectors.PromiseOpen, err
	}

	return connectors.PromiseKept, nil
}

// breakPromise ends a run that can't make the inherited part again. That is a gap, unless the writer
// revokes the promise. Then the next run reads the range for new parts.
func (c *partCommitter) breakPromise(ctx context.Context, reason string) error {
	if revoker, ok := c.writer.(connectors.PartRevoker); ok {
		isRevoked, err := revoker.Revoke(ctx, *c.inherited)
		if err != nil {
			return err
		}

		if isRevoked {
			return fmt.Errorf("%s (its records are read again for a new part)", reason)
		}
	}

	return fmt.Errorf("%w: %s", connectors.ErrGap, reason)
}

// endInsidePromise returns the error of a run whose input ends before a promised part does.
func (r *run) endInsidePromise(ctx context.Context) error {
	const reason = "the input ends inside a promised part"
	err := fmt.Errorf("%w: %s", connectors.ErrGap, reason)
	breakOpen := func(of committer) {
		if parts, ok := of.(*partCommitter); ok && !parts.inheritedDone() {
			err = parts.breakPromise(ctx, reason)
		}
	}

	composed, ok := r.committer.(*legsCommitter)
	if !ok {
		breakOpen(r.committer)
		return err
	}

	for _, leg := range composed.legs {
		inLoop := func(context.Context) error {
			breakOpen(leg.committer)
			return nil
		}
		if failed := awaitLegs(ctx, legItem{then: inLoop}, leg); failed != nil {
			return failed
		}
	}

	return err
}

// countBeyond returns checkpoint.Record.Counted for a position and the number of the next record.
func countBeyond(position message.Position, next int64) int64 {
	if number, _ := position.Number(); number >= next {
		return 0
	}

	return next
}

// firstNumber returns the number with which the open part begins.
func (c *partCommitter) firstNumber() int64 {
	number, _ := c.from.Number()
	return max(number, c.counted)
}

// numberOpenPart returns the positions that name the open part. If the positions of a changing source
// aren't numbers, the records that were written are counted instead.
func (c *partCommitter) numberOpenPart() (from, end message.Position) {
	if !c.out.Claim.Spec.InputCapabilities().Changing {
		return c.from, c.end
	}

	first := c.firstNumber()
	next := first + c.openPart.rows
	if number, ok := c.end.Number(); ok {
		next = max(number, first+c.openRecords)
	}

	return message.Position{Sort: message.SortKey(first)}, message.Position{Sort: message.SortKey(next)}
}
