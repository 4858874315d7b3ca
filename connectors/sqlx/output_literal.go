package sqlx

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/cause"
	"github.com/mqbridge/mqb/internal/db/mysql"
)

// literalOutput is a database of MySQL or SQLite, which get their values as literals.
type literalOutput struct {
	output
	db      database
	catalog catalogReader
}

// database is what differs between MySQL and SQLite.
type database interface {
	// connect returns the database for one run, which closes it.
	connect() (*sql.DB, error)
	// connectAlone is connect without the connections of the node.
	connectAlone() (*sql.DB, error)
	close() error
	openStore(ctx context.Context) (recordStore, error)
	// newMark names a run, so that the next owner can end its transaction, or returns nil.
	newMark(ctx context.Context, conn *sql.Conn) (*mysql.Writer, error)
	// maxStatement returns the largest statement in bytes.
	maxStatement(ctx context.Context, conn *sql.Conn) (int, error)
	// isRefusal reports whether the content of a row caused an error.
	isRefusal(err error) bool
	// isBusy reports whether another session has locked the whole database.
	isBusy(err error) bool
}

// recordStore is a checkpoint store whose records can change in a transaction of the sink.
type recordStore interface {
	checkpoint.Store
	SwapIn(ctx context.Context, transaction *sql.Conn, key string, expected uint64, rec checkpoint.Record) error
}

// newLiteralOutput checks the configuration. It doesn't connect.
func newLiteralOutput(cfg *endpoint, site connectors.Site) (*literalOutput, error) {
	o := &literalOutput{output: output{cfg: cfg, spec: site.Spec, dialect: cfg.dialect()}}
	err := cfg.parseConfig()
	if err == nil && o.dialect == dialectMySQL {
		o.catalog, o.hint = mysqlReader{}, mysqlHint
		o.db, err = newMySQL(cfg, site)
	} else if err == nil {
		o.catalog, o.hint = sqliteReader{}, sqliteHint
		o.db, err = newSQLite(cfg, site.Spec)
	}

	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: sqlx: %w", site.Spec.Name, err), "")
	}

	return o, nil
}

// FindLock tells a run why its write waits. SQLite says so itself, when the write gives up.
func (o *literalOutput) FindLock(ctx context.Context) (cause.Cause, error) {
	db, ok := o.db.(*mysqlDatabase)
	if !ok {
		return cause.Cause{}, nil
	}

	name := o.cfg.tableName()
	if o.cfg.statement() != nil {
		name, _ = parseTableName(o.cfg.statement().table)
	}

	if table := cmp.Or(name.table, o.cfg.tableName().table); table != "" {
		return db.client.FindLock(ctx, table)
	}

	return cause.Cause{}, nil
}

// Close gives up the connections.
func (o *literalOutput) Close() error { return o.db.close() }
