package replica

import (
	"context"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/rules"
)

// A Sync builds its parts when it needs them, so they get its fields as they are then.

func (s *Sync) store() store {
	return store{Target: s.Target, Name: s.Name, Advice: s.Advice, applyExclusions: func(stored rules.Set) { s.applyExclusions(stored) }}
}

func (s *Sync) sides() sidesChecker {
	return sidesChecker{Source: s.Source, Name: s.Name, Selection: s.Selection, Advice: s.Advice}
}

// Schema returns the part that prepares, completes and compares the schema of the target.
func (s *Sync) Schema() *Schema {
	return &Schema{
		Source: s.Source, Store: s.store(), Sides: s.sides(), Placements: s.Placements, PairFinisher: s.PairFinisher,
		Choices: s.Choices, Schemas: s.Schemas, Rules: s.Rules,
	}
}

func (s *Sync) fences() *switchFences {
	return &switchFences{Source: s.Source, Store: s.store(), Sides: s.sides(), Log: s.Log, OpenOpposite: s.openOpposite}
}

func (s *Sync) openOpposite(name string) (*oppositeSync, error) {
	back, err := s.OpenOpposite(name)
	if err != nil {
		return nil, err
	}

	return &oppositeSync{
		Name: back.Name, SlotPrefix: back.slotPrefix(), Source: back.Source, Target: back.Target, Sides: back.sides(), Schema: back.Schema(), Close: back.Close,
	}, nil
}

func (s *Sync) switcher() *switchRun {
	return &switchRun{
		Source: s.Source, Store: s.store(), Sides: s.sides(), Schema: s.Schema(), Fences: s.fences(),
		Scope: s.Scope, Choices: s.Choices, Rules: s.Rules, Excluder: s.Excluder, End: s.endFinished,
		Follow: func(ctx context.Context, owner Owner, drainsAfter <-chan struct{}) error {
			return s.Run(ctx, Job{Owner: owner, Yields: true, IsChecked: true, DrainsAfter: drainsAfter})
		},
	}
}

// Finish makes the target a database of its own, and returns how the schemas still differ.
func (s *Sync) Finish(ctx context.Context, with Finishing) ([]db.Mismatch, error) {
	finisher := finishRun{Source: s.Source, Store: s.store(), Schema: s.Schema(), Switches: s.fences(), Log: s.Log, End: s.endFinished}
	return finisher.Finish(ctx, with)
}

// Switch is Finish for applications that keep running.
func (s *Sync) Switch(ctx context.Context, with Switching) error {
	return s.switcher().Switch(ctx, with)
}

// CheckSwitch returns what would stop a switch.
func (s *Sync) CheckSwitch(ctx context.Context) (SwitchObstacles, error) {
	return s.switcher().CheckSwitch(ctx)
}

// Fences returns a warning for each side that a switch may have fenced.
func (s *Sync) Fences(ctx context.Context) ([]db.Problem, error) { return s.fences().Fences(ctx) }
