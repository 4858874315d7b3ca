package synccmd

import (
	"context"
	"io"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/replica"
)

// findUnreadSlots never fails a command, since the slots belong to others. The command itself reports a server that
// it can't reach or log in to.
func findUnreadSlots(ctx context.Context, sync *replica.Sync) []db.UnreadSlot {
	slots, err := sync.UnreadSlots(ctx)
	if err != nil && ctx.Err() == nil && fault.Classify(err) == fault.ClassRetryable {
		sync.Log.Warn("can't tell whether the source has slots that nobody reads", "error", err)
	}

	return slots
}

func writeUnreadSlots(w io.Writer, slots []db.UnreadSlot) {
	for _, slot := range slots {
		writeProblems(w, []db.Problem{{What: slot.Warning, Fix: slot.Advice + ":\n    " + slot.Drop, IsWarning: true}})
	}
}
