package postgres

import (
	"bytes"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
)

// If the wait of a commit for the synchronous standbys is canceled, the server only warns, and reports success. Other
// sessions then see the commit, although a failover would lose it. So a session that finds it must commit a write of its
// own before relying on it. The standbys confirm the log in order, so that write confirms both.

// unconfirmedReply has the SQLSTATE transaction_resolution_unknown.
var unconfirmedReply = pgproto3.ErrorResponse{
	Severity: "FATAL", SeverityUnlocalized: "FATAL", Code: "08007",
	Message: "the outcome of a commit is unknown: its wait for the synchronous standbys was canceled (check them in pg_stat_replication)",
}

// failIfUnconfirmed makes such a commit fail like one whose reply was lost. The warning has no SQLSTATE of its own, and may
// be translated, so the name of the server's function identifies it. listSettings keeps the server from hiding it.
func failIfUnconfirmed(conn *pgconn.PgConn, notice *pgconn.Notice) {
	if notice.Routine != "SyncRepWaitForLSN" || notice.SeverityUnlocalized != "WARNING" {
		return
	}

	// The driver gets a fatal error instead of the rest of the reply. Closing the socket is too late, since that rest may be
	// buffered. And the error after conn.Close says that nothing was sent, so database/sql would repeat the statement.
	reply, _ := unconfirmedReply.Encode(nil) // fails only for huge messages
	*conn.Frontend() = *pgproto3.NewFrontend(bytes.NewReader(reply), conn.Conn())
}
