package replica

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
)

// switchFences looks after what attempts leave in both sides: their fences, and the slots for the way back.
type switchFences struct {
	Source db.Source
	Store  store
	Sides  sidesChecker
	Log    *slog.Logger
	// OpenOpposite opens the way back, under its usual name if name is "". The caller closes it.
	OpenOpposite func(name string) (*oppositeSync, error)
}

// Fences returns a warning for each side that a switch may have fenced.
func (f *switchFences) Fences(ctx context.Context) (warnings []db.Problem, err error) {
	err = f.Store.withState(ctx, func(_ db.Session, known *state) error {
		warnings = f.describeFences(ctx, known, true)
		return nil
	})
	return warnings, err
}

func (f *switchFences) describeFences(ctx context.Context, known *state, hasSource bool) (warnings db.Problems) {
	if _, ok := f.Source.(db.Switcher); !ok {
		return nil
	}

	last := known.switching
	isIncomplete := last.isOpen() || last.IsDecided && len(known.tables) > 0
	warnings.Warn(hasSource && isIncomplete, "a switch has not ended", "-- Unless mqbctl sync switch is still running, run it again.")

	fence, isFenced := fenceOf(f.Source, last), last.ID != ""
	if isFenced && hasSource {
		asking, cancel := context.WithTimeout(ctx, sourceTimeout)
		defer cancel()

		isSealed, err := fence.IsSealed(asking)
		isFenced = isSealed || err != nil
	}

	warnings.Warn(isFenced, "a switch has fenced the source against writes", fence.RemovalSQL()+" -- in the source, only if no application writes to the target")
	//advice:none it says when the fence may go, and doesn't advise a drop
	warnings.Warn(known.targetFence != "", "a switch has fenced the target against the writes of applications",
		fenceOf(f.Source, switchState{ID: known.targetFence}).RemovalSQL()+" -- in the target, only after sync drop; sync switch and sync finish remove it")
	return warnings
}

func (f *switchFences) warnOfFences(ctx context.Context, known *state, hasSource bool) {
	for _, warning := range f.describeFences(ctx, known, hasSource) {
		f.Log.Warn(warning.What, "fix", warning.Fix)
	}
}

// requireSealed refuses to call the target ready if applications may have returned to the source after a switch.
func (f *switchFences) requireSealed(ctx context.Context, last switchState) error {
	if _, ok := f.Source.(db.Switcher); !ok || !last.IsDecided {
		return nil
	}

	if isSealed, err := fenceOf(f.Source, last).IsSealed(ctx); err != nil || isSealed {
		return err
	}

	return fault.Permanent(fmt.Errorf("%w, but the source doesn't have the fence of that switch, and may have newer rows", ErrFinished),
		"check both URLs and their order; "+remedy.SyncFinished(f.Store.Advice))
}

// fenceFinder is the Session of a target that may have been the source of a switch.
type fenceFinder interface {
	// CheckFences returns a problem for each fence on some tables.
	CheckFences(ctx context.Context, tables []db.Placement) ([]db.Problem, error)
}

// checkOldFences keeps a new sync out of fenced tables. Its end would not remove that fence, so no side might take writes.
func checkOldFences(ctx context.Context, session db.Session, known *state, tables []db.Placement) ([]db.Problem, error) {
	if finder, ok := session.(fenceFinder); ok && known.Position == "" && known.targetFence == "" {
		return finder.CheckFences(ctx, tables)
	}

	return nil, nil
}

// settleSwitch comes before a sync ends. It leaves no slot for a way back that doesn't exist.
func (f *switchFences) settleSwitch(ctx context.Context, term *tenure, hasSource bool) (err error) {
	switch last := term.state.switching; {
	case !last.isOpen() && last.Seed == nil:
		return nil
	case !hasSource:
		return f.releaseReverse(ctx, last)
	case last.isOpen():
		return f.undoOpenSwitch(ctx, term)
	}

	term.state.switching.Reverse, err = f.plantSeed(ctx, term.state.switching)
	term.state.switching.Seed = nil
	term.state.unsaved[switchItem] = encode(term.state.switching)
	return err
}

// withTargetFence calls a function if the sync is a way back, whose target is still fenced.
func (f *switchFences) withTargetFence(known *state, use func(db.WriteFence) error) error {
	if known.targetFence == "" {
		return nil
	}

	return f.withOpposite("", func(opposite *oppositeSync) error {
		return use(fenceOf(opposite.Source, switchState{ID: known.targetFence}))
	})
}

// removeTargetFence follows the end of a way back.
func (f *switchFences) removeTargetFence(ctx context.Context, term *tenure) error {
	return f.withTargetFence(term.state, func(fence db.WriteFence) error {
		if err := fence.Lift(ctx); err != nil {
			return err
		}

		if err := fence.Remove(ctx); err != nil {
			f.Log.Warn("the target is writable, but keeps the triggers of its fence", "error", err, "fix", fence.RemovalSQL())
		}

		term.state.unsaved[fenceItem] = nil
		return term.commit(ctx, 0)
	})
}
