package replica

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
	"github.com/mqbridge/mqb/internal/replica/rules"
)

// One commit of the target decides a switch: the one that marks the sync as finished. The source's fence is sealed
// before it, and is lifted only by a process that knows that this commit will never happen.
//
// Each attempt has an ID, which names its owner, its fence and the slot for the way back. An attempt gives up once another
// owner has had a term. So any process can undo it by taking one, and an attempt that wakes up late touches only its own things.

// Switching has what the caller of Switch provides. Verify is called while the sync follows.
type Switching struct {
	Finishing
	// MaxPause limits the time for which the source refuses writes, unless the switch succeeds.
	MaxPause time.Duration
	// Reverses leaves a sync from the target to the source.
	Reverses bool
	// OnPhase gets a sentence about what happens next.
	OnPhase func(text string)
	// OnReady is called as soon as applications can use the target.
	OnReady func(Switched)
}

// Switched is the result of a switch.
type Switched struct {
	// Pause is 0 if an earlier call has decided the switch.
	Pause      time.Duration
	Mismatches []db.Mismatch
	// Reverse names the sync from the target to the source, or is "".
	Reverse string
}

// switchState is the item of an attempt. It is stored before the attempt creates its fence or its slot.
type switchState struct {
	ID string `json:"id"`
	// Reverse is Switched.Reverse.
	Reverse string `json:"reverse,omitempty"`

	// The deciding commit sets the rest. Seed is removed when the source has it.
	IsDecided  bool          `json:"decided,omitempty"`
	Mismatches []db.Mismatch `json:"differences,omitempty"`
	Seed       *seed         `json:"seed,omitempty"`
}

func (s switchState) isOpen() bool { return s.ID != "" && !s.IsDecided }

// switchRun moves the applications of a sync's source to its target.
type switchRun struct {
	Source db.Source
	Store  store
	Sides  sidesChecker
	Schema *Schema
	Fences *switchFences

	Scope    Scope
	Choices  db.Choices
	Rules    rules.Settings
	Excluder *rules.Excluder

	// Follow runs the sync as an owner that yields, until it has all that the source has when drainsAfter is closed.
	Follow func(ctx context.Context, owner Owner, drainsAfter <-chan struct{}) error
	// End removes a sync that is marked as finished from both sides.
	End func(context.Context) error
}

// attempt is one try to switch.
type attempt struct {
	switcher *switchRun
	with     Switching
	item     switchState
	fence    db.WriteFence
	// opposite is nil without Reverses.
	opposite *oppositeSync
	pausedAt time.Time
	// hasBegun means that the commit with the item was sent, and mayBeDecided that the deciding one was.
	hasBegun, mayBeDecided bool
}

// Switch is Finish for applications that keep running: it fences the source against their writes. It first completes
// or undoes an earlier call that was interrupted. After an attempt has begun, a failure is a *SwitchError.
func (s *switchRun) Switch(ctx context.Context, with Switching) error {
	a := &attempt{switcher: s, with: with, item: switchState{ID: strings.ToLower(rand.Text()[:8])}}
	isFinished, err := s.Fences.undoEarlierSwitch(ctx)
	if err == nil && !isFinished {
		err = a.decide(ctx)
	}

	if err != nil {
		return err
	}

	// No side may take writes now, so an interrupt must not stop this.
	if err := s.Fences.insistWithState(ctx, a.announce); err != nil {
		if errors.Is(err, ErrFinished) {
			return err
		}

		return &SwitchError{Err: err, Outcome: "the switch is decided, but the target is not ready; run the same command again"}
	}

	hook.At("switch.after-ready")
	if err := s.End(ctx); err != nil {
		return &SwitchError{Err: err, Outcome: "the target is ready, but the source may still have the slot; run the same command again"}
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

	if err := a.switcher.Store.withState(ctx, func(session db.Session, known *state) error { return a.checkSwitch(ctx, session, known) }); err != nil {
		return err
	}

	if err := a.switcher.Schema.Prepare(ctx, a.with.OnStep); err != nil {
		return err
	}

	a.with.OnPhase("catching up; this takes the sync over if it runs elsewhere")
	if _, err := a.with.Drain(ctx); err != nil {
		return err
	}

	if err = a.switcher.Store.withTermOf(ctx, termClaim{Owner: Owner{ID: a.item.ID}}, func(term *tenure) error { return a.prepareTarget(ctx, term) }); err == nil {
		err = a.followAndPause(ctx)
	}

	if err != nil && a.hasBegun {
		return a.giveUp(ctx, err)
	}

	return err
}

// checkSwitch changes nothing, and disturbs no running sync.
func (a *attempt) checkSwitch(ctx context.Context, session db.Session, known *state) error {
	if known.rules.EditsRows() {
		return a.switcher.errHasRules()
	}

	_, canFence := a.switcher.Source.(db.Switcher)
	if _, canStandBy := session.(db.Standby); !canFence || !canStandBy {
		return fault.Permanent(errors.New("a switch is only possible within PostgreSQL"), "stop the applications, and run mqbctl sync finish")
	}

	if _, err := a.switcher.Sides.requireSides(ctx, session, known, a.switcher.Sides.ownedTables(known), nextIntent(known)); err != nil {
		return err
	}

	a.switcher.Store.applyExclusions(known.rules)
	placements, err := a.switcher.Schema.Placements(ctx)
	if err != nil {
		return err
	}

	a.fence = fenceOf(a.switcher.Source, a.item)
	problems, fenceErr := a.fence.Check(ctx)
	ofReverse, reverseErr := a.checkReverse(ctx, session, placements)
	if err := cmp.Or(fenceErr, reverseErr, stopFor(slices.Concat(problems, findPartial(placements), ofReverse))); err != nil {
		return err
	}

	// A stopped sync may have to catch up with a migration first.
	if isRunning, err := session.(db.RunFinder).HasRun(ctx); err != nil || !isRunning {
		return err
	}

	return a.switcher.Schema.requirePlanned(ctx, session, known, a.with.Finishing)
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
func (a *attempt) prepareTarget(ctx context.Context, term *tenure) error {
	if term.state.switching.isOpen() {
		return errOtherOwner
	}

	a.hasBegun, term.state.unsaved[switchItem] = true, encode(a.item)
	if err := term.commit(ctx, 0); err != nil {
		return err
	}

	a.with.OnPhase("completing the schema and the statistics of the target")
	if err := a.switcher.Schema.buildSchema(ctx, term, a.with.Finishing); err != nil {
		return err
	}

	for _, table := range a.switcher.Sides.ownedTables(term.state) {
		if err := term.session.(db.Standby).Analyze(ctx, table.Name); err != nil {
			return err
		}
	}

	return nil
}

// announce takes the steps between the decision and the first write to the target.
func (a *attempt) announce(ctx context.Context, known *state) error {
	decided := known.switching
	if !decided.IsDecided {
		return a.switcher.Store.errAlreadyFinished()
	}

	if err := a.switcher.Fences.requireSealed(ctx, decided); err != nil {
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

	result := Switched{Mismatches: decided.Mismatches, Reverse: reverse}
	if !a.pausedAt.IsZero() {
		result.Pause = time.Since(a.pausedAt)
	}

	a.with.OnReady(result)
	return nil
}

func (s *switchRun) errHasRules() error {
	return fault.Permanent(errors.New("a sync with filters or masks can't be switched, since its target lacks data of the source"),
		"if it has only masks, end it with mqbctl sync finish; otherwise "+remedy.SyncInTheWay(s.Store.Advice))
}
