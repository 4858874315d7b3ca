package replica

import (
	"context"

	"github.com/mqbridge/mqb/internal/replica/finish"
	"github.com/mqbridge/mqb/internal/replica/rules"
	"github.com/mqbridge/mqb/internal/replica/sides"
	"github.com/mqbridge/mqb/internal/replica/state"
	"github.com/mqbridge/mqb/internal/replica/switchover"
)

// store is built on each call, like the other parts, so it has the present fields of the Sync.
func (s *Sync) store() state.Store {
	return state.Store{Target: s.Target, Name: s.Name, Advice: s.Advice, ApplyExclusions: func(stored rules.Set) { s.applyExclusions(stored) }}
}

func (s *Sync) sides() sides.Checker {
	return sides.Checker{Source: s.Source, Name: s.Name, Selection: s.Selection, Advice: s.Advice}
}

// Schema returns the part that prepares, completes and compares the schema of the target.
func (s *Sync) Schema() *finish.Schema {
	return &finish.Schema{
		Source: s.Source, Store: s.store(), Sides: s.sides(), Placements: s.Placements, PairFinisher: s.PairFinisher,
		Choices: s.Choices, Schemas: s.Schemas, Rules: s.Rules,
	}
}

// Fences returns the part that looks after what switches have left.
func (s *Sync) Fences() *switchover.Fences {
	return &switchover.Fences{Source: s.Source, Store: s.store(), Sides: s.sides(), Log: s.Log, OpenOpposite: s.openOpposite}
}

func (s *Sync) openOpposite(name string) (*switchover.Opposite, error) {
	back, err := s.OpenOpposite(name)
	if err != nil {
		return nil, err
	}

	return &switchover.Opposite{
		Name: back.Name, SlotPrefix: back.slotPrefix(), Source: back.Source, Target: back.Target, Sides: back.sides(), Schema: back.Schema(), Close: back.Close,
	}, nil
}

// Switcher returns the part that moves running applications to the target.
func (s *Sync) Switcher() *switchover.Switcher {
	return &switchover.Switcher{
		Source: s.Source, Store: s.store(), Sides: s.sides(), Schema: s.Schema(), Fences: s.Fences(),
		Scope: s.Scope, Choices: s.Choices, Rules: s.Rules, Excluder: s.Excluder, End: s.endFinished,
		Follow: func(ctx context.Context, owner state.Owner, drainsAfter <-chan struct{}) error {
			return s.Run(ctx, Job{Owner: owner, Yields: true, IsChecked: true, DrainsAfter: drainsAfter})
		},
	}
}

// Finisher returns the part that makes the target a database of its own.
func (s *Sync) Finisher() *finish.Finisher {
	return &finish.Finisher{Source: s.Source, Store: s.store(), Schema: s.Schema(), Switches: s.Fences(), Log: s.Log, End: s.endFinished}
}
