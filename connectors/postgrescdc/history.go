package postgrescdc

import (
	"context"

	"github.com/mqbridge/mqb/internal/db/postgres/capture"
)

// proveHistory checks that the server still has all that the output has got up to a position, and updates that.
func (s *session) proveHistory(ctx context.Context, from *position) (err error) {
	if from.Timeline != 0 && from.Last == (capture.Transaction{}) { // an earlier release stored only the timeline
		from.Copied.Until = from.readUntil()
	}

	from.lsn, from.History, err = capture.Prove(ctx, s.conn, s.logOptions(from.lsn), from.History)
	if from.backfill == nil {
		from.Copied = capture.Witness{}
	}

	return s.slotError("check", err)
}

// witnessCopy makes the position cover the rows of the latest view. It uses the connection of the proof, and
// so fails if they may come from another server.
func (r *reader) witnessCopy(ctx context.Context) error {
	if r.config.Consume == "snapshot" {
		return nil
	}

	witness, err := r.next.Copied.Renew(ctx, r.session.conn)
	if err != nil {
		return r.wrapError("mark the log", err)
	}

	r.next.Copied = witness
	return nil
}
