package parts

import (
	"context"
	"errors"
	"io/fs"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/lib/logging"
)

// deletesReceipts reports whether delete_receipts applies. The names of new receipts then have the id of their run.
// Otherwise a receipt could be what blocks the promise of another route's frozen owner.
func (w *inventory) deletesReceipts() bool {
	return w.index != nil && w.options.writesSets() && w.options.folderConfig().DeleteReceipts
}

// deletePreviousReceipt is called when the set of next is complete.
//
// A receipt must stay while any run may hold its promise, since that run would create it again, perhaps with
// other parts. If this run made the promise and then committed the next one, no other run has claimed the
// record in between. An inherited promise has no such proof. The last receipt stays to expose a record that went back.
func (w *setWriter) deletePreviousReceipt(ctx context.Context, next checkpoint.Intent) {
	if !w.deletesReceipts() {
		return
	}

	previous := w.published
	if w.published = nil; next.ID == w.id {
		w.published = &next
	}

	if previous == nil || previous.Last >= next.First {
		return
	}

	err := w.index.tree.Delete(ctx, previous.Name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && ctx.Err() == nil && !w.hasWarnedOfDeletion && w.claim.Log != nil {
		w.hasWarnedOfDeletion = true
		w.claim.Log.Warn("a receipt stays despite delete_receipts (allow deleting objects under "+receiptFolder+")", "receipt", previous.Name, "error", err, logging.Surprise)
	}
}
