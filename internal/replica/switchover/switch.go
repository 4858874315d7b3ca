// Package switchover moves running applications from the source of a sync to its target, and can leave a way back.
//
// One commit of the target decides a switch: the one that marks the sync as finished. The source's fence is sealed
// before it, and is lifted only by a process that knows that this commit will never happen.
//
// Each attempt has an ID, which names its owner, its fence and the slot for the way back. An attempt gives up once another
// owner has had a term. So any process can undo it by taking one, and an attempt that wakes up late touches only its own things.
package switchover

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/replica/check"
	"github.com/mqbridge/mqb/internal/replica/finish"
	"github.com/mqbridge/mqb/internal/replica/rules"
	"github.com/mqbridge/mqb/internal/replica/sides"
	"github.com/mqbridge/mqb/internal/replica/state"
)

// Options has what the caller of Switch provides. Verify is called while the sync follows.
type Options struct {
	finish.Options
	// MaxPause limits the time for which the source refuses writes, unless the switch succeeds.
	MaxPause time.Duration
	// Reverses leaves a sync from the target to the source.
	Reverses bool
	// OnPhase gets a sentence about what happens next.
	OnPhase func(text string)
	// OnReady is called as soon as applications can use the target.
	OnReady func(Result)
}

// Result is the result of a switch.
type Result struct {
	// Pause is 0 if an earlier call has decided the switch.
	Pause      time.Duration
	Mismatches []db.Mismatch
	// Reverse names the sync from the target to the source, or is "".
	Reverse string
}

// Switcher moves the applications of a sync's source to its target.
type Switcher struct {
	Source db.Source
	Store  state.Store
	Sides  sides.Checker
	Schema *finish.Schema
	Fences *Fences

	Scope    state.Scope
	Choices  db.Choices
	Rules    rules.Settings
	Excluder *rules.Excluder

	// Follow runs the sync as an owner that yields, until it has all that the source has when drainsAfter is closed.
	Follow func(ctx context.Context, owner state.Owner, drainsAfter <-chan struct{}) error
	// End removes a sync that is marked as finished from both sides.
	End func(context.Context) error
}

// attempt is one try to switch.
type attempt struct {
	switcher *Switcher
	with     Options
	item     state.Switch
	fence    db.WriteFence
	// opposite is nil without Reverses.
	opposite *Opposite
	pausedAt time.Time
	// hasBegun means that the commit with the item was sent, and mayBeDecided that the deciding one was.
	hasBegun, mayBeDecided bool
}

// Switch is Finish for applications that keep running: it fences the source against their writes. It first completes
// or undoes an earlier call that was interrupted. After an attempt has begun, a failure is an *Error.
func (s *Switcher) Switch(ctx context.Context, with Options) error {
	a := &attempt{switcher: s, with: with, item: state.Switch{ID: strings.ToLower(rand.Text()[:8])}}
	isFinished, err := s.Fences.UndoEarlierSwitch(ctx)
	if err == nil && !isFinished {
		err = a.decide(ctx)
	}

	if err != nil {
		return err
	}

	// No side may take writes now, so an interrupt must not stop this.
	if err := s.Fences.insistWithState(ctx, a.announce); err != nil {
		if errors.Is(err, state.ErrFinished) {
			return err
		}

		return &Error{Err: err, Outcome: "the switch is decided, but the target is not ready; run the same command again"}
	}

	hook.At("switch.after-ready")
	if err := s.End(ctx); err != nil {
		return &Error{Err: err, Outcome: "the target is ready, but the source may still have the slot; run the same command again"}
	}

	return nil
}

// decide returns nil if the target has taken over.
func (a *attempt) decide(ctx context.Context) (err error) {
	if a.with.Reverses {
		if a.opposite, err = a.switcher.Fences.OpenOpposite(""); err != nil {
			return err
		}

		defer a.opposite.Close()

		a.item.Reverse = a.opposite.Name
	}

	if err := a.switcher.Store.WithState(ctx, func(session db.Session, known *state.State) error { return a.checkSwitch(ctx, session, known) }); err != nil {
		return err
	}

	if err := a.switcher.Schema.Prepare(ctx, a.with.OnStep); err != nil {
		return err
	}

	a.with.OnPhase("catching up; this takes the sync over if it runs elsewhere")
	if _, err := a.with.Drain(ctx); err != nil {
		return err
	}

	if err = a.switcher.Store.WithClaim(ctx, state.Claim{Owner: state.Owner{ID: a.item.ID}}, func(term *state.Term) error { return a.prepareTarget(ctx, term) }); err == nil {
		err = a.followAndPause(ctx)
	}

	if err != nil && a.hasBegun {
		return a.giveUp(ctx, err)
	}

	return err
}

// checkSwitch changes nothing, and disturbs no running sync.
func (a *attempt) checkSwitch(ctx context.Context, session db.Session, known *state.State) error {
	if known.Rules.EditsRows() {
		return a.switcher.errHasRules()
	}

	_, canFence := a.switcher.Source.(db.Switcher)
	if _, canStandBy := session.(db.Standby); !canFence || !canStandBy {
		return fault.Permanent(errors.New("a switch is only possible within PostgreSQL"), "stop the applications, and run mqbctl sync finish")
	}

	if _, err := a.switcher.Sides.Require(ctx, session, known, a.switcher.Sides.OwnedTables(known), sides.NextIntent(known)); err != nil {
		return err
	}

	a.switcher.Store.ApplyExclusions(known.Rules)
	placements, err := a.switcher.Schema.Placements(ctx)
	if err != nil {
		return err
	}

	a.fence = fenceOf(a.switcher.Source, a.item)
	problems, fenceErr := a.fence.Check(ctx)
	ofReverse, reverseErr := a.checkReverse(ctx, session, placements)
	if err := cmp.Or(fenceErr, reverseErr, check.StopFor(slices.Concat(problems, findPartial(placements), ofReverse))); err != nil {
		return err
	}

	// A stopped sync may have to catch up with a migration first.
	if isRunning, err := session.(db.RunFinder).HasRun(ctx); err != nil || !isRunning {
		return err
	}

	return a.switcher.Schema.RequirePlanned(ctx, session, known, a.with.Options)
}

// findPartial returns a problem for each table that would lose changes.
func findPartial(tables []db.Placement) (problems db.Problems) {
	for _, table := range tables {
		if unlogged := table.From.Unlogged; unlogged != nil {
			problems.Add(true, unlogged.What, unlogged.Fix)
		}
	}

	return problems
}

// prepareTarget stores the attempt, and does the slow work on the target.
func (a *attempt) prepareTarget(ctx context.Context, term *state.Term) error {
	if term.State.Switching.IsOpen() {
		return state.ErrOtherOwner
	}

	a.hasBegun, term.State.Unsaved[state.SwitchItem] = true, state.Encode(a.item)
	if err := term.Commit(ctx, 0); err != nil {
		return err
	}

	a.with.OnPhase("completing the schema and the statistics of the target")
	if err := a.switcher.Schema.BuildSchema(ctx, term, a.with.Options); err != nil {
		return err
	}

	for _, table := range a.switcher.Sides.OwnedTables(term.State) {
		if err := term.Session.(db.Standby).Analyze(ctx, table.Name); err != nil {
			return err
		}
	}

	return nil
}

// announce takes the steps between the decision and the first write to the target.
func (a *attempt) announce(ctx context.Context, known *state.State) error {
	decided := known.Switching
	if !decided.IsDecided {
		return a.switcher.Store.FinishedError()
	}

	if err := a.switcher.Fences.RequireSealed(ctx, decided); err != nil {
		return err
	}

	reverse, err := a.switcher.Fences.plantSeed(ctx, decided)
	if err != nil {
		return err
	}

	hook.At("switch.after-seed")
	if err := a.switcher.Fences.withTargetFence(known, func(fence db.WriteFence) error { return fence.Lift(ctx) }); err != nil {
		return err
	}

	result := Result{Mismatches: decided.Mismatches, Reverse: reverse}
	if !a.pausedAt.IsZero() {
		result.Pause = time.Since(a.pausedAt)
	}

	a.with.OnReady(result)
	return nil
}

func (s *Switcher) errHasRules() error {
	return fault.Permanent(errors.New("a sync with filters or masks can't be switched, since its target lacks data of the source"),
		"if it has only masks, end it with mqbctl sync finish; otherwise "+remedy.SyncInTheWay(s.Store.Advice))
}

// Obstacles is what would stop a switch, although the sync can run.
type Obstacles struct {
	// OfSwitch stops each switch, and OfReverse one with Options.Reverses.
	OfSwitch, OfReverse []db.Problem
}

// Check looks ahead from a sync with the whole schema, which needn't have begun. It finds nothing for a sync that
// no switch can end. It changes nothing.
func (s *Switcher) Check(ctx context.Context) (found Obstacles, err error) {
	switcher, canFence := s.Source.(db.Switcher)
	if !canFence || !s.Choices.IsFull() || len(s.Scope.Schemas) > 0 || len(s.Rules.Where)+len(s.Rules.Masks) > 0 {
		return found, nil
	}

	session, err := s.Store.Target.Connect(ctx, 0)
	if err != nil {
		return found, err
	}
	defer session.Close()

	known, err := state.Load(ctx, session, state.RulesItem)
	if _, canStandBy := session.(db.Standby); err != nil || !canStandBy || known.Rules.IsActive() {
		return found, err
	}

	tables, err := s.Schema.Placements(ctx)
	if err != nil {
		return found, err
	}

	ofFence, err := switcher.WriteFence("trial", "").Check(ctx)
	if found.OfSwitch = db.InSource(ofFence); err != nil {
		return found, err
	}

	err = s.Fences.withOpposite("", func(opposite *Opposite) (err error) {
		found.OfReverse, err = s.checkOpposite(ctx, opposite, session, tables)
		return err
	})
	return found, err
}

// checkOpposite returns the problems of the way back that show before the target has its whole schema.
func (s *Switcher) checkOpposite(ctx context.Context, opposite *Opposite, target db.Session, tables []db.Placement) ([]db.Problem, error) {
	session, err := opposite.Target.Connect(ctx, 0)
	if err != nil {
		return nil, err
	}
	defer session.Close()

	// The usual check would advise to disable the triggers that applications still need. It also doesn't know that the
	// role needs the rights of the tables' owners anyway.
	ofTriggers, triggersErr := session.(db.Standby).CheckTriggers(ctx, tables)
	ofTarget, targetErr := opposite.Target.Check(ctx, tables)
	ofTarget = slices.DeleteFunc(ofTarget, func(problem db.Problem) bool {
		return problem.SpoilsRows && len(ofTriggers) > 0 || problem.SparesOwners
	})

	ofSource, sourceErr := opposite.Source.Check(ctx, "", nil)
	if sourceErr == nil && s.Choices.IsFull() {
		var ofSchema []db.Problem
		ofSchema, sourceErr = s.Source.(db.Switcher).CheckWayBack(ctx, target)
		ofSource = append(ofSource, ofSchema...)
	}

	return reverseProblems(ofSource, append(ofTriggers, ofTarget...)), cmp.Or(sourceErr, triggersErr, targetErr)
}

// reverseProblems keeps the grave ones, and says where to fix them.
func reverseProblems(ofSource, ofTarget []db.Problem) []db.Problem {
	var inTarget, inSource db.Problems
	for _, problem := range ofSource {
		inTarget.Add(check.IsGrave(problem), "in TARGET, as the source of the way back: "+problem.What, problem.Fix)
	}

	for _, problem := range ofTarget {
		inSource.Add(check.IsGrave(problem), "in SOURCE, as the target of the way back: "+problem.What, problem.Fix)
	}

	return append(inTarget, db.InSource(inSource)...)
}
