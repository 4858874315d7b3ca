package replica

import (
	"context"

	"github.com/mqbridge/mqb/internal/db"
)

// addWitness adds the evidence for all that was read so far to the items of a commit.
func (c *copier) addWitness(ctx context.Context, items map[string][]byte) error {
	prover, ok := c.owner.Source.(db.Prover)
	if !ok {
		return nil
	}

	evidence, err := prover.Witness(ctx)
	if err == nil && evidence != "" {
		items[witnessItem] = encode(witness{Slot: c.slot, Evidence: evidence})
	}

	return err
}

// commitRows commits copied rows with their evidence. Sessions take turns, so that older evidence never replaces newer.
func (c *copier) commitRows(ctx context.Context, session db.Session, items map[string][]byte) error {
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}

	if err := c.addWitness(ctx, items); err != nil {
		return err
	}

	return c.owner.commitIn(ctx, session, c.term, items)
}
