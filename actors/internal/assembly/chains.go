package assembly

import (
	"context"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/actors/pipeline"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

// isPure reports whether a step declares that it is pure, and nothing that contradicts it.
func isPure(c route.MiddlewareCapabilities) bool {
	return c.Pure && !c.Remembers && !c.Stateful && !c.Serial && !c.CallsOut && c.Shape != route.ShapeHold
}

// OpenWorker is pipeline.Config.OpenWorker.
func (rt *Runtime) OpenWorker(ctx context.Context, claim connectors.Claim) ([]connectors.Middleware, error) {
	claim.Unfenced = nil // pure steps make no calls, and the run would keep a count for each worker that it ever had

	chain, err := openMiddlewares(ctx, rt.Stages, claim)
	if err != nil {
		CloseChains([][]connectors.Middleware{chain})
		return nil, err
	}

	return chain, nil
}

// OpenChains opens the middlewares of each worker of a run.
func (rt *Runtime) OpenChains(ctx context.Context, claim connectors.Claim) (chains [][]connectors.Middleware, err error) {
	if len(rt.Stages) == 0 {
		return nil, nil
	}

	for range rt.workers {
		chain, err := openMiddlewares(ctx, rt.Stages, claim)
		chains = append(chains, chain)
		if err != nil {
			CloseChains(chains)
			return nil, err
		}
	}

	return chains, nil
}

// openMiddlewares opens one chain. After an error it returns what was opened.
func openMiddlewares(ctx context.Context, stages []connectors.Stage, claim connectors.Claim) (chain []connectors.Middleware, err error) {
	for _, stage := range stages {
		middleware, err := stage.Open(ctx, WithOwnCalls(claim))
		if err != nil {
			return chain, fmt.Errorf("open step: %w", err)
		}

		if listed, ok := stage.(ListedStage); ok && listed.share != nil {
			middleware = pipeline.InTurns(middleware, listed.share)
		}

		chain = append(chain, middleware)
	}

	return chain, nil
}

// CloseChains closes the chains that no pipeline has taken over.
func CloseChains(chains [][]connectors.Middleware) {
	for _, middleware := range slices.Concat(chains...) {
		_ = middleware.Close()
	}
}
