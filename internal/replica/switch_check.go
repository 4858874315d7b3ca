package replica

import (
	"cmp"
	"context"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
)

// SwitchObstacles is what would stop a switch, although the sync can run.
type SwitchObstacles struct {
	// OfSwitch stops each switch, and OfReverse one with Switching.Reverses.
	OfSwitch, OfReverse []db.Problem
}

// CheckSwitch looks ahead from a sync with the whole schema, which needn't have begun. It finds nothing for a sync that
// no switch can end. It changes nothing.
func (s *switchRun) CheckSwitch(ctx context.Context) (found SwitchObstacles, err error) {
	switcher, canFence := s.Source.(db.Switcher)
	if !canFence || !s.Choices.IsFull() || len(s.Scope.Schemas) > 0 || len(s.Rules.Where)+len(s.Rules.Masks) > 0 {
		return found, nil
	}

	session, err := s.Store.Target.Connect(ctx, 0)
	if err != nil {
		return found, err
	}
	defer session.Close()

	known, err := loadState(ctx, session, rulesItem)
	if _, canStandBy := session.(db.Standby); err != nil || !canStandBy || known.rules.IsActive() {
		return found, err
	}

	tables, err := s.Schema.Placements(ctx)
	if err != nil {
		return found, err
	}

	ofFence, err := switcher.WriteFence("trial", "").Check(ctx)
	if found.OfSwitch = db.InSource(ofFence); err != nil {
		return found, err
	}

	err = s.Fences.withOpposite("", func(opposite *oppositeSync) (err error) {
		found.OfReverse, err = s.checkOpposite(ctx, opposite, session, tables)
		return err
	})
	return found, err
}

// checkOpposite returns the problems of the way back that show before the target has its whole schema.
func (s *switchRun) checkOpposite(ctx context.Context, opposite *oppositeSync, target db.Session, tables []db.Placement) ([]db.Problem, error) {
	session, err := opposite.Target.Connect(ctx, 0)
	if err != nil {
		return nil, err
	}
	defer session.Close()

	// The usual check would advise to disable the triggers that applications still need. It also doesn't know that the
	// role needs the rights of the tables' owners anyway.
	ofTriggers, triggersErr := session.(db.Standby).CheckTriggers(ctx, tables)
	ofTarget, targetErr := opposite.Target.Check(ctx, tables)
	ofTarget = slices.DeleteFunc(ofTarget, func(problem db.Problem) bool {
		return problem.SpoilsRows && len(ofTriggers) > 0 || problem.SparesOwners
	})

	ofSource, sourceErr := opposite.Source.Check(ctx, "", nil)
	if sourceErr == nil && s.Choices.IsFull() {
		var ofSchema []db.Problem
		ofSchema, sourceErr = s.Source.(db.Switcher).CheckWayBack(ctx, target)
		ofSource = append(ofSource, ofSchema...)
	}

	return reverseProblems(ofSource, append(ofTriggers, ofTarget...)), cmp.Or(sourceErr, triggersErr, targetErr)
}

// reverseProblems keeps the grave ones, and says where to fix them.
func reverseProblems(ofSource, ofTarget []db.Problem) []db.Problem {
	var inTarget, inSource db.Problems
	for _, problem := range ofSource {
		inTarget.Add(isGrave(problem), "in TARGET, as the source of the way back: "+problem.What, problem.Fix)
	}

	for _, problem := range ofTarget {
		inSource.Add(isGrave(problem), "in SOURCE, as the target of the way back: "+problem.What, problem.Fix)
	}

	return append(inTarget, db.InSource(inSource)...)
}
