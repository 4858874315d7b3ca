package sqlx

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"time"

	lib "modernc.org/sqlite/lib"

	ckpt "github.com/mqbridge/mqb/checkpoint/sqlite"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/sqlite"
	"github.com/mqbridge/mqb/route"
)

// sqliteDatabase is a database file.
type sqliteDatabase struct{ writer, store *sqlite.Config }

// busyTimeout is how long a connection waits for a lock without an interruption, see
// literalWriter.retryBusy.
const busyTimeout = 100 * time.Millisecond

func newSQLite(cfg *endpoint, spec *route.Spec) (database, error) {
	writer, err := sqlite.Parse(cfg.URL, sqlite.Options{LockTimeout: busyTimeout, Access: spec.Access})
	if err != nil {
		return nil, err
	}

	store, err := sqlite.Parse(cfg.URL, sqlite.Options{LockTimeout: ckpt.LockTimeout, Access: spec.Access})
	return &sqliteDatabase{writer: writer, store: store}, err
}

func (db *sqliteDatabase) connect() (*sql.DB, error) { return db.writer.Pool() }

// connectAlone doesn't create the file, because any node may look into a dlq.
func (db *sqliteDatabase) connectAlone() (*sql.DB, error) {
	pool, err := db.store.Pool()
	if err == nil && db.store.WouldCreate() {
		return nil, errors.Join(fmt.Errorf("%w: %s is missing", errNoTable, db.store.Path()), pool.Close())
	}

	return pool, err
}

func (db *sqliteDatabase) openStore(ctx context.Context) (recordStore, error) {
	return ckpt.OpenWith(ctx, db.store, ckpt.DefaultTable)
}

func (db *sqliteDatabase) close() error { return nil }

// newMark returns nil, since nobody can end the session of another process.
func (db *sqliteDatabase) newMark(context.Context, *sql.Conn) (*mysql.Writer, error) { return nil, nil }

func (db *sqliteDatabase) maxStatement(context.Context, *sql.Conn) (int, error) {
	return lib.SQLITE_MAX_SQL_LENGTH - statementBytes, nil
}

// isRefusal also accepts the general error, for example of json('{'). The statement itself was
// checked at the start.
func (db *sqliteDatabase) isRefusal(err error) bool {
	return dialectSQLite.classify(err) == connectors.ClassData || sqlite.Code(err) == lib.SQLITE_ERROR
}

func (db *sqliteDatabase) isBusy(err error) bool {
	code := sqlite.Code(err) & 0xff
	return code == lib.SQLITE_BUSY || code == lib.SQLITE_LOCKED
}

// sqliteHint says what to do about an error of a file that mqb writes to, or returns "".
func sqliteHint(err error) string {
	switch sqlite.Code(err) & 0xff {
	case lib.SQLITE_CANTOPEN:
		return "create the database, correct its path, or add ?mode=rwc to url"
	case lib.SQLITE_READONLY:
		return "let the user of mqb write to the file and its directory"
	case lib.SQLITE_ERROR:
		if strings.Contains(err.Error(), "ON CONFLICT") {
			return "create a unique index on exactly the columns after ON CONFLICT"
		}
	}

	return ""
}
