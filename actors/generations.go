package actors

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mqbridge/mqb/actors/internal/assembly"
	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/resume"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// claimedRun is a partition whose records are claimed, with the generation of the route that runs
// it. That is an older one while it has work left that no other can do.
type claimedRun struct {
	rt      *assembly.Runtime
	release func()
	legs    []*assembly.OpenLeg
	claim   connectors.Claim
	// finishOnly and until become the fields of pipeline.Config.
	finishOnly bool
	until      message.Position
	// releaseStore releases the runtime whose store has the record, if that isn't rt.
	releaseStore func()
	// endTurn lets the next partition of the route start.
	endTurn func()
	// shared has the sessions that the run shares with others, by the key of the record that may name them.
	shared map[string]resume.SharedSession
}

// closeOutputs releases everything but the claim.
func (c *claimedRun) closeOutputs() {
	assembly.CloseLegs(c.legs)
	if c.release != nil {
		c.release()
	}

	c.legs, c.release = nil, nil
}

func (c *claimedRun) close() {
	assembly.CloseLegs(c.legs)
	c.legs = nil
	patience, end := context.WithCancel(context.Background())
	end() // a retry or a hand-off may already wait
	c.leaveSessions(patience)
	c.closeOutputs()
	if c.releaseStore != nil {
		c.releaseStore()
	}

	if c.claim.Budget != nil {
		c.claim.Budget.Close()
	}
}

const (
	// leaveTimeout bounds the last write of a run, since a hand-off or a retry waits for it.
	leaveTimeout = 5 * time.Second
	// finishTimeout bounds it while nothing waits. Giving up restarts all other runs of the session.
	finishTimeout = time.Minute
)

// noteSessions is called after the claims, also if they have failed: a claim may have succeeded without a reply.
func (c *claimedRun) noteSessions() {
	c.shared = map[string]resume.SharedSession{}
	for _, leg := range c.legs {
		key := leg.Claim.Key
		if c.rt.Output == nil {
			key = c.claim.Key
		}

		if session, ok := leg.Prepared.(resume.SharedSession); ok && key != "" {
			c.shared[key] = session
		}
	}
}

// leaveSessions is in a hurry once patience has ended.
func (c *claimedRun) leaveSessions(patience context.Context) {
	for key, session := range c.shared {
		ctx, cancel := context.WithTimeout(context.Background(), finishTimeout)
		stop := context.AfterFunc(patience, func() {
			_ = wait.Sleep(ctx, leaveTimeout)
			cancel()
		})

		session.Leave(ctx, key, c.claim.Run)
		stop()
		cancel()
	}

	c.shared = nil
}

// describeError says why an older generation runs. err may be nil.
func (c *claimedRun) describeError(err error) error {
	if err == nil || c.until.IsZero() {
		return err
	}

	return fmt.Errorf("an output is ahead, so the previous version of the route runs until the others have caught up (to fix one of them, restore the previous conditions and steps first): %w", err)
}

// behindError says that the route can't change yet, because an output is ahead of another one.
type behindError struct {
	// generation ran the outputs last. It is 0 if that is unknown.
	generation uint64
	// until is the position that all of them must pass.
	until message.Position
	// err tells an operator what to do if that generation can't run.
	err error
}

func (e *behindError) Error() string { return e.err.Error() }
func (e *behindError) Unwrap() error { return e.err }

// claimGeneration chooses the generation to run, and claims the records for it.
func (a *attempt) claimGeneration(ctx context.Context, c *claimedRun) error {
	err := a.claimFor(ctx, c, a.route.Generation, a.route.Spec)
	if behind, ok := errors.AsType[*behindError](err); ok && a.route.Older[behind.generation] != nil {
		c.close()
		*c = claimedRun{until: behind.until, endTurn: c.endTurn}
		a.log.Info("the previous version of the route runs until all its outputs have caught up", "generation", behind.generation)
		err = a.claimFor(ctx, c, behind.generation, a.route.Older[behind.generation])
	}

	if err == nil {
		err = a.finishOlderPromise(ctx, c)
	}

	return c.describeError(err)
}

// connect connects to the systems of a generation. It doesn't disturb the owner of the partition.
func (a *attempt) connect(ctx context.Context, c *claimedRun, generation uint64, spec *route.Spec) (err error) {
	defer func() { a.couldNotConnect = err != nil && generation == a.route.Generation }()

	if c.rt, c.release, err = a.node.runtimes.Acquire(ctx, a.route.UID, generation, spec); err != nil {
		return err
	}

	a.view.setGuarantee(string(c.rt.Inference.Guarantee))
	a.view.setWhomToAsk(c.rt)
	if c.legs, err = assembly.PrepareLegs(ctx, c.rt, connectorPartition(a.want.Partition)); err != nil {
		return cause.At(cause.Output, err)
	}

	if source, ok := connectors.As[connectors.Connector](c.rt.Source); ok {
		if err := source.Connect(ctx); err != nil {
			return cause.At(cause.Input, fmt.Errorf("connect source: %w", err))
		}
	}

	return nil
}

// claimFor connects to the systems of a generation, and claims the records.
func (a *attempt) claimFor(ctx context.Context, c *claimedRun, generation uint64, spec *route.Spec) error {
	if err := a.connect(ctx, c, generation, spec); err != nil {
		return err
	}

	if err := a.node.cfg.Registry.CheckLoad(ctx, spec, c.rt.Source); err != nil {
		return cause.At(cause.Input, err)
	}

	removals, err := c.rt.CheckLoops(ctx, c.legs, generation != a.route.Generation, a.log)
	if err != nil {
		return cause.At(cause.Output, err)
	}

	c.claim = a.newClaim(connectors.LegOut, connectorPartition(a.want.Partition), spec)
	c.claim.Rounded = c.rt.NewRoundingReport(&a.view.rounded, c.claim.Log)
	removals.Derived = &a.view.removals
	c.claim.Generation, c.claim.Removals = generation, removals
	defer c.noteSessions()
	return cause.At(c.rt.StoreSide(), a.claimRecords(ctx, c.rt, c.legs, &c.claim))
}

// finishOlderPromise changes the run to an older generation, if that has promised a part.
func (a *attempt) finishOlderPromise(ctx context.Context, c *claimedRun) (err error) {
	generation, part := olderPromise(c.legs, c.claim.Generation)
	if part == "" {
		return nil
	}

	old := a.route.Older[generation]
	if old == nil {
		return fault.StrandedPromise(fmt.Errorf("generation %d promised part %s, but its spec is missing", generation, part))
	}

	current, claimed := c.rt, c.legs
	usesOutputStore := current.Output == nil && len(current.Stores) > 1
	if usesOutputStore {
		c.releaseStore, c.release = c.release, nil
	}

	c.closeOutputs()
	if c.rt, c.release, err = a.node.runtimes.Acquire(ctx, a.route.UID, generation, old); err != nil {
		return err
	}

	if c.legs, err = resumeLegs(ctx, c.rt, claimed, c.claim.Partition); err != nil {
		return fmt.Errorf("generation %d: %w", generation, err)
	}

	if len(c.legs) == 0 {
		return fault.StrandedPromise(fmt.Errorf("generation %d promised part %s, but the route no longer has its output", generation, part))
	}

	if usesOutputStore && c.rt.Output == nil {
		c.commitTo(current.Store)
	}

	c.claim.Spec, c.finishOnly, c.until = old, true, message.Position{}
	return nil
}

// commitTo makes the run of a single output use another store. The record with an older promise may have
// moved to the database of the current output. Other partitions share the runtime, so it is copied.
func (c *claimedRun) commitTo(store checkpoint.Store) {
	rt, leg := *c.rt, *c.legs[0].Leg
	rt.Store, leg.Store = store, store
	c.rt, c.legs[0].Leg = &rt, &leg
}

// resumeLegs connects to the outputs of an older generation that have promised a part, with
// the claims of the current one.
func resumeLegs(ctx context.Context, rt *assembly.Runtime, claimed []*assembly.OpenLeg, partition connectors.Partition) (legs []*assembly.OpenLeg, err error) {
	opened, err := assembly.PrepareLegs(ctx, rt, partition)
	for _, leg := range opened {
		at := slices.IndexFunc(claimed, func(current *assembly.OpenLeg) bool { return current.Endpoint.Same(leg.Endpoint) })
		if target := leg.Endpoint.TargetFingerprint(); at < 0 {
			at = slices.IndexFunc(claimed, func(current *assembly.OpenLeg) bool { return current.Endpoint.TargetFingerprint() == target })
		}

		if at < 0 {
			at = slices.IndexFunc(claimed, func(current *assembly.OpenLeg) bool { return current.Name == leg.Name })
		}

		if at < 0 || len(claimed[at].Claim.Record.Intents) == 0 {
			_ = leg.Prepared.Close()
			continue
		}

		leg.Claim, leg.Removals = claimed[at].Claim, claimed[at].Removals
		leg.Claim.Spec = rt.Spec
		legs = append(legs, leg)
	}

	return legs, err
}

// olderPromise returns a part that an older generation promised, and that generation.
func olderPromise(legs []*assembly.OpenLeg, generation uint64) (uint64, string) {
	for _, leg := range legs {
		if record := leg.Claim.Record; len(record.Intents) > 0 && record.Intents[0].Generation != generation {
			return record.Intents[0].Generation, record.Intents[0].Name
		}
	}

	return 0, ""
}
