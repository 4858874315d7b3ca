package pipeline

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

// settleTimeout limits a call of Settle that a later one can make up for.
const settleTimeout = 2 * time.Second

// settler tells the source the durable position, outside of the write path and at most
// once per settleInterval. It only gets positions that a committer made durable
// (invariant 2).
type settler struct {
	settle   func(ctx context.Context, position message.Position) error
	isPrompt bool // the source waits for it, so don't pause between two calls
	failures *failureStreak
	mu       sync.Mutex
	position message.Position
	pending  bool
	wake     chan struct{} // has one slot
	failing  bool          // the last call failed; only one goroutine calls at a time
}

// settle tells the middlewares that need to know, then the source.
func (r *run) settle(ctx context.Context, position message.Position) (err error) {
	defer panics.Recover(func(bug error) { err = bug; r.abort(bug) })

	for _, middleware := range r.settlers() {
		if err := middleware.Settle(ctx, position); err != nil {
			return err
		}
	}

	if r.Aside != nil {
		return r.Aside.settle(ctx, r.Reader, position)
	}

	return r.Reader.Settle(ctx, position)
}

// settleEnd settles an input at whose end the run exits. No later run would make up for a failure, so it
// retries for give_up_after, and then fails. A drain ends it without an error.
func (r *run) settleEnd(ctx context.Context) (isFinished bool, _ error) {
	trying, cancel := context.WithTimeout(ctx, max(r.Claim.Spec.GiveUpAfter, settleTimeout))
	defer cancel()
	trying, stop := r.stopOnDrain(trying)
	defer stop()

	var err error
	for {
		failure := r.finishReader(trying)
		if failure == nil {
			return true, nil
		}

		if err == nil || trying.Err() == nil { // the deadline says less than an earlier error
			err = cause.At(cause.Input, fmt.Errorf("the records are written, but not acknowledged to the input: %w", failure))
		}

		// A new run can reconnect and settle a position. From a queue, it would write the records again.
		class := connectors.Classify(failure)
		canRetry := class == connectors.ClassRetryable || class == connectors.ClassConnection && r.Unpositioned
		if !canRetry && trying.Err() == nil {
			return false, err
		}

		if wait.Sleep(trying, settleInterval) != nil {
			break
		}
	}

	if wait.IsClosed(r.Drain) || ctx.Err() != nil {
		r.settler.settlePending(context.WithoutCancel(ctx), r.Claim.Log)
		return false, ctx.Err()
	}

	return false, connectors.Permanent(err, "")
}

// finishReader settles the queued position, and waits until all settlements have taken effect.
func (r *run) finishReader(ctx context.Context) error {
	if position, ok := r.settler.takePending(); ok {
		if err := r.settle(ctx, position); err != nil {
			r.settler.restorePending(position)
			return err
		}
	}

	return connectors.Finish(ctx, r.Reader)
}

// settlers returns the middlewares that have to know what is durable.
func (r *run) settlers() (out []connectors.Settler) {
	chains := r.Middlewares
	if r.Output != nil {
		r.Output.walk(func(b *Branch) { chains = append(slices.Clip(chains), b.Middlewares) })
	}

	for _, middleware := range slices.Concat(chains...) {
		if s, ok := middleware.(connectors.Settler); ok {
			out = append(out, s)
		}
	}

	return out
}

// markDurable queues position p for the source.
func (s *settler) markDurable(position message.Position) {
	s.mu.Lock()
	s.position, s.pending = position, true
	s.mu.Unlock()
	wait.Wake(s.wake)
}

func (s *settler) takePending() (message.Position, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	position, ok := s.position, s.pending
	s.pending = false
	return position, ok
}

// restorePending queues p again after a failed call, unless a later position is queued.
func (s *settler) restorePending(position message.Position) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.pending {
		s.position, s.pending = position, true
	}
}

// settleLoop waits at the gate, unless the source would deliver the durable records again meanwhile.
func (s *settler) settleLoop(ctx context.Context, gate func() error, log *slog.Logger) {
	for wait.For(ctx, s.wake) == nil {
		// If the lease returns just after the gate has given up, the run continues. So this loop must too.
		isOpen := s.isPrompt || gate() == nil
		if !isOpen || !s.settlePending(ctx, log) {
			wait.Wake(s.wake)
		} else if s.isPrompt {
			continue
		}

		if wait.Sleep(ctx, settleInterval) != nil {
			return
		}
	}
}

// settlePending settles the queued position and reports whether none is left. After an
// error, the position stays queued; the source loses nothing by knowing an older one.
// Only the first error in a row is logged.
func (s *settler) settlePending(ctx context.Context, log *slog.Logger) bool {
	position, ok := s.takePending()
	if !ok {
		return true
	}

	try, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	err := s.settle(try, position)
	if s.isPrompt { // other sources keep delivering without it
		s.failures.note(err)
	}

	if err == nil {
		s.failing = false
		return true
	}

	s.restorePending(position)
	if ctx.Err() == nil && !s.failing {
		s.failing = true
		log.Warn("position not acknowledged to the source, retrying", "error", err)
	}

	return false
}
