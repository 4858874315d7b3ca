package mysqlcdc

import (
	"context"

	"github.com/mqbridge/mqb/internal/db/mysql/capture"
)

// checkHistory makes sure that the server has all that the route has delivered. A position without a mark gets one.
func (r *reader) checkHistory(ctx context.Context) (err error) {
	r.tail.Close()
	if !r.next.mark.IsZero() {
		return r.conn.CheckMark(ctx, r.next.mark)
	}

	delivered := r.next.history
	if r.next.backfill != nil { // copied rows may be later than the position
		if delivered, err = r.conn.Present(ctx); err != nil {
			return err
		}
	}

	r.next.mark, err = r.conn.MarkOf(ctx, delivered)
	r.hasLearnedMark = !r.next.mark.IsZero()
	return err
}

// markCopied makes the mark cover the rows of the snapshots that have begun.
func (r *reader) markCopied(ctx context.Context) (err error) {
	if r.config.Consume != "snapshot" {
		r.next.mark, err = r.tail.Latest(ctx, r.conn, r.next.mark)
	}

	return err
}

// advanceMark makes the mark cover the open transaction.
func (r *reader) advanceMark() {
	r.next.mark = capture.Advance(r.next.mark, r.transaction.mark, r.next.history)
}
