// Package finish gives the target of a sync the whole schema, and makes it a database of its own.
package finish

import (
	"cmp"
	"context"
	"log/slog"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/replica/state"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// SchemaError means that a sync was not ended, because the schemas would differ.
type SchemaError struct{ Mismatches []db.Mismatch }

func (e *SchemaError) Error() string {
	return "the schemas have " + wording.Count(len(e.Mismatches), "difference")
}

// Options has what the caller of Finish provides.
type Options struct {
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

// Finisher ends a sync whose source gets no more writes.
type Finisher struct {
	Source   db.Source
	Store    state.Store
	Schema   *Schema
	Switches Switches
	Log      *slog.Logger
	// End removes a sync that is marked as finished from both sides.
	End func(context.Context) error
}

// Switches deals with what a switch has left.
type Switches interface {
	UndoEarlierSwitch(ctx context.Context) (isFinished bool, err error)
	RequireSealed(ctx context.Context, last state.Switch) error
}

// Finish makes the target a database of its own, ends the sync for good, and returns how the schemas still differ. It may be
// repeated after an error. Until its last step, the sync can also just continue.
func (f *Finisher) Finish(ctx context.Context, with Options) (mismatches []db.Mismatch, err error) {
	isFinished := false
	err = f.Store.WithState(ctx, func(session db.Session, known *state.State) error {
		if isFinished = known.IsFinished; f.Schema.isMasked(known) {
			with = f.forMaskedCopy(with)
		}

		_, _, err := f.Schema.handover(ctx, session, known)
		return cmp.Or(err, f.Switches.RequireSealed(ctx, known.Switching))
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

func (f *Finisher) handOver(ctx context.Context, with Options) ([]db.Mismatch, error) {
	if _, err := f.Switches.UndoEarlierSwitch(ctx); err != nil {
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

	if err := f.Store.WithTerm(ctx, func(term *state.Term) error { return f.Schema.BuildSchema(ctx, term, with) }); err != nil {
		return nil, err
	}

	if err := with.Verify(ctx); err != nil {
		return nil, err
	}

	return f.sealTarget(ctx, with)
}

// sealTarget runs the final steps and marks the sync as finished. Both have one term, so no run can undo a step in between.
func (f *Finisher) sealTarget(ctx context.Context, with Options) (mismatches []db.Mismatch, err error) {
	if err := with.requireSilence(ctx); err != nil {
		return nil, err
	}

	err = f.Store.WithTerm(ctx, func(term *state.Term) error {
		if mismatches, err = f.Schema.RunAllSteps(ctx, term, with.OnStep); err == nil {
			err = cmp.Or(f.requireSilentLog(ctx, term, with), with.RequireEqual(mismatches))
		}

		if err == nil {
			return term.MarkFinished(ctx)
		}

		// Scheduled events and expiry must not change the rows until the next run.
		undoErr := term.Reload(ctx)
		if undoErr == nil {
			undoErr = UndoFinalSteps(ctx, term)
		}

		if undoErr != nil && len(term.State.Undo) > 0 {
			f.Log.Warn("triggers, events or expiry may be active in the target until the sync or this command runs again", "error", undoErr)
		}

		return err
	})
	return mismatches, err
}

func (f Options) RequireEqual(mismatches []db.Mismatch) error {
	if f.NeedsEqualSchemas && len(mismatches) > 0 {
		return fault.Permanent(&SchemaError{mismatches}, "")
	}

	return nil
}
