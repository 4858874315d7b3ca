package actors

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/actors/internal/assembly"
	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/resume"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// maxRemovedLegs is how many removed outputs the route's record remembers.
const maxRemovedLegs = 32

// legRecords has the claimed records of legs, by checkpoint.Leg.Record.
type legRecords map[string]checkpoint.Record

// claimLegs claims the records of a composed output. Reading, and each new leg, starts where the
// slowest leg of the previous run stopped. That choice is committed before anything is read.
func (a *attempt) claimLegs(ctx context.Context, rt *assembly.Runtime, legs []*assembly.OpenLeg, claim *connectors.Claim) error {
	if err := checkPartsFinished(claim.Record); err != nil {
		return err
	}

	current := a.describeLegs(rt, legs, claim.Generation)
	stored, records, err := a.claimFormerLegs(ctx, rt, *claim, current)
	if err != nil {
		return err
	}

	// With the inbox of an output that had other conditions, a leg would skip messages that only it should get.
	source := a.sourceCapabilities(rt.Spec)
	isQueue := source.Resume == route.ResumeByRedelivery
	isOther := func(i int, old checkpoint.Leg) bool {
		return isQueue && legs[i].Endpoint.Name == "" && old.Generation > 0 && !slices.Equal(current[i].Conditions, old.Conditions)
	}

	previous, removed := assignRecords(current, stored, isOther, func(i int, old checkpoint.Leg) bool {
		return isQueue && mayReplace(legs[i], old) && a.absorbsRepeats(legs[i])
	})
	assignAliases(current, previous, stored, a.route.FormerOutput)
	for i, leg := range legs {
		isNew := previous[i].Record == ""
		current[i].FirstEpoch = previous[i].FirstEpoch
		if isNew {
			current[i].FirstEpoch = claim.Epoch
		}

		leg.Claim = assembly.WithOwnCalls(*claim)
		leg.Claim.Leg, leg.Claim.Key = current[i].Record, a.recordKey(current[i].Record)
		if err := a.claimRecord(ctx, leg.Store, &leg.Claim, claimOptions{session: leg.Prepared.Session(), isNew: isNew}); err != nil {
			return leg.DescribeError(err)
		}

		records[leg.Claim.Leg] = leg.Claim.Record
		leg.Claim.Leg = aliasOf(current[i])
		a.setInbox(rt, leg)
	}

	var start message.Position
	next := claim.Record
	switch source.Resume {
	case route.ResumeAtPosition:
		start = slowestPosition(claim.Record, records)
		for i, leg := range legs {
			if resume.LegWentBack(claim.Record, previous[i], leg.Claim.Record) {
				number, isNumbered := leg.Claim.Record.Position.Number()
				return leg.DescribeError(fault.OlderLeg(fmt.Errorf("%w: its position is before that of the route", checkpoint.ErrRegressed), number, isNumbered))
			}
		}

		counter, knows := connectors.As[connectors.RowCounter](rt.Source)
		for i, leg := range legs {
			leg.Rereads = leg.SkipsNothing || source.CountsRows && (!knows || counter.CountsRows(start, leg.Claim.Record.Position))
			if previous[i].Generation == 0 {
				previous[i].Conditions = leg.UpgradeConditions(previous[i].Conditions, rt.Spec, a.node.cfg.Registry)
			}
		}

		change := legChange{legs: legs, current: current, previous: previous, removed: removed, records: records, start: start}
		if err := change.check(lastGeneration(stored)); err != nil {
			return err
		}

		// A run may have promised a part while an operator set the position into it. The part is finished
		// all the same, and the other legs skip its first records.
		next.Position = start
		for _, leg := range legs {
			if record := leg.Claim.Record; isInsidePromise(record, next.Position) {
				next.Position = record.Position
			}
		}

		if len(stored) > 0 && inputChanged(stored[0], current[0]) || !slices.ContainsFunc(legs, func(leg *assembly.OpenLeg) bool { return !leg.Rereads }) {
			next.Choices, next.Lettered = nil, nil // other records may have their numbers now
		}
	case route.ResumeNever:
		// A pipe must learn that it was read. It would number its records from 0 again, and the legs would skip them.
		for _, leg := range legs {
			next.Position = laterPosition(next.Position, leg.Claim.Record.Position)
		}
	}

	for i, leg := range legs {
		single := singleOutput{state: claim.Record.SinkState}
		if current[i].Target == a.route.FormerOutput {
			single.schema, single.displaced = claim.Record.Schema, claim.Record.Displaced
		}

		if err := startLegAt(ctx, leg, start, previous[i], current[i], single); err != nil {
			return leg.DescribeError(fmt.Errorf("start at the position of the route: %w", err))
		}
	}

	// Without its slowest leg, the route may pass records that it doesn't read again.
	if passed := passedByAll(legs); source.Resume == route.ResumeAtPosition && passed.Compare(start) > 0 {
		next.MergedAt = passed.Sort
	}

	next.Legs, next.SinkState, next.Schema, next.Displaced = current, nil, nil, nil // the state of a former single output has moved to its leg
	for _, leg := range removed[:min(len(removed), maxRemovedLegs)] {
		leg.Removed, leg.Sole = true, false
		next.Legs = append(next.Legs, leg)
	}

	return assembly.CommitRecord(ctx, rt.Store, claim, next)
}

func (a *attempt) sourceCapabilities(spec *route.Spec) route.SourceCapabilities {
	input, _ := a.node.cfg.Registry.Endpoint(spec.Input.Type)
	return input.Source(spec.Input.Config)
}

// absorbsRepeats reports whether a leg recognizes repeated messages by ids that contain its name.
func (a *attempt) absorbsRepeats(leg *assembly.OpenLeg) bool {
	output, _ := a.node.cfg.Registry.Endpoint(leg.Endpoint.Type)
	sink := output.Sink(leg.Endpoint.Config)
	return sink.Inbox || sink.Repeat == route.RepeatByKey
}

// describeLegs returns the legs as the route's record lists them, without their Record.
func (a *attempt) describeLegs(rt *assembly.Runtime, legs []*assembly.OpenLeg, generation uint64) []checkpoint.Leg {
	input := rt.Spec.Input.ContentFingerprint()
	current := make([]checkpoint.Leg, len(legs))
	for i, leg := range legs {
		// A switch whose key has changed can't find its stored choices.
		conditions := append(leg.Conditions(rt.Spec, a.node.cfg.Registry), leg.ChoiceKeys...)
		current[i] = checkpoint.Leg{Name: leg.Name, Endpoint: leg.Endpoint.Fingerprint(), Target: leg.Endpoint.TargetFingerprint(),
			Generation: generation, Input: input, Conditions: conditions}
		if _, transactional := leg.Sink.(connectors.TxSink); transactional {
			current[i].Store = leg.Store.Identity()
		}
	}

	return current
}

// claimFormerLegs claims the records of the stored legs whose endpoint is gone, if the route still has
// their store. In the list that it returns, a file with other settings has its new endpoint. A file must
// never have two records, because the older one would cut it.
func (a *attempt) claimFormerLegs(ctx context.Context, rt *assembly.Runtime, claim connectors.Claim, current []checkpoint.Leg) ([]checkpoint.Leg, legRecords, error) {
	stored, records := slices.Clone(claim.Record.Legs), legRecords{}
	isNew := func(leg checkpoint.Leg) bool { return !hasEndpoint(stored, leg.Endpoint) }
	stores := map[string]checkpoint.Store{"": rt.Stores[0]}
	for _, store := range rt.Stores[1:] {
		stores[store.Identity()] = store
	}

	added := slices.DeleteFunc(slices.Clone(current), func(leg checkpoint.Leg) bool { return !isNew(leg) })
	for at := range stored {
		old := &stored[at]
		if old.Store != "" && !old.Removed && !hasEndpoint(current, old.Endpoint) {
			if err := a.followMovedStore(ctx, old, added, stores); err != nil {
				return nil, nil, fmt.Errorf("previous output %s: %w", old.Name, err)
			}
		}

		if hasEndpoint(current, old.Endpoint) || stores[old.Store] == nil || old.Removed && (old.Store != "" || !slices.ContainsFunc(current, isNew)) {
			continue
		}

		claim.Leg, claim.Key = old.Record, a.recordKey(old.Record)
		if err := a.claimRecord(ctx, stores[old.Store], &claim, claimOptions{}); err != nil {
			return nil, nil, fmt.Errorf("previous output %s: %w", old.Name, err)
		}

		records[old.Record] = claim.Record
		for i, leg := range current {
			if isNew(leg) && rt.Legs[i].OwnsState(claim.Partition, claim.Record.SinkState) {
				old.Name, old.Endpoint = leg.Name, leg.Endpoint
			}
		}
	}

	return stored, records, nil
}

// followMovedStore updates old.Store if the store of an added leg has the record of old. That is
// the same database at another address. A database that the route used earlier may have an unrelated
// record with that name, for example after a reset.
func (a *attempt) followMovedStore(ctx context.Context, old *checkpoint.Leg, added []checkpoint.Leg, stores map[string]checkpoint.Store) error {
	if slices.ContainsFunc(added, func(leg checkpoint.Leg) bool { return leg.Store == old.Store }) {
		return nil
	}

	for _, leg := range added {
		if leg.Store == "" {
			continue
		}

		record, err := stores[leg.Store].Load(ctx, a.recordKey(old.Record))
		if locked, ok := errors.AsType[*checkpoint.LockedError](err); ok {
			record, err = locked.Committed, nil
		}

		switch {
		case errors.Is(err, checkpoint.ErrNotFound):
		case err != nil:
			return err
		case record.Epoch >= old.FirstEpoch:
			old.Store = leg.Store
			return nil
		}
	}

	return nil
}

func hasEndpoint(legs []checkpoint.Leg, endpoint string) bool {
	return slices.ContainsFunc(legs, func(leg checkpoint.Leg) bool { return leg.Endpoint == endpoint && !leg.Removed })
}

// mergeLegs prepares the record of a route that had several outputs, and has one now. If the remaining
// output was one of the legs, it resumes from that leg's record.
func (a *attempt) mergeLegs(ctx context.Context, rt *assembly.Runtime, claim *connectors.Claim) error {
	stored, records, err := a.claimFormerLegs(ctx, rt, *claim, nil)
	if err != nil {
		return err
	}

	output, next := rt.Legs[0], claim.Record
	next.Position, next.Legs, next.Choices = slowestPosition(claim.Record, records), stored, nil
	generation, heir := lastGeneration(stored), findRecord(output, stored, records, claim.Partition)
	for i := range stored {
		stored[i].Removed, stored[i].Merged = true, true
	}

	if heir < 0 {
		return assembly.CommitRecord(ctx, rt.Store, claim, next)
	}

	old := records[stored[heir].Record]
	if err := checkPartsFinished(old); err != nil {
		return err
	}

	if len(stored[heir].Conditions) > 0 && old.Position.Compare(next.Position) > 0 && a.sourceCapabilities(rt.Spec).Resume == route.ResumeAtPosition {
		return &behindError{generation, old.Position, errSwitchChanged}
	}

	stored[heir].Sole, next.MergedAt = true, old.Position.Sort
	next.Position, next.SinkState, next.BranchVerdicts = laterPosition(next.Position, old.Position), old.SinkState, nil
	next.Schema, next.Displaced = old.Schema, old.Displaced
	if next.Verdicts, err = joinVerdicts(next.Verdicts, old.Verdicts); err != nil {
		return err
	}

	if old.Lettered != nil {
		next.Lettered = old.Lettered
	}

	return assembly.CommitRecord(ctx, rt.Store, claim, next)
}

// findRecord returns the index of the claimed leg that the output continues, or -1.
func findRecord(output *assembly.Leg, stored []checkpoint.Leg, records legRecords, partition connectors.Partition) int {
	for _, matches := range []func(checkpoint.Leg) bool{
		func(leg checkpoint.Leg) bool {
			return leg.Endpoint == output.Endpoint.Fingerprint() || output.OwnsState(partition, records[leg.Record].SinkState)
		},
		func(leg checkpoint.Leg) bool { return leg.Target == output.Endpoint.TargetFingerprint() },
	} {
		for i, leg := range stored {
			if _, claimed := records[leg.Record]; claimed && matches(leg) {
				return i
			}
		}
	}

	return -1
}

func joinVerdicts(a, b *checkpoint.Verdicts) (*checkpoint.Verdicts, error) {
	if a == nil || b == nil {
		return cmp.Or(a, b), nil
	}

	first, errFirst := a.Messages()
	second, errSecond := b.Messages()
	return checkpoint.EncodeVerdicts(append(first, second...), a.Reason), errors.Join(errFirst, errSecond)
}

// slowestPosition returns a position that all legs of the previous run have passed. The route's own
// is one, but it may be older than theirs. Legs without Input don't count: their older build didn't
// move back those that skip nothing.
func slowestPosition(ofRoute checkpoint.Record, records legRecords) message.Position {
	var positions []message.Position
	for _, leg := range ofRoute.Legs {
		if !leg.Removed && leg.Input != "" {
			positions = append(positions, records[leg.Record].Position) // zero if its store is gone
		}
	}

	if positions == nil {
		return ofRoute.Position
	}

	return laterPosition(ofRoute.Position, slices.MinFunc(positions, message.Position.Compare))
}

// passedByAll returns the position of the slowest leg of this run.
func passedByAll(legs []*assembly.OpenLeg) message.Position {
	slowest := slices.MinFunc(legs, func(a, b *assembly.OpenLeg) int { return a.Claim.Record.Position.Compare(b.Claim.Record.Position) })
	return slowest.Claim.Record.Position
}

func laterPosition(a, b message.Position) message.Position {
	if a.Compare(b) < 0 {
		return b
	}

	return a
}

func isInsidePromise(record checkpoint.Record, position message.Position) bool {
	return record.Position.Compare(position) < 0 && position.Compare(record.PromisedEnd()) < 0
}

// singleOutput is what the record of a route knows about its output, if it had only one until now.
type singleOutput struct{ state, schema, displaced []byte }

// startLegAt advances a leg whose position is before the route's, because it is new or was removed for a while.
func startLegAt(ctx context.Context, leg *assembly.OpenLeg, start message.Position, previous, current checkpoint.Leg, single singleOutput) error {
	next := leg.Claim.Record
	next.WasSet = false
	if previous.Record == "" || previous.Merged {
		next.SinkState = nil // left by an older leg with this name; it would truncate what others have appended since
	}

	if inputChanged(previous, current) {
		next.Lettered = nil
	}

	if leg.OwnsState(leg.Claim.Partition, single.state) {
		next.Position, next.SinkState = start, single.state
	}

	if single.schema != nil {
		next.Schema = single.schema
	}

	if single.displaced != nil {
		next.Displaced = single.displaced
	}

	if leg.Rereads && len(next.Intents) == 0 && next.Position.Compare(start) > 0 {
		// This run may give it records before its old position. If the run fails, that position must not count.
		next.Position = start
	}

	if next.Position.Compare(start) < 0 && !isInsidePromise(next, start) {
		next.Position, next.Intents, next.Generation = start, nil, leg.Claim.Generation
		if _, isNumbered := start.Number(); !isNumbered {
			next.Verdicts = nil // nothing would tell that the position has passed them
		}
	}

	return assembly.CommitRecord(ctx, leg.Store, &leg.Claim, next)
}
