package replica

import (
	"cmp"
	"context"
	"log/slog"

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

// finishRun ends a sync whose source gets no more writes.
type finishRun struct {
	Source   db.Source
	Store    store
	Schema   *Schema
	Switches earlierSwitches
	Log      *slog.Logger
	// End removes a sync that is marked as finished from both sides.
	End func(context.Context) error
}

// earlierSwitches deals with what a switch has left.
type earlierSwitches interface {
	undoEarlierSwitch(ctx context.Context) (isFinished bool, err error)
	requireSealed(ctx context.Context, last switchState) error
}

// Finish makes the target a database of its own, ends the sync for good, and returns how the schemas still differ. It may be
// repeated after an error. Until its last step, the sync can also just continue.
func (f *finishRun) Finish(ctx context.Context, with Finishing) (mismatches []db.Mismatch, err error) {
	isFinished := false
	err = f.Store.withState(ctx, func(session db.Session, known *state) error {
		if isFinished = known.IsFinished; f.Schema.isMasked(known) {
			with = f.forMaskedCopy(with)
		}

		_, _, err := f.Schema.handover(ctx, session, known)
		return cmp.Or(err, f.Switches.requireSealed(ctx, known.switching))
	})

	switch {
	case err != nil:
	case isFinished: // the slot may still be there
		mismatches, err = f.Schema.CompareSchemas(ctx)
	default:
		mismatches, err = f.handOver(ctx, with)
	}

	if err != nil {
		return nil, err
	}

	return mismatches, f.End(ctx)
}

func (f *finishRun) handOver(ctx context.Context, with Finishing) ([]db.Mismatch, error) {
	if _, err := f.Switches.undoEarlierSwitch(ctx); err != nil {
		return nil, err
	}

	if err := f.Schema.Prepare(ctx, with.OnStep); err != nil {
		return nil, err
	}

	if _, err := with.Drain(ctx); err != nil {
		return nil, err
	}

	if err := with.requireSilence(ctx); err != nil {
		return nil, err
	}

	if err := f.Store.withTerm(ctx, func(term *tenure) error { return f.Schema.buildSchema(ctx, term, with) }); err != nil {
		return nil, err
	}

	if err := with.Verify(ctx); err != nil {
		return nil, err
	}

	return f.sealTarget(ctx, with)
}

// buildSchema does the slow work on the target's schema. Nothing follows the source meanwhile.
func (s *Schema) buildSchema(ctx context.Context, term *tenure, with Finishing) error {
	if err := s.requirePlanned(ctx, term.session, term.state, with); err != nil {
		return err
	}

	finisher, handover, err := s.handover(ctx, term.session, term.state)
	if err != nil {
		return err
	}

	_, err = runEarlySteps(ctx, term.session, finisher, handover, with.OnStep)
	return err
}

// requirePlanned refuses the differences that no step removes, if the schemas must be equal.
func (s *Schema) requirePlanned(ctx context.Context, session db.Session, known *state, with Finishing) error {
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
func (f *finishRun) sealTarget(ctx context.Context, with Finishing) (mismatches []db.Mismatch, err error) {
	if err := with.requireSilence(ctx); err != nil {
		return nil, err
	}

	err = f.Store.withTerm(ctx, func(term *tenure) error {
		if mismatches, err = f.Schema.runAllSteps(ctx, term, with.OnStep); err == nil {
			err = cmp.Or(f.requireSilentLog(ctx, term, with), with.requireEqual(mismatches))
		}

		if err == nil {
			return term.markFinished(ctx)
		}

		// Scheduled events and expiry must not change the rows until the next run.
		undoErr := term.reload(ctx)
		if undoErr == nil {
			undoErr = undoFinalSteps(ctx, term)
		}

		if undoErr != nil && len(term.state.undo) > 0 {
			f.Log.Warn("triggers, events or expiry may be active in the target until the sync or this command runs again", "error", undoErr)
		}

		return err
	})
	return mismatches, err
}

func (f Finishing) requireEqual(mismatches []db.Mismatch) error {
	if f.NeedsEqualSchemas && len(mismatches) > 0 {
		return fault.Permanent(&SchemaError{mismatches}, "")
	}

	return nil
}
