package output

import (
	"context"
	"crypto/tls"
	"database/sql"

	ckpt "github.com/mqbridge/mqb/checkpoint/mysql"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/pool"
	"github.com/mqbridge/mqb/route"
)

// mysqlDatabase is a database of MySQL or MariaDB.
type mysqlDatabase struct {
	cfg     *config.Endpoint
	spec    *route.Spec
	tls     *tls.Config
	server  *mysql.Config
	client  *mysql.Client // of the writers
	sharing pool.Options
}

func newMySQL(cfg *config.Endpoint, site connectors.Site) (Database, error) {
	spec := site.Spec
	settings, err := cfg.TLS.ClientIfGiven(spec.Access)
	if err != nil {
		return nil, err
	}

	db := &mysqlDatabase{cfg: cfg, spec: spec, tls: settings, sharing: cfg.Sharing(site)}
	timeout := config.StatementTimeout
	if cfg.Loads() {
		timeout = config.LoadTimeout
	}

	db.server, err = mysql.Parse(cfg.URL, mysql.Options{
		TLS: db.tls, Access: spec.Access, ConnectTimeout: cfg.AcquireTimeout, LockTimeout: config.LockTimeout, ReplyTimeout: timeout,
		MultiStatements: cfg.Key != nil || cfg.HasList(),
	})
	if err != nil {
		return nil, err
	}

	purpose := "writer" // its sessions get another sql_mode
	if cfg.LookupQuery != "" {
		purpose = "lookup"
	}

	db.client = db.server.NewClient(purpose, cfg.WriterSharing(db.sharing))
	return db, nil
}

func (db *mysqlDatabase) Connect() (*sql.DB, error) { return db.client.BorrowedDB(), nil }

func (db *mysqlDatabase) ConnectAlone() (*sql.DB, error) { return db.server.Pool() }

func (db *mysqlDatabase) close() error { return db.client.Close() }

func (db *mysqlDatabase) OpenStore(ctx context.Context) (RecordStore, error) {
	return ckpt.OpenWith(pool.NewContext(ctx, db.sharing), db.cfg.URL, ckpt.DefaultTable, mysql.Options{TLS: db.tls, Access: db.spec.Access, ConnectTimeout: db.cfg.AcquireTimeout})
}

func (db *mysqlDatabase) NewMark(ctx context.Context, conn *sql.Conn) (*mysql.Writer, error) {
	if err := mysql.CheckDurability(ctx, conn); err != nil {
		if mysql.IsLost(err) {
			return nil, err
		}

		return nil, connectors.Permanent(err, "")
	}

	return mysql.NewWriter(ctx, conn)
}

func (db *mysqlDatabase) MaxStatement(ctx context.Context, conn *sql.Conn) (size int, err error) {
	err = conn.QueryRowContext(ctx, "SELECT @@max_allowed_packet").Scan(&size)
	const head = 64 << 10 // the text around the rows
	return size - head, err
}

func (db *mysqlDatabase) IsRefusal(err error) bool {
	return dialect.MySQL.Classify(err) == connectors.ClassData
}

func (db *mysqlDatabase) IsBusy(error) bool { return false }

func mysqlHint(err error) string {
	switch mysql.Code(err) {
	case 1054:
		return "add the column, or correct its name"
	case 1142, 1143:
		return "grant INSERT on the table (with a key also SELECT, UPDATE and DELETE), and SELECT, INSERT and UPDATE on " + ckpt.DefaultTable +
			"; a route from a queue also needs SELECT and INSERT on " + tx.InboxTable
	case 1044, 1045:
		return "check the user and the password in url"
	case 1049:
		return "create the database, or correct url"
	case 1064:
		return "correct the insert_query"
	case mysql.CodeNoSuchTable:
		return "create the table, or correct its name"
	}

	return ""
}
