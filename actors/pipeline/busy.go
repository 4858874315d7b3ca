package pipeline

import (
	"context"
	"time"

	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/flow/throttle"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// withThrottle lets the components of the run wait for a busy service.
func (cfg *Config) withThrottle(ctx context.Context) context.Context {
	input := cfg.Claim.Spec.InputCapabilities()

	return throttle.WithRun(ctx, &throttle.Run{
		Gauge: &cfg.Stats.throttle, Log: cfg.Claim.Log, Limit: cfg.Claim.Spec.BusyLimit(), Drain: cfg.Drain,
		HasCallers: input.Callers && input.Resume != route.ResumeNever,
	})
}

// HeldBackBy returns the limiter or the busy service that holds the partition back, or a zero Cause.
func (s *Stats) HeldBackBy() cause.Cause { return s.throttle.Cause() }

// expectedWait returns how long a service may stay busy before the status shows its error. A quota often lasts a minute.
func expectedWait(err error) time.Duration {
	switch {
	case !throttle.IsBusy(err):
		return 0
	case cause.Of(err).Kind == cause.Overloaded:
		return fault.PauseOf(err) + cause.HangsAfter
	}

	return fault.PauseOf(err)
}

// commitWritten commits the messages before end, while the others wait for a busy service. That may take long,
// and a crash would repeat the whole batch. Dead letters are written only after their batch, so they prevent it.
func (c *deferredCommitter) commitWritten(ctx context.Context, batch *message.Batch, end int) error {
	for continuesRecord(batch, end) {
		end--
	}

	if more := int64(end) - c.committedRows; more > 0 && batch.Positions != nil && len(*c.batchLetters) == 0 {
		c.written.add(tally{read: more, rows: more})
		c.advance(batch.PositionAfter(end - 1))
		c.committedRows = int64(end)
	}

	return c.commit(ctx)
}

// withoutCommitted removes what commitWritten has counted from the tally of the current batch.
func (c *deferredCommitter) withoutCommitted(counts tally) tally {
	counts.add(tally{read: -c.committedRows, rows: -c.committedRows})
	c.committedRows = 0

	return counts
}
