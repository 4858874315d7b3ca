package mysql

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/cenkalti/backoff/v6"

	"github.com/mqbridge/mqb/internal/lib/wait"
)

// lockName returns the name of the lock that identifies a session. The name is random,
// and the server releases the lock when the session ends.
func lockName(token string) string { return "mqb:" + token }

// Session returns the identity of a connection's session, "connection id:token".
// Servers reuse connection ids after a restart. The token names a lock that the session
// holds until it ends, which distinguishes it from later sessions. Call Session once
// per connection.
func Session(ctx context.Context, conn *sql.Conn) (string, error) {
	token := rand.Text()
	var got sql.NullInt64
	var id, holder uint64
	err := conn.QueryRowContext(ctx, `SELECT GET_LOCK(?, 0)`, lockName(token)).Scan(&got)
	if err == nil && got.Int64 != 1 {
		err = errors.New("GET_LOCK was refused")
	}

	if err == nil {
		// A separate statement: if there is a proxy, it may reach another session.
		err = conn.QueryRowContext(ctx, `SELECT CONNECTION_ID(), COALESCE(IS_USED_LOCK(?), 0)`, lockName(token)).Scan(&id, &holder)
	}

	if err == nil && id != holder {
		err = errors.New("a proxy distributes the statements of one connection over several sessions (use the address of the server itself)")
	}

	if err != nil {
		return "", fmt.Errorf("mysql: session identity: %w", err)
	}

	return fmt.Sprintf("%d:%s", id, token), nil
}

// KeepWrittenValues sets the sql_mode of a session that writes users' rows. A 0 for an AUTO_INCREMENT
// column stays 0. Dates such as 0000-00-00 are stored if the server's own mode allows them.
func KeepWrittenValues(ctx context.Context, conn *sql.Conn) error {
	mode, err := writtenValuesMode(ctx, conn)
	if err != nil {
		return err
	}

	return setMode(ctx, conn, mode)
}

func writtenValuesMode(ctx context.Context, conn *sql.Conn) (string, error) {
	var global string
	if err := conn.QueryRowContext(ctx, `SELECT @@GLOBAL.sql_mode`).Scan(&global); err != nil {
		return "", fmt.Errorf("mysql: read sql_mode: %w", err)
	}

	mode := strictMode + ",NO_AUTO_VALUE_ON_ZERO"
	isStrict := strings.Contains(global, "STRICT_") // otherwise the NO_ZERO modes only warn
	for name := range strings.SplitSeq(global, ",") {
		if name == "ALLOW_INVALID_DATES" || isStrict && strings.HasPrefix(name, "NO_ZERO_") {
			mode += "," + name
		}
	}

	return mode, nil
}

func setMode(ctx context.Context, conn *sql.Conn, mode string) error {
	if _, err := conn.ExecContext(ctx, `SET SESSION sql_mode = ?`, mode); err != nil {
		return fmt.Errorf("mysql: set sql_mode: %w", err)
	}

	return nil
}

// EndSession kills the session and waits until it is gone, with its transaction and
// locks. It returns nil if the session no longer exists. It does not touch a later
// session with the same connection id. For the name of a Writer, it kills the session that
// the writer has borrowed. To end sessions of other users, the user needs CONNECTION_ADMIN
// (in MySQL, SUPER also works).
func EndSession(ctx context.Context, db Querier, session string) error {
	id, token, ok := strings.Cut(session, ":")
	if !ok || id == "" || token == "" || strings.Trim(id, "0123456789") != "" {
		return fmt.Errorf("mysql: malformed session name %q", session)
	}

	poll := backoff.NewExponentialBackOff()
	poll.InitialInterval, poll.MaxInterval = 2*time.Millisecond, 100*time.Millisecond
	// Repeat KILL until the session is gone: it is only a request, and a rollback takes
	// time. The server ends the transaction before it releases the session's lock.
	_, err := wait.Retry(ctx, func() (struct{}, error) {
		var holder sql.NullInt64
		err := db.QueryRowContext(ctx, `SELECT IS_USED_LOCK(?)`, lockName(token)).Scan(&holder)
		switch {
		case err != nil:
			return struct{}{}, backoff.Permanent(err)
		case !holder.Valid || id != anyConnection && strconv.FormatInt(holder.Int64, 10) != id:
			return struct{}{}, nil
		}

		// KILL looks the holder up again. The writer may have returned its connection since,
		// and another route may be using it.
		if _, err := db.ExecContext(ctx, `KILL CONNECTION COALESCE(IS_USED_LOCK(?), 0)`, lockName(token)); err != nil && Code(err) != codeNoSuchThread {
			return struct{}{}, backoff.Permanent(err)
		}

		return struct{}{}, errStillThere
	}, backoff.WithBackOff(poll), backoff.WithMaxElapsedTime(endTimeout))
	if err != nil {
		return fmt.Errorf("mysql: end session %s: %w", session, err)
	}

	return nil
}

// endTimeout bounds the wait for a session to end.
const endTimeout = 10 * time.Second

var errStillThere = errors.New("still there after KILL")
