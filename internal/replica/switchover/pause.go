package switchover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/replica/check"
	"github.com/mqbridge/mqb/internal/replica/state"
)

var errLongPause = errors.New("the pause has reached --max-pause")

// claim is for the terms of the attempt after its first.
func (a *attempt) claim() state.Claim {
	return state.Claim{Owner: state.Owner{ID: a.item.ID}, Yields: true}
}

// followAndPause keeps one stream open into the pause. For a new one, the source would decode a part of its log again.
func (a *attempt) followAndPause(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	fenced, drained := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(drained)
		defer panics.Recover(cancel)

		if err := a.switcher.Follow(ctx, a.claim().Owner, fenced); err != nil {
			cancel(err)
		}
	}()
	defer func() {
		cancel(nil)
		<-drained
	}()

	if err := a.preparePause(ctx); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}

	a.with.OnPhase("pausing the writes to the source")
	a.pausedAt = time.Now()
	defer time.AfterFunc(a.with.MaxPause, func() { cancel(errLongPause) }).Stop()

	if err := a.fence.Raise(ctx, a.with.MaxPause); err != nil {
		return explainPause(ctx, err, err.Error())
	}

	hook.At("switch.after-raise")
	close(fenced)
	if <-drained; ctx.Err() != nil {
		return explainPause(ctx, ctx.Err(), "the target has not caught up")
	}

	return explainPause(ctx, a.switcher.Store.WithClaim(ctx, a.claim(), func(term *state.Term) error { return a.takeOver(ctx, term) }), "the final steps have not ended")
}

// explainPause replaces the error of a canceled step with its cause.
func explainPause(ctx context.Context, err error, unfinished string) error {
	switch cause := context.Cause(ctx); {
	case err == nil || cause == nil:
		return err
	case errors.Is(cause, errLongPause):
		return fmt.Errorf("%w: %s", cause, unfinished)
	default:
		return cause
	}
}

// preparePause does the slow work for which the sync has to follow.
func (a *attempt) preparePause(ctx context.Context) error {
	if err := a.getClose(ctx); err != nil {
		return err
	}

	a.with.OnPhase("comparing all rows")
	if err := a.with.Verify(ctx); err != nil {
		return err
	}

	if err := a.prepareReverse(ctx); err != nil {
		return err
	}

	a.with.OnPhase("installing the fence; if you ever have to remove it by hand, end this command and run in the source: " + a.fence.RemovalSQL())
	if err := a.fence.Install(ctx); err != nil {
		return err
	}

	hook.At("switch.after-install")

	// This reads both catalogs, and the pause reads only those that change afterwards.
	if _, err := a.switcher.Schema.FinishingSteps(ctx); err != nil {
		return err
	}

	return a.getClose(ctx)
}

// The target is close if it is behind by less than closeLag. After closeTries, half of the pause has to do.
const closeLag, closeTries = 3 * state.IdlePace, 10

func (a *attempt) getClose(ctx context.Context) error {
	for try := 1; ; try++ {
		began := time.Now()
		err := a.awaitPresent(ctx)
		switch lag := time.Since(began); {
		case err != nil || lag < closeLag || try == closeTries && lag < a.with.MaxPause/2:
			return err
		case try == closeTries:
			return fault.Permanent(fmt.Errorf("the target stays %.1f s behind the source", lag.Seconds()), "switch when there are fewer writes, or raise --max-pause")
		}
	}
}

// awaitPresent waits until the target has all that the source has now.
func (a *attempt) awaitPresent(ctx context.Context) error {
	session, err := a.switcher.Store.Target.Connect(ctx, 0)
	if err != nil {
		return err
	}
	defer session.Close()

	goal, err := a.switcher.Source.Now(ctx)
	if err != nil {
		return err
	}

	for range wait.Poll(ctx, 2*state.CommitPace) {
		if position, err := state.ReadPosition(ctx, session); err != nil || a.switcher.Source.HasReached(position, goal) {
			return err
		}
	}

	return ctx.Err()
}

// takeOver runs when the target has the last change of the source.
func (a *attempt) takeOver(ctx context.Context, term *state.Term) (err error) {
	if err := check.StopFor(findPartial(a.switcher.Sides.OwnedTables(term.State))); err != nil {
		return err
	}

	decided := a.item
	if decided.Mismatches, err = a.switcher.Schema.RunAllSteps(ctx, term, a.with.OnStep); err != nil {
		return err
	}

	if err := a.with.RequireEqual(decided.Mismatches); err != nil {
		return err
	}

	if decided.Seed, err = a.makeSeed(ctx, term.State); err != nil {
		return err
	}

	hook.At("switch.before-seal")
	if err := a.fence.Seal(ctx); err != nil {
		return err
	}

	hook.At("switch.after-seal")
	a.mayBeDecided, decided.IsDecided = true, true
	term.State.Unsaved[state.SwitchItem] = state.Encode(decided)
	err = cmp.Or(term.MarkFinished(ctx), hook.Fault("switch.answer"))
	hook.At("switch.after-decision")
	return err
}

// fenceOf returns the fence of an attempt in its source.
func fenceOf(source db.Source, attempt state.Switch) db.WriteFence {
	return source.(db.Switcher).WriteFence(attempt.ID, attempt.Reverse)
}
