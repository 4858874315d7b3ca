package pipeline

import (
	"context"
	"slices"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/step/sparecpu"
)

const (
	// costlyBatch is the least time in the steps that pays for passing a batch to another CPU.
	costlyBatch = 250 * time.Microsecond
	// idleWorkerTime is how long an added worker stays at least without a batch. It stays twice as long at most.
	idleWorkerTime = 5 * time.Second
)

// workerPool has the chains of a run's workers, and decides how many may be busy. One goroutine uses it.
type workerPool struct {
	// chains begins with those of Config.Middlewares. The pool has opened the others, and closes them.
	chains []workerChain
	given  int
	// width is how many chains may be busy.
	width, busy int

	// The others are for a pool that adds workers. share is nil if it doesn't.
	share    *sparecpu.Share
	open     func(context.Context, connectors.Claim) ([]connectors.Middleware, error)
	claim    *connectors.Claim
	needed   int              // the chains from this one on have been idle since the last trim
	nextTrim <-chan time.Time // nil without added workers
}

type workerChain struct {
	steps  []connectors.Middleware
	isBusy bool
}

// newWorkerPool returns nil if the run never has more than one worker.
func newWorkerPool(cfg *Config) *workerPool {
	var share *sparecpu.Share
	if len(cfg.Middlewares) == 1 && cfg.OpenWorker != nil && cfg.Aside == nil { // an Aside calls the coordinator between steps
		share = pureShare(cfg.Middlewares[0])
	}

	if share == nil && len(cfg.Middlewares) < 2 {
		return nil
	}

	p := &workerPool{given: len(cfg.Middlewares), width: len(cfg.Middlewares), share: share, open: cfg.OpenWorker, claim: &cfg.Claim}
	for _, steps := range cfg.Middlewares {
		p.chains = append(p.chains, workerChain{steps: steps})
	}

	return p
}

// admits reports whether another batch may begin, if so many haven't been passed on yet. The bound lets a slow
// batch or a slow writer stop the reader (invariant 8). It leaves room for workers that overtake the first batch.
func (p *workerPool) admits(queued int) bool {
	switch {
	case p.busy >= p.width:
		return false
	case p.share == nil:
		return queued <= p.width
	}

	return queued < 3*p.width-2
}

// take returns the first idle chain, so that the last ones stay idle if they aren't needed.
func (p *workerPool) take() (worker int) {
	worker = slices.IndexFunc(p.chains, func(chain workerChain) bool { return !chain.isBusy })
	p.chains[worker].isBusy, p.needed = true, max(p.needed, worker+1)
	p.busy++

	return worker
}

func (p *workerPool) put(worker int) {
	p.chains[worker].isBusy = false
	p.busy--
}

// adapt changes the width after a batch, which took inSteps and then waited for the writer.
// Another worker helps only if the steps are the bottleneck, and the route can get another CPU. One worker
// may wait for a turn, since the route would otherwise lose a CPU to its neighbors after each batch.
func (p *workerPool) adapt(ctx context.Context, inSteps, forWriter time.Duration, isBatchWaiting bool) {
	switch {
	case p.share == nil:
	case inSteps < costlyBatch || forWriter > inSteps || p.share.Waiting() > 1:
		p.width = max(p.width-1, 1)
	case isBatchWaiting && p.share.Waiting() == 0 && p.width < p.share.CPUs() && (p.width < len(p.chains) || p.addWorker(ctx)):
		p.width++
	}
}

// addWorker reports whether it has opened another chain. The run doesn't depend on that.
func (p *workerPool) addWorker(ctx context.Context) bool {
	if p.open == nil {
		return false
	}

	steps, err := p.open(sparecpu.ForWorker(ctx), *p.claim)
	if err != nil {
		if p.open = nil; ctx.Err() == nil {
			p.claim.Log.Warn("the steps get no more workers in this run", "error", err)
		}

		return false
	}

	p.chains = append(p.chains, workerChain{steps: steps})
	if p.nextTrim == nil {
		p.nextTrim = time.After(idleWorkerTime)
	}

	return true
}

// trim closes the added workers that have been idle since the last call.
func (p *workerPool) trim() {
	p.closeFrom(max(p.needed, p.given))
	p.width, p.needed, p.nextTrim = min(p.width, len(p.chains)), 0, nil

	for worker, chain := range p.chains {
		if chain.isBusy {
			p.needed = worker + 1
		}
	}

	if len(p.chains) > p.given {
		p.nextTrim = time.After(idleWorkerTime)
	}
}

// closeFrom closes the chains from one on, which must be idle.
func (p *workerPool) closeFrom(first int) {
	closing := slices.Clone(p.chains[first:])
	p.chains = slices.Delete(p.chains, first, len(p.chains))

	for _, chain := range closing {
		for _, step := range chain.steps {
			_ = step.Close()
		}
	}
}
