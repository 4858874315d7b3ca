package pipeline

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/hook"
)

// refusalLog has the messages that one place above the legs has refused. Their letters are written
// before any leg can pass their records. Otherwise the next run might accept such a record, and the
// leg would skip it.
type refusalLog struct {
	scope   string // names the place in checkpoint records
	refuser *refuser
	// carrier is a leg whose transactions include the dlq, or nil. It commits the letters together
	// with lettered, so that no letter is written twice.
	carrier  *legRun
	lettered verdictSet
	// decided has the verdicts in the route's record. Their letters may be missing.
	decided verdictSet
	// inherited has the part of both sets that earlier runs left, until it is read.
	inherited verdictSet
}

// routeScope is the scope of the input and the middlewares before the output.
const routeScope = ""

// branchScope names a branch by the record of its first leg, which stays the same if the leg is renamed.
func branchScope(b *Branch, depth int) string {
	for len(b.To) > 0 && depth > 0 {
		if b = b.To[0]; b.Leg != nil {
			return fmt.Sprint(depth, "/", b.Leg.Claim.Leg)
		}
	}

	return fmt.Sprint(depth)
}

func (c *legsCommitter) openRefusals(scope string, r *refuser) (*refusalLog, error) {
	log := &refusalLog{scope: scope, refuser: r, carrier: c.findCarrier(r.DeadLetters)}
	c.refusals = append(c.refusals, log)

	decided := c.record.stored.BranchVerdicts[scope]
	if scope == routeScope {
		decided = c.record.stored.Verdicts
	}

	lettered := []*checkpoint.Verdicts{c.record.stored.Lettered[scope]}
	for _, l := range c.legs {
		lettered = append(lettered, l.Claim.Record.Lettered[scope])
	}

	err := errors.Join(log.decided.load(decided), log.inherited.load(decided))
	for _, stored := range lettered {
		err = errors.Join(err, log.lettered.load(stored), log.inherited.load(stored))
	}

	return log, err
}

// findCarrier returns a leg that can commit the letters of a dlq, or nil. It needs record numbers that
// stay the same.
func (c *legsCommitter) findCarrier(dlq *DeadLetters) *legRun {
	if dlq == nil || dlq.Endpoint == nil || c.run.Unpositioned || slices.ContainsFunc(c.legs, func(l *legRun) bool { return l.SkipsNothing }) {
		return nil
	}

	for _, l := range c.legs {
		if tx, ok := l.committer.(*txCommitter); ok && l.DeadLetters != nil && l.DeadLetters.Endpoint == dlq.Endpoint && tx.acceptsLetters() {
			return l
		}
	}

	return nil
}

// storeLetters returns when the letters are durable.
func (c *legsCommitter) storeLetters(ctx context.Context, log *refusalLog, letters []deadLetter) error {
	// The letters within a promised part were written before the promise. The next run reads the later ones.
	if len(letters) == 0 || c.run.FinishOnly {
		return nil
	}

	if letters = log.lettered.without(slices.Clone(letters)); len(letters) == 0 {
		return nil
	}

	if log.carrier != nil {
		return c.carryLetters(ctx, log, letters)
	}

	if log.decided.add(letters, false) {
		if err := c.commitAt(ctx, c.resumePosition()); err != nil {
			return err
		}

		hook.At("dlq.verdicts-committed")
	}

	if err := c.run.Claim.Gate(); err != nil {
		return err
	}

	if err := watchedCall(&c.run.Stats.watches.deadLetters, func() error { return log.refuser.DeadLetters.write(ctx, &c.run.Claim, letters) }); err != nil {
		return err
	}

	hook.At("dlq.written")
	return nil
}

// carryLetters commits letters in a transaction of the carrier.
func (c *legsCommitter) carryLetters(ctx context.Context, log *refusalLog, letters []deadLetter) error {
	log.lettered.add(letters, true)
	lettered := map[string]*checkpoint.Verdicts{}
	for _, other := range c.refusals {
		if encoded := other.lettered.encode(); encoded != nil && other.carrier == log.carrier {
			lettered[other.scope] = encoded
		}
	}

	err := awaitLegs(ctx, legItem{flush: true, then: func(ctx context.Context) error {
		return log.carrier.committer.(*txCommitter).commitLetters(ctx, log.refuser, letters, lettered)
	}}, log.carrier)
	if err == nil {
		hook.At("dlq.written")
	}

	return err
}

// verdictsAfter drops the verdicts on records up to passed, and returns the others for the route's record.
func (c *legsCommitter) verdictsAfter(passed int64) (ofRoute *checkpoint.Verdicts, ofBranches map[string]*checkpoint.Verdicts) {
	for _, log := range c.refusals {
		log.decided.dropThrough(passed)
		log.inherited.dropThrough(passed)
		switch encoded := log.decided.encode(); {
		case encoded == nil:
		case log.scope == routeScope:
			ofRoute = encoded
		case ofBranches == nil:
			ofBranches = map[string]*checkpoint.Verdicts{log.scope: encoded}
		default:
			ofBranches[log.scope] = encoded
		}
	}

	return ofRoute, ofBranches
}
