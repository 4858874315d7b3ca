package actors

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

// hasFixedWorkers reports whether the user has chosen the number of workers, with concurrency or the step parallel.
func hasFixedWorkers(spec *route.Spec) bool {
	return spec.SetsConcurrency() || slices.ContainsFunc(slices.Concat(spec.Input.Middlewares, spec.Output.Middlewares),
		func(m route.Middleware) bool { return m.Capabilities().Workers > 0 })
}

// openWorker is pipeline.Config.OpenWorker.
func (rt *runtime) openWorker(ctx context.Context, claim connectors.Claim) ([]connectors.Middleware, error) {
	claim.Unfenced = nil // pure steps make no calls, and the run would keep a count for each worker that it ever had

	chain, err := openMiddlewares(ctx, rt.stages, claim)
	if err != nil {
		closeChains([][]connectors.Middleware{chain})
		return nil, err
	}

	return chain, nil
}

// openChains opens the middlewares of each worker of a run.
func (rt *runtime) openChains(ctx context.Context, claim connectors.Claim) (chains [][]connectors.Middleware, err error) {
	if len(rt.stages) == 0 {
		return nil, nil
	}

	for range rt.workers {
		chain, err := openMiddlewares(ctx, rt.stages, claim)
		chains = append(chains, chain)
		if err != nil {
			closeChains(chains)
			return nil, err
		}
	}

	return chains, nil
}

// openMiddlewares opens one chain. After an error it returns what was opened.
func openMiddlewares(ctx context.Context, stages []connectors.Stage, claim connectors.Claim) (chain []connectors.Middleware, err error) {
	for _, stage := range stages {
		middleware, err := stage.Open(ctx, withOwnCalls(claim))
		if err != nil {
			return chain, fmt.Errorf("open middleware: %w", err)
		}

		if listed, ok := stage.(listedStage); ok && listed.share != nil {
			middleware = pipeline.InTurns(middleware, listed.share)
		}

		chain = append(chain, middleware)
	}

	return chain, nil
}

func closeChains(chains [][]connectors.Middleware) {
	for _, middleware := range slices.Concat(chains...) {
		_ = middleware.Close()
	}
}
