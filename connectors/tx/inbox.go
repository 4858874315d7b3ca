package tx

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"slices"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// InboxTable is the table with the ids of written messages: a scope (Claim.Inbox) and an id.
const InboxTable = "__mqb_inbox"

// Inbox is the inbox of a system, as the session of a writer sees it.
type Inbox interface {
	// InsertIDs adds ids within the open transaction. They are sorted, so that two
	// transactions don't deadlock. It returns how many of them were new.
	InsertIDs(ctx context.Context, ids []string) (added int, err error)
	// Rollback ends the transaction.
	Rollback(ctx context.Context) error
	// FindIDs returns those of the ids that were committed. It uses the open transaction, if there is one.
	FindIDs(ctx context.Context, ids []string) ([]string, error)
	// DeleteIDs deletes at most limit ids that are older than age, outside of a transaction.
	DeleteIDs(ctx context.Context, age time.Duration, limit int) (deleted int64, err error)
}

// expiredIDs is how many ids one statement deletes. It is more than a transaction adds.
const expiredIDs = 50_000

// expireIDs deletes old ids, ten times within their time to live. After a failure they only
// stay longer.
func (w *Writer) expireIDs(ctx context.Context) {
	inbox, ok := w.session.(Inbox)
	if !ok || w.claim.Inbox == "" || w.claim.InboxTTL == 0 || time.Since(w.lastExpiry) < w.claim.InboxTTL/10 {
		return
	}

	deleted, err := inbox.DeleteIDs(ctx, w.claim.InboxTTL, expiredIDs)
	if err != nil && ctx.Err() == nil {
		w.claim.Log.Warn("expired keys were not deleted", "table", InboxTable, "error", err)
	}

	if deleted < expiredIDs {
		w.lastExpiry = time.Now()
	}
}

// UsesInbox reports whether the transaction has ids, so that Session.Commit has to call StoreIDs.
func (t *Txn) UsesInbox() bool { return t.needsID && len(t.ids) > 0 || len(t.covered) > 0 }

var errInboxChanged = errors.New("the inbox changed while its ids were compared")

// StoreIDs adds the ids of all rows to the inbox, within the open transaction. If some were
// written before, it rolls the transaction back and returns a *connectors.RowsError that
// names their rows with connectors.ErrCovered.
func (t *Txn) StoreIDs(ctx context.Context, inbox Inbox) error {
	if err := t.confirmCovered(ctx, inbox); err != nil || len(t.ids) == 0 {
		return err
	}

	ids := slices.Clone(t.ids)
	slices.Sort(ids)
	ids = slices.Compact(ids)
	added, err := inbox.InsertIDs(ctx, ids)
	if err != nil || added == len(t.ids) {
		return err
	}

	if err := inbox.Rollback(ctx); err != nil {
		return err
	}

	known, err := inbox.FindIDs(ctx, ids)
	if err != nil {
		return err
	}

	written := make(map[string]bool, len(ids))
	for _, id := range known {
		written[id] = true
	}

	var covered connectors.RowsError
	for row, id := range t.ids {
		if written[id] {
			covered.Add(row, connectors.ErrCovered)
		}

		written[id] = true // a later row with this id is the same message
	}

	if covered.Rows == nil {
		return errInboxChanged
	}

	t.covered = append(t.covered, known...)
	return &covered
}

// confirmCovered looks for the covered ids again, within the transaction that moves the position past them. The
// first answer may have come from a deposed primary, whose successor never got these messages.
func (t *Txn) confirmCovered(ctx context.Context, inbox Inbox) error {
	if len(t.covered) == 0 {
		return nil
	}

	slices.Sort(t.covered)
	t.covered = slices.Compact(t.covered)

	known, err := inbox.FindIDs(ctx, t.covered)
	if err == nil && len(known) < len(t.covered) {
		return errInboxChanged
	}

	return err
}

// maxIDBytes is how long an id of the inbox can be. Indexes of some systems limit it.
const maxIDBytes = 200

var errNoID = errors.New("has no id (mqb.id or " + route.MessageIDKey + " in its metadata), so the output can't recognize it when it is delivered again")

// inboxID returns the id of a message, or "" if it has none. The key of deduplication comes
// first, then the id that the id middleware set, then the broker's id. Ids that a text column can't hold are hashed.
func inboxID(batch *message.Batch, i int) string {
	var id []byte
	for _, name := range [...]string{route.InboxKey, route.IDKey, route.MessageIDKey} {
		if id, _ = batch.Meta(i, name); len(id) > 0 {
			break
		}
	}

	if len(id) > maxIDBytes || !utf8.Valid(id) || slices.ContainsFunc([]rune(string(id)), unicode.IsControl) {
		sum := sha256.Sum256(id)
		return "sha256:" + hex.EncodeToString(sum[:])
	}

	return string(id)
}
