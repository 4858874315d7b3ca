package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/replica/rules"
)

// Schema gives the target the whole schema of the source: some of it before the copy, and the rest at the end.
type Schema struct {
	Source db.Source
	Store  store
	Sides  sidesChecker
	// Placements returns the selected tables as they are now.
	Placements func(context.Context) ([]db.Placement, error)
	// PairFinisher hands the source over to a target of another system. It may be nil.
	PairFinisher db.Finisher

	Choices db.Choices
	Schemas map[string]string
	Rules   rules.Settings
}

// handover describes the sync as it is now, and finds the Finisher of its systems.
func (s *Schema) handover(ctx context.Context, session db.Session, known *state) (db.Finisher, db.Handover, error) {
	if known.rules.HasFilters() {
		return nil, db.Handover{}, s.errHasFilters()
	}

	s.Store.applyExclusions(known.rules)
	placements, err := s.Placements(ctx)
	if err != nil {
		return nil, db.Handover{}, err
	}

	handover := db.Handover{Tables: placements, Schemas: s.Schemas, Owned: map[db.Name]db.OwnedTable{}, IsFull: s.Choices.IsFull(), IsMasked: s.isMasked(known)}
	for name, table := range known.tables {
		owned := db.OwnedTable{IsCreated: table.IsCreated, IsGone: table.IsGone, Kept: table.Kept, ObsoleteIndexes: table.ObsoleteIndexes}
		if table.Live != nil {
			owned.From = table.Live.Name
		}

		handover.Owned[name] = owned
	}

	// The sync may not have seen yet that the source has dropped an index.
	for _, placement := range placements {
		if owned, table := handover.Owned[placement.Name], known.tables[placement.Name]; table != nil && table.Live != nil {
			facts := targetFacts{IsCreated: owned.IsCreated, ObsoleteIndexes: slices.Clone(owned.ObsoleteIndexes)}
			facts.noteObsolete(db.Diff(table.Live, placement.From))
			owned.ObsoleteIndexes = facts.ObsoleteIndexes
			handover.Owned[placement.Name] = owned
		}
	}

	if err := disownTaken(ctx, session, handover.Owned); err != nil {
		return nil, db.Handover{}, err
	}

	finisher, err := s.findFinisher(placements)
	return finisher, handover, err
}

func (s *Schema) findFinisher(placements []db.Placement) (db.Finisher, error) {
	if s.PairFinisher != nil {
		return s.PairFinisher, nil
	}

	if finisher, ok := s.Source.(db.Finisher); ok && s.isWithinSystem(placements) {
		return finisher, nil
	}

	return nil, fault.Permanent(errors.New("a sync can only be finished within PostgreSQL, MySQL or MongoDB, or from MySQL into PostgreSQL"), "run the sync with --drain, and verify it; then "+remedy.SyncInTheWay(s.Store.Advice))
}

func (s *Schema) isWithinSystem(placements []db.Placement) bool {
	return len(placements) == 0 || placements[0].From.System == s.Store.Target.Traits().System
}

// FinishingSteps returns the statements that make the target ready for applications.
func (s *Schema) FinishingSteps(ctx context.Context) (statements []string, err error) {
	err = s.Store.withState(ctx, func(session db.Session, known *state) error {
		finisher, handover, err := s.handover(ctx, session, known)
		if err != nil {
			return err
		}

		early, final, err := planSteps(ctx, session, finisher, handover)
		for _, step := range slices.Concat(early, final) {
			statements = append(statements, step.Statement)
		}

		return err
	})
	return statements, err
}

func planSteps(ctx context.Context, session db.Session, finisher db.Finisher, handover db.Handover) (early, final []db.Step, err error) {
	steps, err := finisher.FinishingSteps(ctx, session, handover)
	for _, step := range steps {
		if step.IsFinal {
			final = append(final, step)
		} else {
			early = append(early, step)
		}
	}

	return early, final, err
}

// CompareSchemas returns all differences between the schemas. It changes nothing, and doesn't disturb a running sync.
func (s *Schema) CompareSchemas(ctx context.Context) (mismatches []db.Mismatch, err error) {
	err = s.Store.withState(ctx, func(session db.Session, known *state) error {
		mismatches, err = s.compareSchemas(ctx, session, known)
		if known.IsFinished {
			unplan(mismatches)
		}

		return err
	})
	return mismatches, err
}

func (s *Schema) compareSchemas(ctx context.Context, session db.Session, known *state) ([]db.Mismatch, error) {
	finisher, handover, err := s.handover(ctx, session, known)
	if err != nil {
		return nil, err
	}

	return finisher.CompareSchemas(ctx, session, handover)
}

// unplan is for mismatches after which no step runs.
func unplan(mismatches []db.Mismatch) {
	for i := range mismatches {
		mismatches[i].IsPlanned = false
	}
}

// Unplanned returns the mismatches that remain after the finishing steps.
func Unplanned(mismatches []db.Mismatch) []db.Mismatch {
	return slices.DeleteFunc(slices.Clone(mismatches), func(mismatch db.Mismatch) bool { return mismatch.IsPlanned })
}

// runEarlySteps runs the steps after which the sync can still follow, and returns the others.
func runEarlySteps(ctx context.Context, session db.Session, finisher db.Finisher, handover db.Handover, onStep func(string)) (final []db.Step, err error) {
	early, final, err := planSteps(ctx, session, finisher, handover)
	if err != nil {
		return nil, err
	}

	return final, runSteps(ctx, session, early, onStep)
}

// runAllSteps makes the target ready for applications, and returns how the schemas still differ. Unless the sync ends,
// its next run undoes the final steps.
func (s *Schema) runAllSteps(ctx context.Context, term *tenure, onStep func(string)) ([]db.Mismatch, error) {
	finisher, handover, err := s.handover(ctx, term.session, term.state)
	if err != nil {
		return nil, err
	}

	final, err := runEarlySteps(ctx, term.session, finisher, handover, onStep)
	if err != nil {
		return nil, err
	}

	for _, step := range final {
		if step.Undo != "" {
			term.state.undo = append(term.state.undo, step.Undo)
		}
	}

	term.state.unsaved[undoItem] = encode(term.state.undo)
	if err := term.commit(ctx, 0); err != nil {
		return nil, err
	}

	if err := runSteps(ctx, term.session, final, onStep); err != nil {
		return nil, err
	}

	mismatches, err := finisher.CompareSchemas(ctx, term.session, handover)
	unplan(mismatches)
	return mismatches, err
}

// undoFinalSteps lets the sync follow again after a handover that didn't end. Otherwise triggers would fire on its rows.
func undoFinalSteps(ctx context.Context, term *tenure) error {
	if len(term.state.undo) == 0 {
		return nil
	}

	for _, statement := range slices.Backward(term.state.undo) {
		if err := term.session.(db.Executor).Execute(ctx, statement); err != nil {
			return fmt.Errorf("undo a step of an interrupted finish: %w", err)
		}
	}

	term.state.undo, term.state.unsaved[undoItem] = nil, nil
	return term.commit(ctx, 0)
}

func runSteps(ctx context.Context, session db.Session, steps []db.Step, onStep func(string)) (err error) {
	for _, step := range steps {
		onStep(step.Statement)
		if step.Run != nil {
			err = step.Run(ctx)
		} else {
			err = session.(db.Executor).Execute(ctx, step.Statement)
		}

		if err != nil {
			return err
		}

		hook.At("sync.after-step")
	}

	return nil
}
