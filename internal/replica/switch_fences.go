package replica

import (
	"context"
	"fmt"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
)

// Fences returns a warning for each side that a switch may have fenced.
func (s *Sync) Fences(ctx context.Context) (warnings []db.Problem, err error) {
	err = s.withState(ctx, func(_ db.Session, known *state) error {
		warnings = s.describeFences(ctx, known, true)
		return nil
	})
	return warnings, err
}

func (s *Sync) describeFences(ctx context.Context, known *state, hasSource bool) (warnings db.Problems) {
	if _, ok := s.Source.(db.Switcher); !ok {
		return nil
	}

	last := known.switching
	isIncomplete := last.isOpen() || last.IsDecided && len(known.tables) > 0
	warnings.Warn(hasSource && isIncomplete, "a switch has not ended", "-- Unless mqbctl sync switch is still running, run it again.")

	fence, isFenced := s.fenceOf(last), last.ID != ""
	if isFenced && hasSource {
		asking, cancel := context.WithTimeout(ctx, sourceTimeout)
		defer cancel()

		isSealed, err := fence.IsSealed(asking)
		isFenced = isSealed || err != nil
	}

	warnings.Warn(isFenced, "a switch has fenced the source against writes", fence.RemovalSQL()+" -- in the source, only if no application writes to the target")
	//advice:none it says when the fence may go, and doesn't advise a drop
	warnings.Warn(known.targetFence != "", "a switch has fenced the target against the writes of applications",
		s.fenceOf(switchState{ID: known.targetFence}).RemovalSQL()+" -- in the target, only after sync drop; sync switch and sync finish remove it")
	return warnings
}

func (r *run) warnOfFences(ctx context.Context, hasSource bool) {
	for _, warning := range r.describeFences(ctx, r.state, hasSource) {
		r.Log.Warn(warning.What, "fix", warning.Fix)
	}
}

// requireSealed refuses to call the target ready if applications may have returned to the source after a switch.
func (s *Sync) requireSealed(ctx context.Context, last switchState) error {
	if _, ok := s.Source.(db.Switcher); !ok || !last.IsDecided {
		return nil
	}

	if isSealed, err := s.fenceOf(last).IsSealed(ctx); err != nil || isSealed {
		return err
	}

	return fault.Permanent(fmt.Errorf("%w, but the source doesn't have the fence of that switch, and may have newer rows", ErrFinished),
		"check both URLs and their order; "+remedy.SyncFinished(s.Advice))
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
func (r *run) settleSwitch(ctx context.Context, hasSource bool) (err error) {
	switch last := r.switching; {
	case !last.isOpen() && last.Seed == nil:
		return nil
	case !hasSource:
		return r.releaseReverse(ctx, last)
	case last.isOpen():
		return r.undoOpenSwitch(ctx)
	}

	r.switching.Reverse, err = r.plantSeed(ctx, r.switching)
	r.switching.Seed = nil
	r.unsaved[switchItem] = encode(r.switching)
	return err
}

// withTargetFence calls a function if the sync is a way back, whose target is still fenced.
func (s *Sync) withTargetFence(known *state, use func(db.WriteFence) error) error {
	if known.targetFence == "" {
		return nil
	}

	return s.withOpposite("", func(opposite *Sync) error { return use(opposite.fenceOf(switchState{ID: known.targetFence})) })
}

// removeTargetFence follows the end of a way back.
func (r *run) removeTargetFence(ctx context.Context) error {
	return r.withTargetFence(r.state, func(fence db.WriteFence) error {
		if err := fence.Lift(ctx); err != nil {
			return err
		}

		if err := fence.Remove(ctx); err != nil {
			r.Log.Warn("the target is writable, but keeps the triggers of its fence", "error", err, "fix", fence.RemovalSQL())
		}

		r.unsaved[fenceItem] = nil
		return r.commit(ctx, 0)
	})
}
