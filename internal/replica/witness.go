package replica

import (
	"context"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/inbox"
	"github.com/mqbridge/mqb/internal/replica/state"
)

// addWitness adds the evidence for all that was read so far to the items of a commit.
func (s *Sync) addWitness(ctx context.Context, slot string, items map[string][]byte) error {
	prover, ok := s.Source.(db.Prover)
	if !ok {
		return nil
	}

	evidence, err := prover.Witness(ctx)
	if err == nil && evidence != "" {
		items[state.WitnessItem] = state.Encode(state.Witness{Slot: slot, Evidence: evidence})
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

	return c.owner.term.CommitIn(ctx, session, c.term, items)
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
	var held inbox.Chunk
	release := func() error {
		defer held.Reset()

		err := w.store(ctx)
		for i := 0; err == nil && i < len(held.Changes); i++ {
			err = each(held.Changes[i].New)
		}

		return err
	}

	err := w.rows.Each(ctx, func(row db.Row) error {
		if held.Changes = append(held.Changes, inbox.Change{New: held.Keep(row)}); held.Size() < 3*inbox.ChunkBytes {
			return nil
		}

		return release()
	})
	if err != nil || len(held.Changes) == 0 {
		return err
	}

	return release()
}

// commitProven commits the head if the source still has all that the target has got.
func (r *run) commitProven(ctx context.Context) error {
	if prover, ok := r.sync.Source.(db.Prover); ok && r.state.Position != "" {
		position, evidence, err := prover.Prove(ctx, r.state.Slot, r.state.Delivered())
		if err != nil {
			return err
		}

		if position != r.state.Position {
			r.moveBack(position)
		}

		r.state.Evidence = evidence
	}

	r.state.Gap = ""
	return r.term.Commit(ctx, 0)
}

// moveBack forgets the places in a part of the log that the source has lost, and that had no changes.
func (r *run) moveBack(position db.Position) {
	r.state.Position, r.state.Until, r.state.GoneAt = position, "", ""
	if r.state.Rewind != "" && r.sync.Source.HasReached(r.state.Rewind, position) {
		r.state.Rewind = position
	}
}

// storeGap tells the commands that read the state why the run has stopped.
func (r *run) storeGap(ctx context.Context, gap error) {
	if r.term == nil || r.term.Session == nil || r.term.Reload(ctx) != nil {
		return
	}

	// The reset that closes the gap is noticed only if the head knows the route.
	r.state.Gap, r.state.Route, r.state.Series = gap.Error(), r.job.Owner.ID, r.job.Owner.Series
	_ = r.term.CommitIn(ctx, r.term.Session, r.state.Term, map[string][]byte{state.HeadItem: state.Encode(r.state.Head)}) // the next run finds the gap again
}
