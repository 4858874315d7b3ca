package replica

import (
	"cmp"
	"context"
	"crypto/rand"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// SchemaError means that a sync was not ended, because the schemas would differ.
type SchemaError struct{ Mismatches []db.Mismatch }

func (e *SchemaError) Error() string {
	return "the schemas have " + wording.Count(len(e.Mismatches), "difference")
}

// Finishing has what the caller of Finish provides.
type Finishing struct {
	// Drain runs the sync until the target has caught up, and returns the rows that it has copied or changed.
	Drain func(ctx context.Context) (int64, error)
	// Verify returns an error unless both sides are equal.
	Verify func(ctx context.Context) error
	// IsDifference tells an error of Verify that has found unequal tables from one that couldn't compare. It may be nil.
	IsDifference func(err error) bool
	// OnStep is called before each statement.
	OnStep func(statement string)
	// NeedsEqualSchemas makes a remaining difference a *SchemaError.
	NeedsEqualSchemas bool

	allowsWrites bool // see forMaskedCopy
}

// Finish makes the target a database of its own, ends the sync for good, and returns how the schemas still differ. It may be
// repeated after an error. Until its last step, the sync can also just continue.
func (s *Sync) Finish(ctx context.Context, with Finishing) (mismatches []db.Mismatch, err error) {
	isFinished := false
	err = s.withState(ctx, func(session db.Session, known *state) error {
		if isFinished = known.IsFinished; s.isMasked(known) {
			with = s.forMaskedCopy(with)
		}

		_, _, err := s.handover(ctx, session, known)
		return cmp.Or(err, s.requireSealed(ctx, known.switching))
	})

	switch {
	case err != nil:
	case isFinished: // the slot may still be there
		mismatches, err = s.CompareSchemas(ctx)
	default:
		mismatches, err = s.handOver(ctx, with)
	}

	if err != nil {
		return nil, err
	}

	return mismatches, s.endFinished(ctx)
}

// endFinished leaves alone a new sync that has got the same name while this process was frozen.
func (s *Sync) endFinished(ctx context.Context) error {
	return s.withState(ctx, func(session db.Session, known *state) error {
		if !known.IsFinished {
			return nil
		}

		if err := s.endKnown(ctx, session, known, true, true); err != nil {
			return err
		}

		return s.bequeathState(ctx, session)
	})
}

func (s *Sync) handOver(ctx context.Context, with Finishing) ([]db.Mismatch, error) {
	if _, err := s.undoEarlierSwitch(ctx); err != nil {
		return nil, err
	}

	if err := s.Prepare(ctx, with.OnStep); err != nil {
		return nil, err
	}

	if _, err := with.Drain(ctx); err != nil {
		return nil, err
	}

	if err := with.requireSilence(ctx); err != nil {
		return nil, err
	}

	if err := s.withTerm(ctx, func(r *run) error { return r.buildSchema(ctx, with) }); err != nil {
		return nil, err
	}

	if err := with.Verify(ctx); err != nil {
		return nil, err
	}

	return s.sealTarget(ctx, with)
}

// buildSchema does the slow work on the target's schema. Nothing follows the source meanwhile.
func (r *run) buildSchema(ctx context.Context, with Finishing) error {
	if err := r.requirePlanned(ctx, r.session, r.state, with); err != nil {
		return err
	}

	finisher, handover, err := r.handover(ctx, r.session, r.state)
	if err != nil {
		return err
	}

	_, err = r.runEarlySteps(ctx, finisher, handover, with.OnStep)
	return err
}

// requirePlanned refuses the differences that no step removes, if the schemas must be equal.
func (s *Sync) requirePlanned(ctx context.Context, session db.Session, known *state, with Finishing) error {
	if !with.NeedsEqualSchemas {
		return nil
	}

	mismatches, err := s.compareSchemas(ctx, session, known)
	if err != nil {
		return err
	}

	return with.requireEqual(Unplanned(mismatches))
}

// sealTarget runs the final steps and marks the sync as finished. Both have one term, so no run can undo a step in between.
func (s *Sync) sealTarget(ctx context.Context, with Finishing) (mismatches []db.Mismatch, err error) {
	if err := with.requireSilence(ctx); err != nil {
		return nil, err
	}

	err = s.withTerm(ctx, func(r *run) error {
		if mismatches, err = r.runAllSteps(ctx, with.OnStep); err == nil {
			err = cmp.Or(r.requireSilentLog(ctx, with), with.requireEqual(mismatches))
		}

		if err == nil {
			return r.markFinished(ctx)
		}

		// Scheduled events and expiry must not change the rows until the next run.
		undoErr := r.reload(ctx)
		if undoErr == nil {
			undoErr = r.undoFinalSteps(ctx)
		}

		if undoErr != nil && len(r.undo) > 0 {
			r.Log.Warn("triggers, events or expiry may be active in the target until the sync or this command runs again", "error", undoErr)
		}

		return err
	})
	return mismatches, err
}

// withTerm calls a function with a run that has fenced all others.
func (s *Sync) withTerm(ctx context.Context, use func(*run) error) error {
	return s.withTermOf(ctx, Job{Owner: Owner{ID: rand.Text()}}, use)
}

func (s *Sync) withTermOf(ctx context.Context, job Job, use func(*run) error) error {
	return s.withState(ctx, func(_ db.Session, known *state) error {
		if known.IsFinished {
			return s.errAlreadyFinished()
		}

		if job.Yields && known.owner.ID != job.Owner.ID {
			return errOtherOwner
		}

		r := &run{Sync: s, Job: job, state: known}
		defer r.closeSession()

		if err := r.takeUnfinished(ctx); err != nil {
			return err
		}

		return use(r)
	})
}

// takeUnfinished is takeTerm for a run that is going to write. The previous owner may have finished the sync just before the claim.
func (r *run) takeUnfinished(ctx context.Context) error {
	if err := r.takeTerm(ctx); err != nil || !r.IsFinished {
		return err
	}

	return r.errAlreadyFinished()
}

// markFinished stops each later run.
func (r *run) markFinished(ctx context.Context) error {
	r.IsFinished, r.unsaved[undoItem] = true, nil
	r.removeAudits()
	return r.commit(ctx, 0)
}

func (f Finishing) requireEqual(mismatches []db.Mismatch) error {
	if f.NeedsEqualSchemas && len(mismatches) > 0 {
		return fault.Permanent(&SchemaError{mismatches}, "")
	}

	return nil
}
