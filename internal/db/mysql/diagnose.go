package mysql

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"github.com/go-sql-driver/mysql"

	"github.com/mqbridge/mqb/internal/failure/cause"
)

// causes has the kind of each error number, and what the message quotes.
var causes = map[uint16]cause.Cause{
	1045:            {Kind: cause.Password, Object: "user"},
	1698:            {Kind: cause.Login, Object: "user"},
	1130:            {Kind: cause.Login}, // not from this host
	1862:            {Kind: cause.Login}, // the password has expired
	3118:            {Kind: cause.Login}, // the account is locked, in MySQL
	4151:            {Kind: cause.Login}, // and in MariaDB
	1044:            {Kind: cause.Permission},
	1142:            {Kind: cause.Permission},
	1143:            {Kind: cause.Permission},
	1227:            {Kind: cause.Permission},
	1049:            {Kind: cause.Missing, Object: "database"},
	1054:            {Kind: cause.Missing, Object: "column"},
	CodeNoSuchTable: {Kind: cause.Missing, Object: "table"},
	CodeLockTimeout: {Kind: cause.Locked},
	1021:            {Kind: cause.Full},
	1114:            {Kind: cause.Full},
	1040:            {Kind: cause.Overloaded},
	1203:            {Kind: cause.Overloaded},
	1226:            {Kind: cause.Overloaded},
	1053:            {Kind: cause.Unreachable}, // it shuts down
}

// Diagnose recognizes the errors of the server.
func Diagnose(err error) cause.Cause {
	answer, ok := errors.AsType[*mysql.MySQLError](err)
	if !ok {
		return cause.Cause{}
	}

	if isReadOnly(err) {
		return cause.Cause{Kind: cause.ReadOnly}
	}

	found := causes[answer.Number]
	if found.Object != "" {
		found.Object = cause.Quoted(found.Object, answer.Message, "'")
	}

	return found
}

// findWaiting returns the session whose statement names a table and has run longest, or the zero Process. It prefers one
// that says that it waits for a lock.
func findWaiting(ctx context.Context, db *sql.DB, table string) (found Process, isLocked bool, err error) {
	var database sql.NullString
	if err := db.QueryRowContext(ctx, "SELECT DATABASE()").Scan(&database); err != nil {
		return found, false, err
	}

	err = eachProcess(ctx, db, "SHOW FULL PROCESSLIST", func(process Process) {
		if process.Database != database || process.Seconds.Int64 < 1 || !strings.Contains(strings.ToLower(process.Statement.String), strings.ToLower(table)) {
			return
		}

		waits := strings.HasPrefix(process.State.String, "Waiting for ") && strings.HasSuffix(process.State.String, " lock")
		if waits && !isLocked || waits == isLocked && process.Seconds.Int64 > found.Seconds.Int64 {
			found, isLocked = process, waits
		}
	})
	return found, isLocked, err
}

// holderSQL lists the ways to find the session that blocks another one: on a row, and on a table. They need
// rights and features that a server may lack.
var holderSQL = []string{
	`SELECT blocking_pid FROM sys.innodb_lock_waits WHERE waiting_pid = ? LIMIT 1`,
	`SELECT t.processlist_id FROM performance_schema.threads me
		JOIN performance_schema.metadata_locks w ON w.owner_thread_id = me.thread_id AND w.lock_status = 'PENDING'
		JOIN performance_schema.metadata_locks h ON h.object_type = w.object_type AND h.object_schema = w.object_schema
			AND h.object_name = w.object_name AND h.lock_status = 'GRANTED' AND h.owner_thread_id <> me.thread_id
		JOIN performance_schema.threads t ON t.thread_id = h.owner_thread_id
		WHERE me.processlist_id = ? ORDER BY h.lock_type IN ('SHARED_READ', 'SHARED_WRITE'), t.processlist_time DESC LIMIT 1`,
}

// FindLock returns the lock for which a statement on a table waits, or no cause.
func (c *Client) FindLock(ctx context.Context, table string) (cause.Cause, error) {
	db := c.BorrowedDB()
	defer db.Close()

	waiting, isLocked, err := findWaiting(ctx, db, table)
	if err != nil {
		return cause.Cause{}, fmt.Errorf("mysql: look for locks: %w", err)
	}

	if waiting.ID == 0 {
		return cause.Cause{}, nil
	}

	var holder int64
	lock := cause.Cause{Kind: cause.Locked, Object: cause.Named("table", table)}
	for _, query := range holderSQL {
		if db.QueryRowContext(ctx, query, waiting.ID).Scan(&holder) != nil {
			continue
		}

		process, _ := FindProcess(ctx, db, uint64(holder))
		lock.Holder, lock.Hint = cause.Session(holder, process.User.String, ""), fmt.Sprintf("let it release the lock, or end it with `KILL %d`", holder)
		return lock, nil
	}

	if !isLocked {
		return cause.Cause{}, nil
	}

	lock.Hint = "find the session that holds the lock with `SHOW PROCESSLIST`, and let it finish or end it"
	return lock, nil
}
