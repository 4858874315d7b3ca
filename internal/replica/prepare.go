package replica

import (
	"context"

	"github.com/mqbridge/mqb/internal/db"
)

// findPreparer returns nil unless there is work for the whole schema.
func (s *Schema) findPreparer(ctx context.Context, session db.Session, known *state) (db.Preparer, db.Handover, error) {
	if !s.Choices.IsFull() || known.IsFinished {
		return nil, db.Handover{}, nil
	}

	finisher, handover, err := s.handover(ctx, session, known)
	preparer, _ := finisher.(db.Preparer)
	return preparer, handover, err
}

// checkSchema returns what would keep the schemas from becoming equal. That doesn't stop a sync which has begun with this goal.
func (s *Schema) checkSchema(ctx context.Context, session db.Session, known *state) ([]db.Problem, error) {
	preparer, handover, err := s.findPreparer(ctx, session, known)
	if err != nil || preparer == nil {
		return nil, err
	}

	problems, err := preparer.CheckSchema(ctx, session, handover)
	for i := range problems {
		problems[i].StopsMove = true
		problems[i].IsWarning = problems[i].IsWarning || known.Position != "" && known.choices.IsFull()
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

	known, err := loadState(ctx, session)
	if err != nil {
		return err
	}

	preparer, handover, err := s.findPreparer(ctx, session, known)
	if err != nil || preparer == nil {
		return err
	}

	if _, err := s.Sides.requireSides(ctx, session, known, s.Sides.ownedTables(known), nextIntent(known)); err != nil {
		return err
	}

	steps, err := preparer.PreparingSteps(ctx, session, handover)
	if err != nil {
		return err
	}

	return use(session, steps)
}
