package finish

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
	"github.com/mqbridge/mqb/internal/replica/sides"
	"github.com/mqbridge/mqb/internal/replica/state"
)

// Schema gives the target the whole schema of the source: some of it before the copy, and the rest at the end.
type Schema struct {
	Source db.Source
	Store  state.Store
	Sides  sides.Checker
	// Placements returns the selected tables as they are now.
	Placements func(context.Context) ([]db.Placement, error)
	// PairFinisher hands the source over to a target of another system. It may be nil.
	PairFinisher db.Finisher

	Choices db.Choices
	Schemas map[string]string
	Rules   rules.Settings
}

// handover describes the sync as it is now, and finds the Finisher of its systems.
func (s *Schema) handover(ctx context.Context, session db.Session, known *state.State) (db.Finisher, db.Handover, error) {
	if known.Rules.HasFilters() {
		return nil, db.Handover{}, s.FiltersError()
	}

	s.Store.ApplyExclusions(known.Rules)
	placements, err := s.Placements(ctx)
	if err != nil {
		return nil, db.Handover{}, err
	}

	handover := db.Handover{Tables: placements, Schemas: s.Schemas, Owned: map[db.Name]db.OwnedTable{}, IsFull: s.Choices.IsFull(), IsMasked: s.isMasked(known)}
	for name, table := range known.Tables {
		owned := db.OwnedTable{IsCreated: table.IsCreated, IsGone: table.IsGone, Kept: table.Kept, ObsoleteIndexes: table.ObsoleteIndexes}
		if table.Live != nil {
			owned.From = table.Live.Name
		}

		handover.Owned[name] = owned
	}

	// The sync may not have seen yet that the source has dropped an index.
	for _, placement := range placements {
		if owned, table := handover.Owned[placement.Name], known.Tables[placement.Name]; table != nil && table.Live != nil {
			facts := state.TargetFacts{IsCreated: owned.IsCreated, ObsoleteIndexes: slices.Clone(owned.ObsoleteIndexes)}
			facts.NoteObsolete(db.Diff(table.Live, placement.From))
			owned.ObsoleteIndexes = facts.ObsoleteIndexes
			handover.Owned[placement.Name] = owned
		}
	}

	if err := sides.DisownTaken(ctx, session, handover.Owned); err != nil {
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
	err = s.Store.WithState(ctx, func(session db.Session, known *state.State) error {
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
	err = s.Store.WithState(ctx, func(session db.Session, known *state.State) error {
		mismatches, err = s.compareSchemas(ctx, session, known)
		if known.IsFinished {
			unplan(mismatches)
		}

		return err
	})
	return mismatches, err
}

func (s *Schema) compareSchemas(ctx context.Context, session db.Session, known *state.State) ([]db.Mismatch, error) {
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

// BuildSchema does the slow work on the target's schema. Nothing follows the source meanwhile.
func (s *Schema) BuildSchema(ctx context.Context, term *state.Term, with Options) error {
	if err := s.RequirePlanned(ctx, term.Session, term.State, with); err != nil {
		return err
	}

	finisher, handover, err := s.handover(ctx, term.Session, term.State)
	if err != nil {
		return err
	}

	_, err = runEarlySteps(ctx, term.Session, finisher, handover, with.OnStep)
	return err
}

// RequirePlanned refuses the differences that no step removes, if the schemas must be equal.
func (s *Schema) RequirePlanned(ctx context.Context, session db.Session, known *state.State, with Options) error {
	if !with.NeedsEqualSchemas {
		return nil
	}

	mismatches, err := s.compareSchemas(ctx, session, known)
	if err != nil {
		return err
	}

	return with.RequireEqual(Unplanned(mismatches))
}

// runEarlySteps runs the steps after which the sync can still follow, and returns the others.
func runEarlySteps(ctx context.Context, session db.Session, finisher db.Finisher, handover db.Handover, onStep func(string)) (final []db.Step, err error) {
	early, final, err := planSteps(ctx, session, finisher, handover)
	if err != nil {
		return nil, err
	}

	return final, runSteps(ctx, session, early, onStep)
}

// RunAllSteps makes the target ready for applications, and returns how the schemas still differ. Unless the sync ends,
// its next run undoes the final steps.
func (s *Schema) RunAllSteps(ctx context.Context, term *state.Term, onStep func(string)) ([]db.Mismatch, error) {
	finisher, handover, err := s.handover(ctx, term.Session, term.State)
	if err != nil {
		return nil, err
	}

	final, err := runEarlySteps(ctx, term.Session, finisher, handover, onStep)
	if err != nil {
		return nil, err
	}

	for _, step := range final {
		if step.Undo != "" {
			term.State.Undo = append(term.State.Undo, step.Undo)
		}
	}

	term.State.Unsaved[state.UndoItem] = state.Encode(term.State.Undo)
	if err := term.Commit(ctx, 0); err != nil {
		return nil, err
	}

	if err := runSteps(ctx, term.Session, final, onStep); err != nil {
		return nil, err
	}

	mismatches, err := finisher.CompareSchemas(ctx, term.Session, handover)
	unplan(mismatches)
	return mismatches, err
}

// UndoFinalSteps lets the sync follow again after a handover that didn't end. Otherwise triggers would fire on its rows.
func UndoFinalSteps(ctx context.Context, term *state.Term) error {
	if len(term.State.Undo) == 0 {
		return nil
	}

	for _, statement := range slices.Backward(term.State.Undo) {
		if err := term.Session.(db.Executor).Execute(ctx, statement); err != nil {
			return fmt.Errorf("undo a step of an interrupted finish: %w", err)
		}
	}

	term.State.Undo, term.State.Unsaved[state.UndoItem] = nil, nil
	return term.Commit(ctx, 0)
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

// findPreparer returns nil unless there is work for the whole schema.
func (s *Schema) findPreparer(ctx context.Context, session db.Session, known *state.State) (db.Preparer, db.Handover, error) {
	if !s.Choices.IsFull() || known.IsFinished {
		return nil, db.Handover{}, nil
	}

	finisher, handover, err := s.handover(ctx, session, known)
	preparer, _ := finisher.(db.Preparer)
	return preparer, handover, err
}

// Check returns what would keep the schemas from becoming equal. That doesn't stop a sync which has begun with this goal.
func (s *Schema) Check(ctx context.Context, session db.Session, known *state.State) ([]db.Problem, error) {
	preparer, handover, err := s.findPreparer(ctx, session, known)
	if err != nil || preparer == nil {
		return nil, err
	}

	problems, err := preparer.CheckSchema(ctx, session, handover)
	for i := range problems {
		problems[i].StopsMove = true
		problems[i].IsWarning = problems[i].IsWarning || known.Position != "" && known.Choices.IsFull()
	}

	return problems, err
}

// Prepare creates what the copies of the tables need from the whole schema, such as types. It may run other programs.
func (s *Schema) Prepare(ctx context.Context, onStep func(statement string)) error {
	return s.withPreparingSteps(ctx, func(session db.Session, steps []db.Step) error { return runSteps(ctx, session, steps, onStep) })
}

// IsPrepared reports whether Prepare has nothing to do. It changes nothing.
func (s *Schema) IsPrepared(ctx context.Context) (bool, error) {
	isPrepared := true
	err := s.withPreparingSteps(ctx, func(_ db.Session, steps []db.Step) error {
		isPrepared = len(steps) == 0
		return nil
	})
	return isPrepared, err
}

func (s *Schema) withPreparingSteps(ctx context.Context, use func(db.Session, []db.Step) error) error {
	if !s.Choices.IsFull() {
		return nil
	}

	session, err := s.Store.Target.Connect(ctx, 0)
	if err != nil {
		return err
	}
	defer session.Close()

	known, err := state.Load(ctx, session)
	if err != nil {
		return err
	}

	preparer, handover, err := s.findPreparer(ctx, session, known)
	if err != nil || preparer == nil {
		return err
	}

	if _, err := s.Sides.Require(ctx, session, known, s.Sides.OwnedTables(known), sides.NextIntent(known)); err != nil {
		return err
	}

	steps, err := preparer.PreparingSteps(ctx, session, handover)
	if err != nil {
		return err
	}

	return use(session, steps)
}
