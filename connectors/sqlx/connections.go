package sqlx

import (
	"context"
	"crypto/tls"
	"database/sql"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/pool"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/sqlite"
	"github.com/mqbridge/mqb/internal/sqlconns"
)

// sharing returns how the endpoint uses the connections of its node.
func (c *endpoint) sharing(site connectors.Site) pool.Options {
	return pool.Options{
		Servers: sqlconns.Of(site.Env.Scope), Credentials: pool.Credentials(c.TLS, site.Spec.Access),
		Max: int(c.MaxConnections), Min: int(c.MinConnections), MaxIdle: c.IdleTimeout, MaxLifetime: c.MaxLifetime,
	}
}

// writerSharing returns the options for the transactions of an output. A load has a connection of its own, outside of
// the bound. It waits for its input within its transaction, and that may need one of the shared connections.
func (c *endpoint) writerSharing(shared pool.Options) pool.Options {
	if c.loads() {
		return pool.Options{MaxIdle: time.Second}
	}

	return shared
}

// connectInput sets how the source reaches its table.
func (s *source) connectInput(site connectors.Site, settings *tls.Config) error {
	// A queue waits for nothing while it has a connection.
	sharing := s.cfg.sharing(site)
	sharing.IsInput = s.cfg.CursorColumn != "" || s.cfg.OrderColumn != ""
	s.open = func(ctx context.Context) (cursorTable, error) { return openSQLTable(ctx, s.cfg, s.spec, s.connect) }

	switch s.cfg.dialect() {
	case dialectPostgres:
		server, err := postgres.Parse(s.cfg.URL, postgres.Options{
			TLS: settings, Access: s.spec.Access, ApplicationName: "mqb " + s.spec.Name, ConnectTimeout: s.cfg.AcquireTimeout, LockTimeout: lockTimeout,
		})
		if err != nil {
			return err
		}

		client := server.NewClient(sharing)
		s.client, s.connect = client, func() (*sql.DB, error) { return client.BorrowedDB(), nil }
		s.open = func(ctx context.Context) (cursorTable, error) {
			return openPostgresTable(ctx, s.cfg, s.spec, client, server.User())
		}
	case dialectMySQL:
		server, err := mysql.Parse(s.cfg.URL, mysql.Options{TLS: settings, Access: s.spec.Access, ConnectTimeout: s.cfg.AcquireTimeout, LockTimeout: lockTimeout})
		if err != nil {
			return err
		}

		if sharing.IsInput {
			server = server.ForReading()
		}

		purpose := "delete"
		if s.cfg.CursorColumn != "" {
			purpose = "read" // findWriters needs a session that has never written
		}

		client := server.NewClient(purpose, sharing)
		s.client, s.connect = client, func() (*sql.DB, error) { return client.BorrowedDB(), nil }
	default:
		file, err := sqlite.Parse(s.cfg.URL, sqlite.Options{Access: s.spec.Access, LockTimeout: lockTimeout})
		if err != nil {
			return err
		}

		s.connect = file.Pool
	}

	return nil
}

// isLockTimeout reports whether a statement has given up on a lock. A reader then tries again. It only had to
// let others use its connection.
func isLockTimeout(err error) bool {
	return postgres.Code(err) == postgres.CodeLockTimeout || mysql.Code(err) == mysql.CodeLockTimeout
}
