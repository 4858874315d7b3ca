package db

import "context"

// Evidence tells one history of a log from another that has the same positions, as after a failover or a restore.
// It is printable text that only its source understands.
type Evidence string

// Delivered says what a target has got from a source.
type Delivered struct {
	// Position is the furthest one that was committed.
	Position Position
	// Evidence is the last one up to Position, from an Event or from Prove. It is empty after Source.Start, and
	// for the position of a release that stored none.
	Evidence Evidence
	// Copied is the last result of Witness, if there is one. Copied rows can be ahead of Position.
	Copied Evidence
}

// Prover is a Source that notices when its log has another history.
type Prover interface {
	// Prove returns fault.ErrGap unless the source still has all that was delivered. Each run calls it before it
	// copies or follows, and stores the results. The position is the same, or an earlier one after the same changes.
	Prove(ctx context.Context, slot string, delivered Delivered) (Position, Evidence, error)
	// Witness returns evidence of all transactions that are visible now, or "". It is called after rows were
	// copied, and before they are committed.
	Witness(ctx context.Context) (Evidence, error)
}
