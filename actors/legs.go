package actors

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/actors/pipeline"
	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// maxRemovedLegs is how many removed outputs the route's record remembers.
const maxRemovedLegs = 32

// legRecords has the claimed records of legs, by checkpoint.Leg.Record.
type legRecords map[string]checkpoint.Record

const untilCaughtUp = " until all outputs have caught up; you may fix their endpoints or add a dlq"

var errSwitchChanged = connectors.Permanent(errors.New("the switch or a middleware before it changed while this output is ahead of another one, so it would skip records"),
	"restore the previous conditions and middlewares"+untilCaughtUp)

// claimLegs claims the records of a composed output. Reading, and each new leg, starts where the
// slowest leg of the previous run stopped. That choice is committed before anything is read.
func (a *attempt) claimLegs(ctx context.Context, rt *runtime, legs []*openLeg, claim *connectors.Claim) error {
	if err := checkPartsFinished(claim.Record); err != nil {
		return err
	}

	current := a.describeLegs(rt, legs)
	stored, records, err := a.claimFormerLegs(ctx, rt, *claim, current)
	if err != nil {
		return err
	}

	previous, removed := assignRecords(current, stored)
	for i, leg := range legs {
		leg.claim = *claim
		leg.claim.Leg, leg.claim.Key = current[i].Record, a.recordKey(current[i].Record)
		a.setInbox(rt, leg)
		if err := a.claimRecord(ctx, leg.store, &leg.claim, leg.prepared.Session(), nil); err != nil {
			return leg.describeError(err)
		}

		records[leg.claim.Leg] = leg.claim.Record
	}

	var start message.Position
	next := claim.Record
	switch source := a.sourceCapabilities(rt); source.Resume {
	case route.ResumeAtPosition:
		start = slowestPosition(claim.Record, records)
		counter, knows := connectors.As[connectors.RowCounter](rt.source)
		for i, leg := range legs {
			leg.rereads = leg.skipsNothing || source.CountsRows && (!knows || counter.CountsRows(start, leg.claim.Record.Position))
			if err := cmp.Or(leg.checkSkipping(start, current[i], previous[i]), leg.checkReplacing(start, previous[i], removed, records)); err != nil {
				return leg.describeError(err)
			}
		}

		next.Position = start
		if len(stored) > 0 && inputChanged(stored[0], current[0]) || !slices.ContainsFunc(legs, func(leg *openLeg) bool { return !leg.rereads }) {
			next.Choices = nil // other records may have their numbers now
		}
	case route.ResumeNever:
		// A pipe must learn that it was read. It would number its records from 0 again, and the legs would skip them.
		for _, leg := range legs {
			next.Position = laterPosition(next.Position, leg.claim.Record.Position)
		}
	}

	for i, leg := range legs {
		if err := leg.startAt(ctx, start, previous[i].Record == "" || previous[i].Merged, claim.Record.SinkState); err != nil {
			return leg.describeError(fmt.Errorf("start at the position of the route: %w", err))
		}
	}

	next.Legs, next.SinkState = current, nil // the state of a former single output has moved to its leg
	for _, leg := range removed[:min(len(removed), maxRemovedLegs)] {
		leg.Removed = true
		next.Legs = append(next.Legs, leg)
	}

	return commitRecord(ctx, rt.store, claim, next)
}

func (a *attempt) sourceCapabilities(rt *runtime) route.SourceCapabilities {
	input, _ := a.node.cfg.Registry.Endpoint(rt.spec.Input.Type)
	return input.Source(rt.spec.Input.Config)
}

// describeLegs returns the legs as the route's record lists them, without their Record.
func (a *attempt) describeLegs(rt *runtime, legs []*openLeg) []checkpoint.Leg {
	input := rt.spec.Input.ContentFingerprint()
	current := make([]checkpoint.Leg, len(legs))
	for i, leg := range legs {
		// A switch whose key has changed can't find its stored choices.
		conditions := append(leg.Conditions(rt.spec, a.node.cfg.Registry), leg.choiceKeys...)
		current[i] = checkpoint.Leg{Name: leg.Name, Endpoint: leg.Endpoint.Fingerprint(), Input: input, Conditions: conditions}
		if _, transactional := leg.sink.(connectors.TxSink); transactional {
			current[i].Store = leg.store.Identity()
		}
	}

	return current
}

// claimFormerLegs claims the records of the stored legs whose endpoint is gone, if the route still has
// their store. In the list that it returns, a file with other settings has its new endpoint. A file must
// never have two records, because the older one would cut it.
func (a *attempt) claimFormerLegs(ctx context.Context, rt *runtime, claim connectors.Claim, current []checkpoint.Leg) ([]checkpoint.Leg, legRecords, error) {
	stored, records := slices.Clone(claim.Record.Legs), legRecords{}
	isNew := func(leg checkpoint.Leg) bool { return !hasEndpoint(stored, leg.Endpoint) }
	stores := map[string]checkpoint.Store{"": rt.store}
	for i, leg := range current {
		stores[leg.Store] = rt.legs[i].store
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
		if err := a.claimRecord(ctx, stores[old.Store], &claim, "", nil); err != nil {
			return nil, nil, fmt.Errorf("previous output %s: %w", old.Name, err)
		}

		records[old.Record] = claim.Record
		for i, leg := range current {
			if isNew(leg) && rt.legs[i].ownsState(claim.Partition, claim.Record.SinkState) {
				old.Name, old.Endpoint = leg.Name, leg.Endpoint
			}
		}
	}

	return stored, records, nil
}

// followMovedStore updates old.Store if the store of an added leg has the record of old. That is
// the same database at another address.
func (a *attempt) followMovedStore(ctx context.Context, old *checkpoint.Leg, added []checkpoint.Leg, stores map[string]checkpoint.Store) error {
	if slices.ContainsFunc(added, func(leg checkpoint.Leg) bool { return leg.Store == old.Store }) {
		return nil
	}

	for _, leg := range added {
		if leg.Store == "" {
			continue
		}

		switch _, err := stores[leg.Store].Load(ctx, a.recordKey(old.Record)); {
		case err == nil, errors.Is(err, checkpoint.ErrLocked):
			old.Store = leg.Store
			return nil
		case !errors.Is(err, checkpoint.ErrNotFound):
			return err
		}
	}

	return nil
}

func hasEndpoint(legs []checkpoint.Leg, endpoint string) bool {
	return slices.ContainsFunc(legs, func(leg checkpoint.Leg) bool { return leg.Endpoint == endpoint && !leg.Removed })
}

func checkPartsFinished(record checkpoint.Record) error {
	if len(record.Intents) == 0 {
		return nil
	}

	return connectors.Permanent(fmt.Errorf("the previous output has not finished part %s", record.Intents[0].Name), "run the previous version of the route first")
}

// mergeLegs prepares the record of a route that had several outputs, and has one now. If the remaining
// output was one of the legs, it resumes from that leg's record.
func (a *attempt) mergeLegs(ctx context.Context, rt *runtime, claim *connectors.Claim) error {
	stored, records, err := a.claimFormerLegs(ctx, rt, *claim, nil)
	if err != nil {
		return err
	}

	output, next := rt.legs[0], claim.Record
	next.Position, next.Legs, next.Choices = slowestPosition(claim.Record, records), stored, nil
	for i := range stored {
		stored[i].Removed, stored[i].Merged = true, true
	}

	for _, leg := range stored {
		old, claimed := records[leg.Record]
		if !claimed || leg.Endpoint != output.Endpoint.Fingerprint() && !output.ownsState(claim.Partition, old.SinkState) {
			continue
		}

		if err := checkPartsFinished(old); err != nil {
			return err
		}

		if len(leg.Conditions) > 0 && old.Position.Compare(next.Position) > 0 && a.sourceCapabilities(rt).Resume == route.ResumeAtPosition {
			return errSwitchChanged
		}

		next.Position, next.SinkState, next.Verdicts = laterPosition(next.Position, old.Position), old.SinkState, old.Verdicts
		break
	}

	return commitRecord(ctx, rt.store, claim, next)
}

// assignRecords matches each leg to a stored leg, by endpoint or else by name, and gives it that leg's
// record. previous has the match of each leg, or zero for a new one. left has the unmatched stored
// legs.
func assignRecords(current, stored []checkpoint.Leg) (previous, left []checkpoint.Leg) {
	previous, left = make([]checkpoint.Leg, len(current)), slices.Clone(stored)
	for _, matches := range []func(leg, old checkpoint.Leg) bool{
		func(leg, old checkpoint.Leg) bool { return leg.Endpoint == old.Endpoint && leg.Name == old.Name },
		func(leg, old checkpoint.Leg) bool { return leg.Endpoint == old.Endpoint },
		func(leg, old checkpoint.Leg) bool {
			return leg.Name == old.Name && leg.Store == old.Store && !old.Removed
		},
	} {
		for i, leg := range current {
			if at := slices.IndexFunc(left, func(old checkpoint.Leg) bool { return matches(leg, old) }); at >= 0 && leg.Record == "" {
				previous[i], current[i].Record = left[at], left[at].Record
				left = slices.Delete(left, at, at+1)
			}
		}
	}

	for i := range current {
		for name := current[i].Name; current[i].Record == ""; name += "+" {
			if !slices.ContainsFunc(slices.Concat(current, left), func(other checkpoint.Leg) bool { return other.Record == name }) {
				current[i].Record = name
			}
		}
	}

	return previous, left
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

func laterPosition(a, b message.Position) message.Position {
	if a.Compare(b) < 0 {
		return b
	}

	return a
}

// inputChanged is false for the legs of older builds, which didn't store the input.
func inputChanged(previous, current checkpoint.Leg) bool {
	return previous.Input != "" && previous.Input != current.Input
}

// checkSkipping refuses a change after which a leg that is ahead would skip records that nobody has written.
func (l *openLeg) checkSkipping(start message.Position, current, previous checkpoint.Leg) error {
	if l.rereads || promisedEnd(l.claim.Record).Compare(start) <= 0 {
		return nil
	}

	if inputChanged(previous, current) {
		return connectors.Permanent(errors.New("the input changed while this output is ahead of another one, so it might skip records"), "restore the previous input"+untilCaughtUp)
	}

	getsMore := slices.ContainsFunc(previous.Conditions, func(c string) bool { return !slices.Contains(current.Conditions, c) })
	if lostChoices := previous.Removed && len(l.choiceKeys) > 0; getsMore || lostChoices {
		return errSwitchChanged
	}

	return nil
}

// checkReplacing refuses a new leg without a name that may be a removed one with other settings. If that
// one is ahead, its records would be written twice.
func (l *openLeg) checkReplacing(start message.Position, previous checkpoint.Leg, removed []checkpoint.Leg, records legRecords) error {
	if previous.Record != "" || l.Endpoint.Name != "" {
		return nil
	}

	for _, old := range removed {
		name := l.Endpoint.Type + "-" + old.Endpoint
		if !old.Removed && strings.HasSuffix(old.Name, name) && promisedEnd(records[old.Record]).Compare(start) > 0 {
			return connectors.Permanent(errors.New("it replaces an output that is ahead of another one, so it might write records twice"),
				"set name: "+name+" to resume after that output, or another name to start with the slowest one")
		}
	}

	return nil
}

// promisedEnd returns the position of a record after the parts that it has promised.
func promisedEnd(record checkpoint.Record) message.Position {
	end := record.Position
	for _, intent := range record.Intents {
		end = laterPosition(end, intent.End)
	}

	return end
}

// startAt advances a leg that lags behind the route, because it is new or was removed for a while.
// singleState is the state of the route's output, if it had only one until now.
func (l *openLeg) startAt(ctx context.Context, start message.Position, isNew bool, singleState []byte) error {
	next := l.claim.Record
	if isNew {
		next.SinkState = nil // left by an older leg with this name; it would truncate what others have appended since
	}

	if l.ownsState(l.claim.Partition, singleState) {
		next.Position, next.SinkState = start, singleState
	}

	if l.rereads && len(next.Intents) == 0 && next.Position.Compare(start) > 0 {
		// This run may give it records before its old position. If the run fails, that position must not count.
		next.Position = start
	}

	if next.Position.Compare(start) < 0 {
		if promisedEnd(next).Compare(start) > 0 {
			// The part can't be made again without its first records, but a former owner may still publish it.
			return connectors.Permanent(fmt.Errorf("the output returns inside its unfinished part %s, so it might skip or repeat records", next.Intents[0].Name),
				"leave it out until the other outputs have passed that part")
		}

		next.Position, next.Intents, next.Verdicts = start, nil, nil
		next.Generation = l.claim.Generation
	}

	return commitRecord(ctx, l.store, &l.claim, next)
}

func (l *legRuntime) ownsState(partition connectors.Partition, state []byte) bool {
	owner, ok := l.sink.(connectors.StateOwner)
	return ok && owner.OwnsState(partition, state)
}

// commitRecord replaces the record of a claim, if next differs from it.
func commitRecord(ctx context.Context, store checkpoint.Store, claim *connectors.Claim, next checkpoint.Record) (err error) {
	if !reflect.DeepEqual(next, claim.Record) {
		claim.Record, err = checkpoint.Commit(ctx, store, claim.Key, claim.Record, next)
	}

	return err
}

// describeError adds the name of the leg, if the route has several.
func (l *legRuntime) describeError(err error) error {
	if l.Through == nil {
		return err
	}

	return fmt.Errorf("output %s: %w", l.Name, err)
}

// openBranch opens a part of a composed output for a run. After an error it returns what was
// opened.
func (a *attempt) openBranch(ctx context.Context, b *branchRuntime, legs []*openLeg, claim connectors.Claim) (branch *pipeline.Branch, err error) {
	branch = &pipeline.Branch{Choose: b.choose, ChoiceKey: b.choiceKey, RequestPolicy: b.requestPolicy,
		RefusesFailures: b.answersCaller || b.hasRequestDLQ, DeadLetters: b.deadLetters.newLetters(claim)}
	for _, leg := range legs {
		if leg.legRuntime == b.leg {
			branch.Leg = &pipeline.Leg{Name: leg.Name, Claim: leg.claim, Writer: leg.writer, WritePolicy: leg.writePolicy,
				DeadLetters: leg.deadLetters.newLetters(leg.claim), Store: leg.store, Stats: a.view.legStats(leg.Name),
				SkipsNothing: leg.skipsNothing || leg.rereads}
			branch.Leg.Stats.Stored(leg.claim.Record)
		}
	}

	if branch.Middlewares, err = openMiddlewares(ctx, b.stages, claim); err != nil {
		return branch, err
	}

	if b.request != nil {
		own := claim
		own.Leg, own.Record = b.requestLeg, checkpoint.Record{}
		service, err := connectors.OpenPlain[connectors.ReplyWriter](ctx, b.request, own, "the output in request.to does not answer", "use one that answers, such as http")
		if err != nil {
			return branch, fmt.Errorf("open request: %w", err)
		}

		branch.Request = service
	}

	for _, way := range b.to {
		to, err := a.openBranch(ctx, way, legs, claim)
		branch.To = append(branch.To, to)
		if err != nil {
			return branch, err
		}
	}

	return branch, nil
}
