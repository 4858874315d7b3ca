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
	if prover, ok := r.sync.Source.(db.Prover); ok && r.state.Position != "" {
		position, evidence, err := prover.Prove(ctx, r.state.Slot, r.state.delivered())
		if err != nil {
			return err
		}

		if position != r.state.Position {
			r.moveBack(position)
		}

		r.state.Evidence = evidence
	}

	r.state.Gap = ""
	return r.term.commit(ctx, 0)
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
	if r.term == nil || r.term.session == nil || r.term.reload(ctx) != nil {
		return
	}

	// The reset that closes the gap is noticed only if the head knows the route.
	r.state.Gap, r.state.Route, r.state.Series = gap.Error(), r.job.Owner.ID, r.job.Owner.Series
	_ = r.term.commitIn(ctx, r.term.session, r.state.term, map[string][]byte{headItem: encode(r.state.head)}) // the next run finds the gap again
}
