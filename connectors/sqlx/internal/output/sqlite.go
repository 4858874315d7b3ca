package output

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	lib "modernc.org/sqlite/lib"

	ckpt "github.com/mqbridge/mqb/checkpoint/sqlite"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/sqlite"
	"github.com/mqbridge/mqb/route"
)

// sqliteDatabase is a database file.
type sqliteDatabase struct{ writer, store *sqlite.Config }

// busyTimeout is how long a connection waits for a lock without an interruption, see
// Literal.WhileBusy.
const busyTimeout = 100 * time.Millisecond

func newSQLite(cfg *config.Endpoint, spec *route.Spec) (Database, error) {
	writer, err := sqlite.Parse(cfg.URL, sqlite.Options{LockTimeout: busyTimeout, Access: spec.Access})
	if err != nil {
		return nil, err
	}

	store, err := sqlite.Parse(cfg.URL, sqlite.Options{LockTimeout: ckpt.LockTimeout, Access: spec.Access})
	return &sqliteDatabase{writer: writer, store: store}, err
}

func (db *sqliteDatabase) Connect() (*sql.DB, error) { return db.writer.Pool() }

// ConnectAlone doesn't create the file, because any node may look into a dlq.
func (db *sqliteDatabase) ConnectAlone() (*sql.DB, error) {
	pool, err := db.store.Pool()
	if err == nil && db.store.WouldCreate() {
		return nil, errors.Join(fmt.Errorf("%w: %s is missing", dialect.ErrNoTable, db.store.Path()), pool.Close())
	}

	return pool, err
}

func (db *sqliteDatabase) OpenStore(ctx context.Context) (RecordStore, error) {
	return ckpt.OpenWith(ctx, db.store, ckpt.DefaultTable)
}

func (db *sqliteDatabase) close() error { return nil }

// NewMark returns nil, since nobody can end the session of another process.
func (db *sqliteDatabase) NewMark(context.Context, *sql.Conn) (*mysql.Writer, error) { return nil, nil }

func (db *sqliteDatabase) MaxStatement(context.Context, *sql.Conn) (int, error) {
	return lib.SQLITE_MAX_SQL_LENGTH - StatementBytes, nil
}

// IsRefusal also accepts the general error, for example of json('{'). The statement itself was
// checked at the start.
func (db *sqliteDatabase) IsRefusal(err error) bool {
	return dialect.SQLite.Classify(err) == connectors.ClassData || sqlite.Code(err) == lib.SQLITE_ERROR
}

func (db *sqliteDatabase) IsBusy(err error) bool {
	code := sqlite.Code(err) & 0xff
	return code == lib.SQLITE_BUSY || code == lib.SQLITE_LOCKED
}
