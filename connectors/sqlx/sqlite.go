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
	dial "github.com/mqbridge/mqb/internal/db/sqlite"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/route"
)

// sqliteDatabase is a database file.
type sqliteDatabase struct{ writer, store *dial.Config }

// busyTimeout is how long a connection waits for a lock without an interruption, see
// literalWriter.retryBusy.
const busyTimeout = 100 * time.Millisecond

func newSQLite(cfg *Config, spec *route.Spec) (database, error) {
	writer, err := dial.Parse(cfg.URL, dial.Options{LockTimeout: busyTimeout, Access: spec.Access})
	if err != nil {
		return nil, err
	}

	store, err := dial.Parse(cfg.URL, dial.Options{LockTimeout: ckpt.LockTimeout, Access: spec.Access})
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

func (db *sqliteDatabase) columnsSQL() string {
	return `SELECT name, type, dflt_value, hidden || ' ' || pk || ' ' || "notnull" FROM pragma_table_xinfo(?2, coalesce(nullif(?1, ''), 'main'))`
}

func (db *sqliteDatabase) newColumn(name, typ, properties string, hasDefault bool) (tableColumn, bool) {
	described := dial.DescribeColumn(name, typ)
	column := tableColumn{name: name, typ: columnType{column: &described}, noDefault: !hasDefault}
	return column, strings.HasPrefix(properties, "0 ")
}

func (db *sqliteDatabase) completeTypes(context.Context, *sql.Conn, *table) error { return nil }

func (db *sqliteDatabase) checkTable(context.Context, *sql.Conn, tableName) error { return nil }

func (db *sqliteDatabase) uniqueKeys(ctx context.Context, conn *sql.Conn, name tableName) ([]uniqueKey, error) {
	// An INTEGER PRIMARY KEY has no index.
	return scanKeys(sqlrows.Query(ctx, conn, `SELECT l.name, coalesce(i.name, ''), 0, 0 FROM pragma_index_list(?2, coalesce(nullif(?1, ''), 'main')) l, pragma_index_info(l.name, coalesce(nullif(?1, ''), 'main')) i
			WHERE l."unique" AND NOT l.partial
		UNION ALL SELECT ' primary key', name, 0, 0 FROM pragma_table_xinfo(?2, coalesce(nullif(?1, ''), 'main')) WHERE pk > 0
		ORDER BY 1`, name.schema, name.table))
}

func (db *sqliteDatabase) classify(err error) connectors.Class {
	switch dial.Code(err) & 0xff {
	case 0:
		return connectors.Classify(err)
	case lib.SQLITE_CONSTRAINT, lib.SQLITE_MISMATCH, lib.SQLITE_TOOBIG:
		return connectors.ClassData
	case lib.SQLITE_ERROR, lib.SQLITE_READONLY, lib.SQLITE_CANTOPEN, lib.SQLITE_PERM, lib.SQLITE_AUTH, lib.SQLITE_NOTADB, lib.SQLITE_CORRUPT:
		return connectors.ClassPermanent
	case lib.SQLITE_INTERRUPT:
		return connectors.ClassStopped
	}

	return connectors.ClassRetryable
}

// isRefusal also accepts the general error, for example of json('{'). The statement itself was
// checked at the start.
func (db *sqliteDatabase) isRefusal(err error) bool {
	return db.classify(err) == connectors.ClassData || dial.Code(err) == lib.SQLITE_ERROR
}

func (db *sqliteDatabase) isBusy(err error) bool {
	code := dial.Code(err) & 0xff
	return code == lib.SQLITE_BUSY || code == lib.SQLITE_LOCKED
}

func (db *sqliteDatabase) hint(err error) string {
	switch dial.Code(err) & 0xff {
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
