package sqlx

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

var _ tx.Inbox = (*writer)(nil)

// begin returns the statement that starts a transaction, to be sent with the first rows. If
// the route uses the inbox, it starts the transaction itself and stores the ids.
func (w *writer) begin(ctx context.Context, txn *tx.Txn) (string, error) {
	w.displaced.rollBack()
	if w.isOpen {
		return setLoadSavepoint, nil
	}

	w.stagedRows = 0
	if !txn.UsesInbox() {
		return w.beginSQL(ctx)
	}

	if err := w.beginNow(ctx); err != nil {
		return "", err
	}

	return "", txn.StoreIDs(ctx, w)
}

// createInbox creates the table of message ids. CREATE TABLE IF NOT EXISTS can fail if another
// partition does the same.
func (w *writer) createInbox(ctx context.Context) error {
	// CREATE needs its privilege even if an administrator has made the table.
	if _, err := w.pg.Exec(ctx, "SELECT FROM "+tx.InboxTable+" LIMIT 0").ReadAll(); postgres.Code(err) != postgres.CodeUndefinedTable {
		return err
	}

	for try := 1; ; try++ {
		_, err := w.pg.Exec(ctx, "CREATE TABLE IF NOT EXISTS "+tx.InboxTable+dialectPostgres.phrases().inboxTable).ReadAll()
		if err == nil || try == maxCreateTries || !lostCreateRace(err) {
			return err
		}
	}
}

// InsertIDs implements tx.Inbox.
func (w *writer) InsertIDs(ctx context.Context, ids []string) (added int, err error) {
	tag, err := w.conn.Exec(ctx, "INSERT INTO "+tx.InboxTable+" (scope, id) SELECT $1, unnest($2::text[]) ON CONFLICT DO NOTHING", w.claim.Inbox, ids)
	return int(tag.RowsAffected()), err
}

// FindIDs implements tx.Inbox.
func (w *writer) FindIDs(ctx context.Context, ids []string) ([]string, error) {
	rows, err := w.conn.Query(ctx, "SELECT id FROM "+tx.InboxTable+" WHERE scope = $1 AND id = ANY ($2)", w.claim.Inbox, ids)
	if err != nil {
		return nil, err
	}

	return pgx.CollectRows(rows, pgx.RowTo[string])
}

// DeleteIDs implements tx.Inbox.
func (w *writer) DeleteIDs(ctx context.Context, age time.Duration, limit int) (int64, error) {
	ctx, cancel := w.life.Limit(ctx)
	defer cancel()

	tag, err := w.client.Exec(ctx, "DELETE FROM "+tx.InboxTable+" WHERE ctid = ANY (ARRAY(SELECT ctid FROM "+tx.InboxTable+
		" WHERE scope = $1 AND at < now() - make_interval(secs => $2) LIMIT $3 FOR UPDATE SKIP LOCKED))", w.claim.Inbox, age.Seconds(), limit)
	return tag.RowsAffected(), err
}

// DeleteIDs implements tx.Inbox.
func (w *literalWriter) DeleteIDs(ctx context.Context, age time.Duration, limit int) (deleted int64, err error) {
	condition := "scope = ? AND at < now() - INTERVAL ? SECOND LIMIT ?"
	if w.sink.dialect == dialectSQLite {
		condition = "scope = ?1 AND id IN (SELECT id FROM " + tx.InboxTable + " WHERE scope = ?1 AND unixepoch(at) < unixepoch() - ?2 LIMIT ?3)"
	}

	err = w.withConnection(ctx, func(ctx context.Context) error {
		result, err := w.conn.ExecContext(ctx, "DELETE FROM "+tx.InboxTable+" WHERE "+condition, w.claim.Inbox, age.Seconds(), limit)
		if err == nil {
			deleted, err = result.RowsAffected()
		}

		return err
	})

	return deleted, err
}
