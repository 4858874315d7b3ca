package replica

import (
	"context"
	"errors"
	"fmt"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/fault"
	"github.com/mqbridge/mqb/internal/wording"
)

// ErrStillWritten means that the source got changes while the sync was being finished.
var ErrStillWritten = errors.New("the source is still being written")

// Handover has the steps of Finish that the caller provides.
type Handover struct {
	// Drain runs the sync until the target has caught up, and returns the rows that it has copied or changed.
	Drain func(ctx context.Context) (int64, error)
	// Verify returns an error unless both sides are equal.
	Verify func(ctx context.Context) error
	// OnStep is called before each statement.
	OnStep func(statement string)
}

// FinishingSteps returns the statements that make the target ready for applications.
func (s *Sync) FinishingSteps(ctx context.Context) (steps []string, err error) {
	err = s.withState(ctx, func(session db.Session, _ *state) error {
		steps, err = s.finishingSteps(ctx, session)
		return err
	})
	return steps, err
}

func (s *Sync) finishingSteps(ctx context.Context, session db.Session) ([]string, error) {
	placements, err := s.Placements(ctx)
	if err != nil {
		return nil, err
	}

	if err := s.checkSameSystem(placements); err != nil {
		return nil, err
	}

	return s.Source.(db.Finisher).FinishingSteps(ctx, session, placements)
}

func (s *Sync) checkSameSystem(placements []db.Placement) error {
	if _, ok := s.Source.(db.Finisher); !ok || len(placements) > 0 && placements[0].From.System != s.Target.Traits().System {
		return fault.Permanent(errors.New("a sync can only be finished within PostgreSQL, MySQL or MongoDB"), "run sync --drain, verify and sync drop instead")
	}

	return nil
}

// Finish makes the target a database of its own, and ends the sync for good. It may be repeated after an error.
// Until its last step, the sync can also just continue.
func (s *Sync) Finish(ctx context.Context, with Handover) error {
	return s.withState(ctx, func(session db.Session, known *state) error {
		if known.IsFinished { // the slot may still be there
			return s.End(ctx, true)
		}

		placements, err := s.Placements(ctx)
		if err == nil {
			err = s.checkSameSystem(placements)
		}

		if err == nil {
			_, err = with.Drain(ctx)
		}

		for _, step := range []func(context.Context) error{
			with.requireSilence, func(ctx context.Context) error { return s.complete(ctx, session, with.OnStep) }, with.Verify, with.requireSilence,
		} {
			if err == nil {
				err = step(ctx)
			}
		}

		if err != nil {
			return err
		}

		return s.End(ctx, true)
	})
}

func (h Handover) requireSilence(ctx context.Context) error {
	rows, err := h.Drain(ctx)
	if err == nil && rows > 0 {
		return fault.Permanent(fmt.Errorf("%w: %s changed just now", ErrStillWritten, wording.Count(rows, "row")), "stop the applications that write to it, and run the command again")
	}

	return err
}

func (s *Sync) complete(ctx context.Context, session db.Session, onStep func(string)) error {
	steps, err := s.finishingSteps(ctx, session)
	for i := 0; err == nil && i < len(steps); i++ {
		onStep(steps[i])
		err = session.(db.Executor).Execute(ctx, steps[i])
	}

	return err
}
