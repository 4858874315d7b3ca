package replica

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/cenkalti/backoff/v6"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// SwitchError says why a switch has failed, and where applications can write now.
type SwitchError struct {
	Err     error
	Outcome string
}

func (e *SwitchError) Error() string { return e.Err.Error() + "; " + e.Outcome }
func (e *SwitchError) Unwrap() error { return e.Err }

// insistTimeout bounds a step that an interrupt doesn't stop, and insistTries its repeats.
const insistTimeout, insistTries = time.Minute, 6

// insist repeats a step after errors that may pass, even if ctx has ended.
func insist(ctx context.Context, step func(context.Context) error) (err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), insistTimeout)
	defer cancel()

	pace := backoff.NewExponentialBackOff()
	pace.InitialInterval, pace.Multiplier = 100*time.Millisecond, 2
	_, _ = wait.Retry(ctx, func() (struct{}, error) {
		err = step(ctx)
		return struct{}{}, unlessPermanent(err)
	}, backoff.WithBackOff(pace), backoff.WithMaxTries(insistTries))
	return err
}

var errUndoneByOther = &SwitchError{Err: errOtherOwner, Outcome: "this switch has ended; mqbctl sync status shows what the other process has done"}

func failedSwitch(cause error, outcome string, args ...any) error {
	return &SwitchError{Err: cause, Outcome: fmt.Sprintf(outcome, args...)}
}

// giveUp undoes the attempt. It returns nil if the deciding commit turns out to have succeeded.
func (a *attempt) giveUp(ctx context.Context, cause error) error {
	if a.mayBeDecided {
		switch stored, err := a.revoke(ctx); {
		case err != nil:
			return failedSwitch(cause, "the source stays fenced, since the target may have taken over: %v; run the same command again, "+
				"or give the target up and run in the source: %s", err, a.fence.RemovalSQL())
		case stored.ID != a.item.ID:
			return errUndoneByOther
		case stored.IsDecided:
			return nil
		}
	}

	if err := insist(ctx, a.fence.Lift); err != nil {
		return failedSwitch(cause, "the source may still be fenced: %v; run the same command again, or run in the source: %s", err, a.fence.RemovalSQL())
	}

	hook.At("switch.after-lift")
	switch hasRival, err := a.cleanUp(ctx); {
	case err != nil:
		return failedSwitch(cause, "the source is writable, but a clean-up has failed: %v; the next sync switch, finish or drop repeats it", err)
	case hasRival:
		return errUndoneByOther
	}

	return failedSwitch(cause, "the switch was undone, and the source is writable; the sync is stopped until you start it or switch again")
}

// revoke returns the stored attempt. Unless the deciding commit has succeeded, a new term makes sure that it never will.
func (a *attempt) revoke(ctx context.Context) (stored switchState, err error) {
	err = a.switcher.Fences.insistWithState(ctx, func(ctx context.Context, known *state) (err error) {
		term := a.switcher.Store.newTerm(known, a.claim())
		defer term.closeSession()

		if known.switching.ID == a.item.ID && known.switching.isOpen() {
			err = term.takeTerm(ctx)
		}

		stored = term.state.switching
		return err
	})
	return stored, err
}

// cleanUp begins without the item. The target may be away, or another process may have removed the item before this one
// had created everything.
func (a *attempt) cleanUp(ctx context.Context) (hasRival bool, err error) {
	if err := insist(ctx, func(ctx context.Context) error { return a.switcher.Fences.removeAttempt(ctx, a.item) }); err != nil {
		return false, err
	}

	err = a.switcher.Fences.insistWithState(ctx, func(ctx context.Context, known *state) error {
		hasRival = hasRival || known.owner.ID != a.item.ID
		return a.switcher.Fences.undoSwitch(ctx, known, a.item.ID, a.claim())
	})
	return hasRival, err
}

func (f *switchFences) insistWithState(ctx context.Context, use func(context.Context, *state) error) error {
	return insist(ctx, func(ctx context.Context) error {
		return f.Store.withState(ctx, func(_ db.Session, known *state) error { return use(ctx, known) })
	})
}

// undoEarlierSwitch undoes an attempt that is not decided, and reports whether the sync is finished.
func (f *switchFences) undoEarlierSwitch(ctx context.Context) (isFinished bool, err error) {
	err = f.Store.withState(ctx, func(_ db.Session, known *state) error {
		if isFinished = known.IsFinished; !known.switching.isOpen() {
			return nil
		}

		if _, err := f.Sides.recognizeSource(ctx, known, toEnd); err != nil {
			return err
		}

		// If the attempt still runs, it takes one more term to undo itself.
		f.Log.Warn("an earlier switch has not ended, and is undone")
		return f.insistWithState(ctx, func(ctx context.Context, later *state) error {
			return f.undoSwitch(ctx, later, known.switching.ID, termClaim{Owner: Owner{ID: rand.Text()}})
		})
	})
	return isFinished, err
}

// undoSwitch disturbs no run unless the attempt with this ID is open.
func (f *switchFences) undoSwitch(ctx context.Context, known *state, id string, claim termClaim) error {
	if known.switching.ID != id || !known.switching.isOpen() {
		return nil
	}

	term := f.Store.newTerm(known, claim)
	defer term.closeSession()

	if err := term.takeTerm(ctx); err != nil {
		return err
	}

	return f.undoOpenSwitch(ctx, term)
}

func (f *switchFences) undoOpenSwitch(ctx context.Context, term *tenure) error {
	if !term.state.switching.isOpen() {
		return nil
	}

	if err := fenceOf(f.Source, term.state.switching).Lift(ctx); err != nil {
		return err
	}

	if err := errors.Join(f.removeAttempt(ctx, term.state.switching), undoFinalSteps(ctx, term)); err != nil {
		return err
	}

	term.state.switching, term.state.unsaved[switchItem] = switchState{}, nil
	return term.commit(ctx, 0)
}

// removeAttempt removes a fence that is lifted, and the slot for the way back.
func (f *switchFences) removeAttempt(ctx context.Context, attempt switchState) error {
	return errors.Join(fenceOf(f.Source, attempt).Remove(ctx), f.releaseReverse(ctx, attempt))
}
