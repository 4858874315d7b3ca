package pipeline

import (
	"context"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
)

// load is what a run has written for a LoadWriter. The position stays at the beginning of the
// load until all rows are committed with it. If the run ends earlier, the next one starts the load again.
type load struct {
	writer connectors.LoadWriter
	end    message.Position
	tally  tally
}

// add takes the records of a transaction whose rows were written. The goroutine that commits
// calls it, and the writer loop waits for that goroutine before it uses the load.
func (l *load) add(open *openTxn) {
	l.tally.add(open.tally)
	l.end = open.end
}

// commitLoad makes the load visible at the end of the input. All transactions were flushed.
func (c *txCommitter) commitLoad(ctx context.Context) error {
	if c.load.end.IsZero() { // nothing was read
		return nil
	}

	if err := c.out.Claim.Gate(); err != nil {
		return err
	}

	next := c.record.stored
	next.Position, next.Verdicts = c.load.end, c.record.verdictsAfter(c.load.end)
	next.Version++
	swap := connectors.Swap{Key: c.out.Claim.Key, Expected: c.record.stored.Version, Record: next}
	if err := watchedCall(&c.out.Stats.watches.output, func() error { return c.load.writer.CommitLoad(ctx, swap) }); err != nil {
		return err
	}

	c.record.stored = next
	c.out.Stats.Unresumable.Store(false)
	c.record.dropPassedVerdicts(c.load.end)
	c.out.Stats.countDurable(c.load.tally)
	c.record.announceCommit(next)
	c.load.tally, c.load.end = tally{}, message.Position{}
	return nil
}
