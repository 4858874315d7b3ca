package pipeline

import (
	"context"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/flow/throttle"
	"github.com/mqbridge/mqb/internal/step/joined"
	"github.com/mqbridge/mqb/internal/step/sparecpu"
	"github.com/mqbridge/mqb/message"
)

// pureStep is a middleware that only computes, and does so in a turn of its route.
type pureStep struct {
	connectors.Middleware
	share *sparecpu.Share
}

// CPUShare is the part of a node's CPUs that belongs to one route.
type CPUShare = sparecpu.Share

// InTurns marks a middleware that has declared itself pure. One whose methods contradict that stays as it is.
func InTurns(middleware connectors.Middleware, share *CPUShare) connectors.Middleware {
	switch middleware.(type) {
	case connectors.Holder, connectors.Settler, connectors.Answerer, throttle.Pacer:
		return middleware
	}

	return &pureStep{middleware, share}
}

// Process takes a turn for this step alone. See heldTurn for several.
func (s *pureStep) Process(ctx context.Context, batch *message.Batch) error {
	s.share.Take(ctx)
	defer s.share.Release()

	return s.Middleware.Process(ctx, batch)
}

// JoinedStep implements joined.Joiner. Its caller holds the turn.
func (s *pureStep) JoinedStep() joined.Step { return joined.StepOf(s.Middleware) }

// beginsPure reports whether a chain has a first step, and that is pure.
func beginsPure(chain []connectors.Middleware) bool {
	if len(chain) == 0 {
		return false
	}

	_, isPure := chain[0].(*pureStep)
	return isPure
}

// pureShare returns the share of a chain's route, or nil unless all of its steps are pure.
func pureShare(chain []connectors.Middleware) (share *sparecpu.Share) {
	for _, middleware := range chain {
		step, isPure := middleware.(*pureStep)
		if !isPure {
			return nil
		}

		share = step.share
	}

	return share
}

// heldTurn lets a batch pass several pure steps in one turn. Its zero value holds none.
type heldTurn struct{ share *sparecpu.Share }

// takeFor takes a turn if a step needs one and none is held. It returns the step to call.
func (t *heldTurn) takeFor(ctx context.Context, middleware connectors.Middleware) connectors.Middleware {
	step, isPure := middleware.(*pureStep)
	if !isPure {
		return middleware
	}

	if t.share == nil {
		step.share.Take(ctx)
		t.share = step.share
	}

	return step.Middleware
}

func (t *heldTurn) release() {
	if t.share != nil {
		t.share.Release()
		t.share = nil
	}
}
