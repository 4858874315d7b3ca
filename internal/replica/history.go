package replica

import (
	"context"

	"github.com/mqbridge/mqb/internal/db"
)

// witness is the item with the evidence for copied rows. A new start has another slot, which makes it void.
type witness struct {
	Slot     string      `json:"slot"`
	Evidence db.Evidence `json:"evidence"`
}

func (s *state) delivered() db.Delivered {
	delivered := db.Delivered{Position: s.Position, Evidence: s.Evidence}
	if s.witness.Slot == s.Slot {
		delivered.Copied = s.witness.Evidence
	}

	return delivered
}

// commitProven commits the head if the source still has all that the target has got.
func (r *run) commitProven(ctx context.Context) error {
	if prover, ok := r.Source.(db.Prover); ok && r.Position != "" {
		position, evidence, err := prover.Prove(ctx, r.Slot, r.delivered())
		if err != nil {
			return err
		}

		if position != r.Position {
			r.moveBack(position)
		}

		r.Evidence = evidence
	}

	r.Gap = ""
	return r.commit(ctx, 0)
}

// moveBack forgets the places in a part of the log that the source has lost, and that had no changes.
func (r *run) moveBack(position db.Position) {
	r.Position, r.Until, r.GoneAt = position, "", ""
	if r.Rewind != "" && r.Source.HasReached(r.Rewind, position) {
		r.Rewind = position
	}
}

// storeGap tells the commands that read the state why the run has stopped.
func (r *run) storeGap(ctx context.Context, gap error) {
	if r.session == nil || r.reload(ctx) != nil {
		return
	}

	// The reset that closes the gap is noticed only if the head knows the route.
	r.Gap, r.Route, r.Series = gap.Error(), r.Owner.ID, r.Owner.Series
	_ = r.commitIn(ctx, r.session, r.term, map[string][]byte{headItem: encode(r.head)}) // the next run finds the gap again
}
