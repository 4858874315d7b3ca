package switchover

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
	"github.com/mqbridge/mqb/internal/replica/check"
	"github.com/mqbridge/mqb/internal/replica/finish"
	"github.com/mqbridge/mqb/internal/replica/sides"
	"github.com/mqbridge/mqb/internal/replica/state"
)

// Error says why a switch has failed, and where applications can write now.
type Error struct {
	Err     error
	Outcome string
}

func (e *Error) Error() string { return e.Err.Error() + "; " + e.Outcome }
func (e *Error) Unwrap() error { return e.Err }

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
		return struct{}{}, check.UnlessPermanent(err)
	}, backoff.WithBackOff(pace), backoff.WithMaxTries(insistTries))
	return err
}

var errUndoneByOther = &Error{Err: state.ErrOtherOwner, Outcome: "this switch has ended; mqbctl sync status shows what the other process has done"}

func failedSwitch(cause error, outcome string, args ...any) error {
	return &Error{Err: cause, Outcome: fmt.Sprintf(outcome, args...)}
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
func (a *attempt) revoke(ctx context.Context) (stored state.Switch, err error) {
	err = a.switcher.Fences.insistWithState(ctx, func(ctx context.Context, known *state.State) (err error) {
		term := a.switcher.Store.NewTerm(known, a.claim())
		defer term.Close()

		if known.Switching.ID == a.item.ID && known.Switching.IsOpen() {
			err = term.Take(ctx)
		}

		stored = term.State.Switching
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

	err = a.switcher.Fences.insistWithState(ctx, func(ctx context.Context, known *state.State) error {
		hasRival = hasRival || known.Owner.ID != a.item.ID
		return a.switcher.Fences.undoSwitch(ctx, known, a.item.ID, a.claim())
	})
	return hasRival, err
}

func (f *Fences) insistWithState(ctx context.Context, use func(context.Context, *state.State) error) error {
	return insist(ctx, func(ctx context.Context) error {
		return f.Store.WithState(ctx, func(_ db.Session, known *state.State) error { return use(ctx, known) })
	})
}

// UndoEarlierSwitch undoes an attempt that is not decided, and reports whether the sync is finished.
func (f *Fences) UndoEarlierSwitch(ctx context.Context) (isFinished bool, err error) {
	err = f.Store.WithState(ctx, func(_ db.Session, known *state.State) error {
		if isFinished = known.IsFinished; !known.Switching.IsOpen() {
			return nil
		}

		if _, err := f.Sides.RecognizeSource(ctx, known, sides.ToEnd); err != nil {
			return err
		}

		// If the attempt still runs, it takes one more term to undo itself.
		f.Log.Warn("an earlier switch has not ended, and is undone")
		return f.insistWithState(ctx, func(ctx context.Context, later *state.State) error {
			return f.undoSwitch(ctx, later, known.Switching.ID, state.Claim{Owner: state.Owner{ID: rand.Text()}})
		})
	})
	return isFinished, err
}

// undoSwitch disturbs no run unless the attempt with this ID is open.
func (f *Fences) undoSwitch(ctx context.Context, known *state.State, id string, claim state.Claim) error {
	if known.Switching.ID != id || !known.Switching.IsOpen() {
		return nil
	}

	term := f.Store.NewTerm(known, claim)
	defer term.Close()

	if err := term.Take(ctx); err != nil {
		return err
	}

	return f.undoOpenSwitch(ctx, term)
}

func (f *Fences) undoOpenSwitch(ctx context.Context, term *state.Term) error {
	if !term.State.Switching.IsOpen() {
		return nil
	}

	if err := fenceOf(f.Source, term.State.Switching).Lift(ctx); err != nil {
		return err
	}

	if err := errors.Join(f.removeAttempt(ctx, term.State.Switching), finish.UndoFinalSteps(ctx, term)); err != nil {
		return err
	}

	term.State.Switching, term.State.Unsaved[state.SwitchItem] = state.Switch{}, nil
	return term.Commit(ctx, 0)
}

// removeAttempt removes a fence that is lifted, and the slot for the way back.
func (f *Fences) removeAttempt(ctx context.Context, attempt state.Switch) error {
	return errors.Join(fenceOf(f.Source, attempt).Remove(ctx), f.releaseReverse(ctx, attempt))
}
