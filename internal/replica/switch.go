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
	"github.com/mqbridge/mqb/internal/hook"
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

// attempt is one try to switch.
type attempt struct {
	*Sync
	Switching
	switchState
	fence db.WriteFence
	// opposite is nil without Reverses.
	opposite *Sync
	pausedAt time.Time
	// hasBegun means that the commit with the item was sent, and mayBeDecided that the deciding one was.
	hasBegun, mayBeDecided bool
}

// Switch is Finish for applications that keep running: it fences the source against their writes. It first completes
// or undoes an earlier call that was interrupted. After an attempt has begun, a failure is a *SwitchError.
func (s *Sync) Switch(ctx context.Context, with Switching) error {
	a := &attempt{Sync: s, Switching: with, switchState: switchState{ID: strings.ToLower(rand.Text()[:8])}}
	isFinished, err := s.undoEarlierSwitch(ctx)
	if err == nil && !isFinished {
		err = a.decide(ctx)
	}

	if err != nil {
		return err
	}

	// No side may take writes now, so an interrupt must not stop this.
	if err := s.insistWithState(ctx, a.announce); err != nil {
		if errors.Is(err, ErrFinished) {
			return err
		}

		return &SwitchError{Err: err, Outcome: "the switch is decided, but the target is not ready; run the same command again"}
	}

	hook.At("switch.after-ready")
	if err := s.endFinished(ctx); err != nil {
		return &SwitchError{Err: err, Outcome: "the target is ready, but the source may still have the slot; run the same command again"}
	}

	return nil
}

// decide returns nil if the target has taken over.
func (a *attempt) decide(ctx context.Context) (err error) {
	if a.Reverses {
		if a.opposite, err = a.OpenOpposite(""); err != nil {
			return err
		}

		defer a.opposite.Close()

		a.Reverse = a.opposite.Name
	}

	if err := a.withState(ctx, func(session db.Session, known *state) error { return a.checkSwitch(ctx, session, known) }); err != nil {
		return err
	}

	if err := a.Prepare(ctx, a.OnStep); err != nil {
		return err
	}

	a.OnPhase("catching up; this takes the sync over if it runs elsewhere")
	if _, err := a.Drain(ctx); err != nil {
		return err
	}

	if err = a.withTermOf(ctx, Job{Owner: Owner{ID: a.ID}}, func(r *run) error { return a.prepareTarget(ctx, r) }); err == nil {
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
		return a.errHasRules()
	}

	_, canFence := a.Source.(db.Switcher)
	if _, canStandBy := session.(db.Standby); !canFence || !canStandBy {
		return fault.Permanent(errors.New("a switch is only possible within PostgreSQL"), "stop the applications, and run mqbctl sync finish")
	}

	if _, err := a.requireSides(ctx, session, known, a.ownedTables(known), known.nextIntent()); err != nil {
		return err
	}

	a.applyExclusions(known.rules)
	placements, err := a.Placements(ctx)
	if err != nil {
		return err
	}

	a.fence = a.fenceOf(a.switchState)
	problems, fenceErr := a.fence.Check(ctx)
	ofReverse, reverseErr := a.checkReverse(ctx, session, placements)
	if err := cmp.Or(fenceErr, reverseErr, stopFor(slices.Concat(problems, findPartial(placements), ofReverse))); err != nil {
		return err
	}

	// A stopped sync may have to catch up with a migration first.
	if isRunning, err := session.(db.RunFinder).HasRun(ctx); err != nil || !isRunning {
		return err
	}

	return a.requirePlanned(ctx, session, known, a.Finishing)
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
func (a *attempt) prepareTarget(ctx context.Context, r *run) error {
	if r.switching.isOpen() {
		return errOtherOwner
	}

	a.hasBegun, r.unsaved[switchItem] = true, encode(a.switchState)
	if err := r.commit(ctx, 0); err != nil {
		return err
	}

	a.OnPhase("completing the schema and the statistics of the target")
	if err := r.buildSchema(ctx, a.Finishing); err != nil {
		return err
	}

	for _, table := range a.ownedTables(r.state) {
		if err := r.session.(db.Standby).Analyze(ctx, table.Name); err != nil {
			return err
		}
	}

	return nil
}

// announce takes the steps between the decision and the first write to the target.
func (a *attempt) announce(ctx context.Context, known *state) error {
	decided := known.switching
	if !decided.IsDecided {
		return a.errAlreadyFinished()
	}

	if err := a.requireSealed(ctx, decided); err != nil {
		return err
	}

	reverse, err := a.plantSeed(ctx, decided)
	if err != nil {
		return err
	}

	hook.At("switch.after-seed")
	if err := a.withTargetFence(known, func(fence db.WriteFence) error { return fence.Lift(ctx) }); err != nil {
		return err
	}

	result := Switched{Mismatches: decided.Mismatches, Reverse: reverse}
	if !a.pausedAt.IsZero() {
		result.Pause = time.Since(a.pausedAt)
	}

	a.OnReady(result)
	return nil
}
