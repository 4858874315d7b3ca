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
		case stored.ID != a.ID:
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
	err = a.insistWithState(ctx, func(ctx context.Context, known *state) (err error) {
		r := &run{Sync: a.Sync, Job: a.job(), state: known}
		defer r.closeSession()

		if known.switching.ID == a.ID && known.switching.isOpen() {
			err = r.takeTerm(ctx)
		}

		stored = r.switching
		return err
	})
	return stored, err
}

// cleanUp begins without the item. The target may be away, or another process may have removed the item before this one
// had created everything.
func (a *attempt) cleanUp(ctx context.Context) (hasRival bool, err error) {
	if err := insist(ctx, func(ctx context.Context) error { return a.removeAttempt(ctx, a.switchState) }); err != nil {
		return false, err
	}

	err = a.insistWithState(ctx, func(ctx context.Context, known *state) error {
		hasRival = hasRival || known.owner.ID != a.ID
		return a.undoSwitch(ctx, known, a.ID, a.job())
	})
	return hasRival, err
}

func (s *Sync) insistWithState(ctx context.Context, use func(context.Context, *state) error) error {
	return insist(ctx, func(ctx context.Context) error {
		return s.withState(ctx, func(_ db.Session, known *state) error { return use(ctx, known) })
	})
}

// undoEarlierSwitch undoes an attempt that is not decided, and reports whether the sync is finished.
func (s *Sync) undoEarlierSwitch(ctx context.Context) (isFinished bool, err error) {
	err = s.withState(ctx, func(_ db.Session, known *state) error {
		if isFinished = known.IsFinished; !known.switching.isOpen() {
			return nil
		}

		if _, err := s.recognizeSource(ctx, known, toEnd); err != nil {
			return err
		}

		// If the attempt still runs, it takes one more term to undo itself.
		s.Log.Warn("an earlier switch has not ended, and is undone")
		return s.insistWithState(ctx, func(ctx context.Context, later *state) error {
			return s.undoSwitch(ctx, later, known.switching.ID, Job{Owner: Owner{ID: rand.Text()}})
		})
	})
	return isFinished, err
}

// undoSwitch disturbs no run unless the attempt with this ID is open.
func (s *Sync) undoSwitch(ctx context.Context, known *state, id string, job Job) error {
	if known.switching.ID != id || !known.switching.isOpen() {
		return nil
	}

	r := &run{Sync: s, Job: job, state: known}
	defer r.closeSession()

	if err := r.takeTerm(ctx); err != nil {
		return err
	}

	return r.undoOpenSwitch(ctx)
}

func (r *run) undoOpenSwitch(ctx context.Context) error {
	if !r.switching.isOpen() {
		return nil
	}

	if err := r.fenceOf(r.switching).Lift(ctx); err != nil {
		return err
	}

	if err := errors.Join(r.removeAttempt(ctx, r.switching), r.undoFinalSteps(ctx)); err != nil {
		return err
	}

	r.switching, r.unsaved[switchItem] = switchState{}, nil
	return r.commit(ctx, 0)
}

// removeAttempt removes a fence that is lifted, and the slot for the way back.
func (s *Sync) removeAttempt(ctx context.Context, attempt switchState) error {
	return errors.Join(s.fenceOf(attempt).Remove(ctx), s.releaseReverse(ctx, attempt))
}
