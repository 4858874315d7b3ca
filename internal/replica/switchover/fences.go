package switchover

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/replica/check"
	"github.com/mqbridge/mqb/internal/replica/sides"
	"github.com/mqbridge/mqb/internal/replica/state"
)

// Fences looks after what attempts leave in both sides: their fences, and the slots for the way back.
type Fences struct {
	Source db.Source
	Store  state.Store
	Sides  sides.Checker
	Log    *slog.Logger
	// OpenOpposite opens the way back, under its usual name if name is "". The caller closes it.
	OpenOpposite func(name string) (*Opposite, error)
}

// Warnings returns a warning for each side that a switch may have fenced.
func (f *Fences) Warnings(ctx context.Context) (warnings []db.Problem, err error) {
	err = f.Store.WithState(ctx, func(_ db.Session, known *state.State) error {
		warnings = f.describeFences(ctx, known, true)
		return nil
	})
	return warnings, err
}

func (f *Fences) describeFences(ctx context.Context, known *state.State, hasSource bool) (warnings db.Problems) {
	if _, ok := f.Source.(db.Switcher); !ok {
		return nil
	}

	last := known.Switching
	isIncomplete := last.IsOpen() || last.IsDecided && len(known.Tables) > 0
	warnings.Warn(hasSource && isIncomplete, "a switch has not ended", "-- Unless mqbctl sync switch is still running, run it again.")

	fence, isFenced := fenceOf(f.Source, last), last.ID != ""
	if isFenced && hasSource {
		asking, cancel := context.WithTimeout(ctx, check.SourceTimeout)
		defer cancel()

		isSealed, err := fence.IsSealed(asking)
		isFenced = isSealed || err != nil
	}

	warnings.Warn(isFenced, "a switch has fenced the source against writes", fence.RemovalSQL()+" -- in the source, only if no application writes to the target")
	//advice:none it says when the fence may go, and doesn't advise a drop
	warnings.Warn(known.TargetFence != "", "a switch has fenced the target against the writes of applications",
		fenceOf(f.Source, state.Switch{ID: known.TargetFence}).RemovalSQL()+" -- in the target, only after sync drop; sync switch and sync finish remove it")
	return warnings
}

func (f *Fences) LogWarnings(ctx context.Context, known *state.State, hasSource bool) {
	for _, warning := range f.describeFences(ctx, known, hasSource) {
		f.Log.Warn(warning.What, "fix", warning.Fix)
	}
}

// RequireSealed refuses to call the target ready if applications may have returned to the source after a switch.
func (f *Fences) RequireSealed(ctx context.Context, last state.Switch) error {
	if _, ok := f.Source.(db.Switcher); !ok || !last.IsDecided {
		return nil
	}

	if isSealed, err := fenceOf(f.Source, last).IsSealed(ctx); err != nil || isSealed {
		return err
	}

	return fault.Permanent(fmt.Errorf("%w, but the source doesn't have the fence of that switch, and may have newer rows", state.ErrFinished),
		"check both URLs and their order; "+remedy.SyncFinished(f.Store.Advice))
}

// SettleSwitch comes before a sync ends. It leaves no slot for a way back that doesn't exist.
func (f *Fences) SettleSwitch(ctx context.Context, term *state.Term, hasSource bool) (err error) {
	switch last := term.State.Switching; {
	case !last.IsOpen() && last.Seed == nil:
		return nil
	case !hasSource:
		return f.releaseReverse(ctx, last)
	case last.IsOpen():
		return f.undoOpenSwitch(ctx, term)
	}

	term.State.Switching.Reverse, err = f.plantSeed(ctx, term.State.Switching)
	term.State.Switching.Seed = nil
	term.State.Unsaved[state.SwitchItem] = state.Encode(term.State.Switching)
	return err
}

// withTargetFence calls a function if the sync is a way back, whose target is still fenced.
func (f *Fences) withTargetFence(known *state.State, use func(db.WriteFence) error) error {
	if known.TargetFence == "" {
		return nil
	}

	return f.withOpposite("", func(opposite *Opposite) error {
		return use(fenceOf(opposite.Source, state.Switch{ID: known.TargetFence}))
	})
}

// RemoveTargetFence follows the end of a way back.
func (f *Fences) RemoveTargetFence(ctx context.Context, term *state.Term) error {
	return f.withTargetFence(term.State, func(fence db.WriteFence) error {
		if err := fence.Lift(ctx); err != nil {
			return err
		}

		if err := fence.Remove(ctx); err != nil {
			f.Log.Warn("the target is writable, but keeps the triggers of its fence", "error", err, "fix", fence.RemovalSQL())
		}

		term.State.Unsaved[state.FenceItem] = nil
		return term.Commit(ctx, 0)
	})
}
