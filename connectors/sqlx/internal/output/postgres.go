package output

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"regexp"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	ckpt "github.com/mqbridge/mqb/checkpoint/postgres"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/internal/db/pool"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

// Postgres is a database of PostgreSQL.
type Postgres struct {
	Output
	Server  *postgres.Config
	Client  *postgres.Client // of the writers
	sharing pool.Options
	tls     *tls.Config // nil: use the settings of url
}

// NewPostgres checks the configuration. It doesn't connect.
func NewPostgres(cfg *config.Endpoint, site connectors.Site) (*Postgres, error) {
	spec := site.Spec
	if err := cfg.Parse(); err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: PostgreSQL: %w", spec.Name, err), "")
	}

	settings, err := cfg.TLS.ClientIfGiven(spec.Access)
	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: PostgreSQL: %w", spec.Name, err), "")
	}

	o := &Postgres{Output: Output{Config: cfg, Spec: spec, Dialect: dialect.Postgres, Scope: site.Env.Scope}, tls: settings, sharing: cfg.Sharing(site)}
	o.hint = o.errorHint
	timeout, silence := config.StatementTimeout, config.SilentTimeout
	if cfg.Loads() {
		timeout, silence = config.LoadTimeout, config.LoadTimeout
	}

	o.CommitTimeout = config.StatementsPerCommit * timeout
	o.Server, err = postgres.Parse(cfg.URL, postgres.Options{
		TLS: o.tls, Access: spec.Access,
		ApplicationName: "mqb " + spec.Name, ConnectTimeout: cfg.AcquireTimeout,
		LockTimeout: config.LockTimeout, StatementTimeout: timeout, IdleInTransaction: silence,
	})
	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: PostgreSQL: %w", spec.Name, err), "")
	}

	o.Client = o.Server.NewClient(cfg.WriterSharing(o.sharing))
	return o, nil
}

// OpenStore opens the checkpoint table of the database. A claim may wait for the standbys as long as a commit.
func (o *Postgres) OpenStore(ctx context.Context) (*ckpt.Store, error) {
	sharing := o.sharing
	sharing.ReplyTimeout = o.CommitTimeout

	return ckpt.OpenWith(pool.NewContext(ctx, sharing), o.Config.URL, ckpt.DefaultTable, postgres.Options{TLS: o.tls, Access: o.Spec.Access, ConnectTimeout: o.Config.AcquireTimeout})
}

// Inspect calls look with a connection, for statements that change nothing.
func (o *Postgres) Inspect(ctx context.Context, look func(*pgx.Conn) error) error {
	conn, err := o.Client.Acquire(ctx)
	if err != nil {
		return o.WrapError("connect", err)
	}
	defer conn.Release()

	if conn.IsPooled() {
		// lock_timeout would need a transaction, but some of the statements are expected to fail.
		limit := time.AfterFunc(config.LockTimeout, func() { _ = conn.PgConn().CancelRequest(ctx) })
		defer limit.Stop()
	}

	return look(conn.Conn)
}

// WithDetail adds the details that the server sent with its message.
func WithDetail(err error) error {
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok && pg.Detail+pg.Where != "" {
		err = fmt.Errorf("%w: %s", err, cmp.Or(pg.Detail, pg.Where))
		if place := valuePlace.FindStringSubmatch(pg.Where); place != nil && pg.Detail != "" {
			err = fmt.Errorf("%w (%s)", err, place[1])
		}
	}

	return fault.Reword(err, func(text string) string {
		return stageTable.ReplaceAllString(stageLine.ReplaceAllString(text, ""), "(temporary table)")
	})
}

// valuePlace finds the column of a refused value. The details of a bad array or JSON text lack it.
var valuePlace = regexp.MustCompile(`(?m)^COPY [^,\n]*, line \d+, (column [^:\n]*)`)

// Rows with a key pass a temporary table. Its name and its line numbers tell the user nothing.
var (
	stageLine  = regexp.MustCompile(`(: |\n)COPY mqb_stage_\w+, line \d+`)
	stageTable = regexp.MustCompile(`(pg_temp\w*\.)?mqb_stage_\w+`)
)

// wholePayload reports whether the output writes each payload unchanged into one column.
func (o *Postgres) wholePayload() bool { return o.Config.InsertQuery == "" && o.Config.Columns == "" }

func (o *Postgres) errorHint(err error) string {
	switch postgres.Code(err) {
	case postgres.CodeUndefinedTable:
		if o.wholePayload() {
			return "create the table with a column payload, correct its name, or use copy --create or auto_create_table"
		}

		return "create the table, or correct its name"
	case dialect.CodeNoColumn:
		if o.wholePayload() {
			return "set columns: auto to write each field to the column of its name, or add the column payload for whole records"
		}

		return "add the column, or correct its name"
	case dialect.CodeNoConflictKey:
		return "create a unique index on exactly the columns after ON CONFLICT"
	case "42704":
		return "url contains a parameter that is neither a key of this output nor a setting of the server; remove it"
	case "42501":
		return "grant INSERT on the table (with a key also SELECT, UPDATE and DELETE, and TEMPORARY on the database), and SELECT, INSERT and UPDATE on " + ckpt.DefaultTable +
			"; a route from a queue also needs SELECT and INSERT on " + tx.InboxTable + ", or CREATE on the schema"
	case postgres.CodeProtocol:
		return "url leads to a connection pooler, which refuses this parameter; remove it from url, and set it with ALTER ROLE"
	case "28P01", "28000":
		return "check the user and the password in url"
	case "3D000":
		return "create the database, or correct url"
	}

	return ""
}

// FindLock tells a run why its write waits.
func (o *Postgres) FindLock(ctx context.Context) (cause.Cause, error) {
	return o.Client.FindLock(ctx)
}

// Close gives up the connections.
func (o *Postgres) Close() error { return o.Client.Close() }
