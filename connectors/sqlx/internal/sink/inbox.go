package sink

import (
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/encode"
	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
)

var _ tx.Inbox = (*postgresWriter)(nil)

// begin returns the statement that starts a transaction, to be sent with the first rows. If
// the route uses the inbox, it starts the transaction itself and stores the ids.
func (w *postgresWriter) begin(ctx context.Context, txn *tx.Txn) (string, error) {
	w.displaced.RollBack()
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

// createInbox finds or creates the table of message ids. The caller must hold no connection.
func (w *postgresWriter) createInbox(ctx context.Context) (err error) {
	w.inbox, err = w.client.EnsureOwnTable(ctx, tx.InboxTable, "CREATE TABLE IF NOT EXISTS "+tx.InboxTable+dialect.Postgres.Phrases().InboxTable)
	return err
}

// InsertIDs implements tx.Inbox.
func (w *postgresWriter) InsertIDs(ctx context.Context, ids []string) (added int, err error) {
	tag, err := w.conn.Exec(ctx, "INSERT INTO "+w.inbox+" (scope, id) SELECT $1, unnest($2::text[]) ON CONFLICT DO NOTHING", w.claim.Inbox, ids)
	return int(tag.RowsAffected()), err
}

// FindIDs implements tx.Inbox.
func (w *postgresWriter) FindIDs(ctx context.Context, ids []string) ([]string, error) {
	rows, err := w.conn.Query(ctx, "SELECT id FROM "+w.inbox+" WHERE scope = $1 AND id = ANY ($2)", w.claim.Inbox, ids)
	if err != nil {
		return nil, err
	}

	return pgx.CollectRows(rows, pgx.RowTo[string])
}

// DeleteIDs implements tx.Inbox.
func (w *postgresWriter) DeleteIDs(ctx context.Context, age time.Duration, limit int) (int64, error) {
	ctx, cancel := w.life.Limit(ctx)
	defer cancel()

	tag, err := w.client.Exec(ctx, "DELETE FROM "+w.inbox+" WHERE ctid = ANY (ARRAY(SELECT ctid FROM "+w.inbox+
		" WHERE scope = $1 AND at < now() - make_interval(secs => $2) LIMIT $3 FOR UPDATE SKIP LOCKED))", w.claim.Inbox, age.Seconds(), limit)
	return tag.RowsAffected(), err
}

// DeleteIDs implements tx.Inbox.
func (w *literalWriter) DeleteIDs(ctx context.Context, age time.Duration, limit int) (deleted int64, err error) {
	condition := "scope = ? AND at < now() - INTERVAL ? SECOND LIMIT ?"
	if w.sink.Dialect == dialect.SQLite {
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

// createInbox creates the table of message ids.
func (w *literalWriter) createInbox(ctx context.Context) error {
	// CREATE needs its privilege even if an administrator has made the table.
	if w.sink.Dialect == dialect.MySQL {
		if err := w.exec(ctx, "SELECT 1 FROM "+tx.InboxTable+" LIMIT 0"); mysql.Code(err) != mysql.CodeNoSuchTable {
			return err
		}
	}

	return w.retryBusy(ctx, "CREATE TABLE IF NOT EXISTS "+tx.InboxTable+w.sink.Dialect.Phrases().InboxTable)
}

// idsPerStatement bounds the statements of the inbox.
const idsPerStatement = 1000

// InsertIDs implements tx.Inbox.
func (w *literalWriter) InsertIDs(ctx context.Context, ids []string) (added int, err error) {
	ignore := "IGNORE"
	if w.sink.Dialect == dialect.SQLite {
		ignore = "OR IGNORE"
	}

	scope := "(" + w.sink.Dialect.Literals().QuoteText(w.claim.Inbox) + ","
	for chunk := range slices.Chunk(ids, idsPerStatement) {
		statement := appendIDs([]byte("INSERT "+ignore+" INTO "+tx.InboxTable+" (scope, id) VALUES "), scope, chunk, ")", w.sink.Dialect)
		result, err := w.conn.ExecContext(ctx, encode.ViewString(statement))
		if err != nil {
			return added, err
		}

		rows, err := result.RowsAffected()
		if err != nil {
			return added, err
		}

		added += int(rows)
	}

	return added, nil
}

// FindIDs implements tx.Inbox.
func (w *literalWriter) FindIDs(ctx context.Context, ids []string) (known []string, err error) {
	scope := w.sink.Dialect.Literals().QuoteText(w.claim.Inbox)
	for chunk := range slices.Chunk(ids, idsPerStatement) {
		query := append(appendIDs([]byte("SELECT id FROM "+tx.InboxTable+" WHERE scope = "+scope+" AND id IN ("), "", chunk, "", w.sink.Dialect), ')')
		var id string
		err := w.sink.WhileBusy(func() error { // after a rollback, another writer may have the lock
			return sqlrows.Query(ctx, w.conn, encode.ViewString(query)).Each([]any{&id}, func() { known = append(known, id) })
		})
		if err != nil {
			return nil, err
		}
	}

	return known, nil
}

// appendIDs appends ids as literals, separated by commas. Each is between before and after.
func appendIDs(dst []byte, before string, ids []string, after string, d dialect.Dialect) []byte {
	for i, id := range ids {
		if i > 0 {
			dst = append(dst, ',')
		}

		dst = append(d.Literals().AppendText(append(dst, before...), []byte(id)), after...)
	}

	return dst
}
