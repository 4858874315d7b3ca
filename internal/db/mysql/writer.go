package mysql

import (
	"context"
	"database/sql"
	"strings"
)

// Writer names the transactions of one run, on whichever connections they are. The connection that the run has
// borrowed holds a lock with a random name, by which EndSession finds it.
type Writer struct{ token, mode string }

// anyConnection takes the place of a connection id. The first release reads such a name as a session that has ended.
const anyConnection = "0"

// NewWriter returns a new name, and calls Enter.
func NewWriter(ctx context.Context, conn *sql.Conn) (*Writer, error) {
	mode, err := writtenValuesMode(ctx, conn)
	if err == nil {
		err = setMode(ctx, conn, mode)
	}

	if err != nil {
		return nil, err
	}

	session, err := Session(ctx, conn)
	if err != nil {
		return nil, err
	}

	_, token, _ := strings.Cut(session, ":")
	return &Writer{token: token, mode: mode}, nil
}

// Session returns the name for EndSession.
func (w *Writer) Session() string { return anyConnection + ":" + w.token }

// Enter marks a connection as that of the writer, and sets the mode of KeepWrittenValues. It waits for a lost
// connection of the writer that the server hasn't noticed yet.
func (w *Writer) Enter(ctx context.Context, conn *sql.Conn) error {
	_, err := conn.ExecContext(ctx, `SET SESSION sql_mode = ?, @mqb_writer = GET_LOCK(?, 10)`, w.mode, lockName(w.token))
	return err
}

// Leave removes the mark. The transaction must have ended.
func (w *Writer) Leave(ctx context.Context, conn *sql.Conn) error {
	_, err := conn.ExecContext(ctx, `DO RELEASE_LOCK(?)`, lockName(w.token))
	return err
}
