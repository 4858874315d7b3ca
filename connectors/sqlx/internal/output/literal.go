package output

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// Literal is a database of MySQL or SQLite, which get their values as literals.
type Literal struct {
	Output
	DB      Database
	Catalog tableinfo.Reader
}

// Database is what differs between MySQL and SQLite.
type Database interface {
	// Connect returns the database for one run, which closes it.
	Connect() (*sql.DB, error)
	// ConnectAlone is connect without the connections of the node.
	ConnectAlone() (*sql.DB, error)
	close() error
	OpenStore(ctx context.Context) (RecordStore, error)
	// NewMark names a run, so that the next owner can end its transaction, or returns nil.
	NewMark(ctx context.Context, conn *sql.Conn) (*mysql.Writer, error)
	// MaxStatement returns the largest statement in bytes.
	MaxStatement(ctx context.Context, conn *sql.Conn) (int, error)
	// IsRefusal reports whether the content of a row caused an error.
	IsRefusal(err error) bool
	// IsBusy reports whether another session has locked the whole database.
	IsBusy(err error) bool
}

// RecordStore is a checkpoint store whose records can change in a transaction of the sink.
type RecordStore interface {
	checkpoint.Store
	SwapIn(ctx context.Context, transaction *sql.Conn, key string, expected uint64, rec checkpoint.Record) error
}

// NewLiteral checks the configuration. It doesn't connect.
func NewLiteral(cfg *config.Endpoint, site connectors.Site) (*Literal, error) {
	o := &Literal{Output: Output{Config: cfg, Spec: site.Spec, Dialect: cfg.Dialect(), Scope: site.Env.Scope}}
	err := cfg.Parse()
	if err == nil && o.Dialect == dialect.MySQL {
		o.Catalog, o.hint = tableinfo.MySQL{}, mysqlHint
		o.DB, err = newMySQL(cfg, site)
	} else if err == nil {
		o.Catalog, o.hint = tableinfo.SQLite{}, dialect.SQLiteHint
		o.DB, err = newSQLite(cfg, site.Spec)
	}

	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: %s: %w", site.Spec.Name, cfg.Dialect(), err), "")
	}

	return o, nil
}

// busyPause separates two tries, which may not wait at all. It also lets a simulated clock advance: a connection
// that opens waits in a system call.
const busyPause = 10 * time.Millisecond

// WhileBusy repeats try while another session locks the database, for at most config.LockTimeout. The connection
// waits only briefly each time, because nothing can interrupt it then.
func (o *Literal) WhileBusy(try func() error) error {
	var busy error
	for started := time.Now(); ; {
		err := try()
		if busy != nil && errors.Is(err, context.DeadlineExceeded) {
			return fmt.Errorf("%w; until then: %s", err, busy.Error())
		}

		if err == nil || !o.DB.IsBusy(err) || time.Since(started) > config.LockTimeout {
			return err
		}

		busy = err
		_ = wait.Sleep(context.Background(), busyPause)
	}
}

// FindLock tells a run why its write waits. SQLite says so itself, when the write gives up.
func (o *Literal) FindLock(ctx context.Context) (cause.Cause, error) {
	db, ok := o.DB.(*mysqlDatabase)
	if !ok {
		return cause.Cause{}, nil
	}

	tables := []string{o.Config.TableName().Table}
	for _, stmt := range o.Config.Statements() {
		name, _ := dialect.ParseTableName(stmt.Table)
		tables = append(tables, name.Table)
	}

	for _, table := range slices.Compact(tables) {
		if table == "" {
			continue
		}

		if lock, err := db.client.FindLock(ctx, table); err != nil || lock != (cause.Cause{}) {
			return lock, err
		}
	}

	return cause.Cause{}, nil
}

// Close gives up the connections.
func (o *Literal) Close() error { return o.DB.close() }
