package replica

import (
	"context"

	"github.com/mqbridge/mqb/internal/db"
)

// addWitness adds the evidence for all that was read so far to the items of a commit.
func (s *Sync) addWitness(ctx context.Context, slot string, items map[string][]byte) error {
	prover, ok := s.Source.(db.Prover)
	if !ok {
		return nil
	}

	evidence, err := prover.Witness(ctx)
	if err == nil && evidence != "" {
		items[witnessItem] = encode(witness{Slot: slot, Evidence: evidence})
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

	if err := c.owner.sync.addWitness(ctx, c.slot, items); err != nil {
		return err
	}

	return c.owner.term.commitIn(ctx, session, c.term, items)
}

// needsWitnessFirst reports whether evidence must be stored before its rows, since the target keeps them without a commit.
func (s *Sync) needsWitnessFirst() bool {
	_, isProver := s.Source.(db.Prover)
	return isProver && !s.Target.Traits().IsAtomic
}

func (c *copier) witnessed(session db.Session, rows db.Rows) db.Rows {
	if !c.owner.sync.needsWitnessFirst() {
		return rows
	}

	return witnessedRows{rows, func(ctx context.Context) error { return c.commitRows(ctx, session, map[string][]byte{}) }}
}

// witnessedRows holds rows back until their evidence is stored.
type witnessedRows struct {
	rows  db.Rows
	store func(context.Context) error
}

func (w witnessedRows) Each(ctx context.Context, each func(db.Row) error) error {
	var held chunk
	release := func() error {
		defer held.reset()

		err := w.store(ctx)
		for i := 0; err == nil && i < len(held.changes); i++ {
			err = each(held.changes[i].new)
		}

		return err
	}

	err := w.rows.Each(ctx, func(row db.Row) error {
		if held.changes = append(held.changes, change{new: held.keep(row)}); held.size() < 3*chunkBytes {
			return nil
		}

		return release()
	})
	if err != nil || len(held.changes) == 0 {
		return err
	}

	return release()
}
