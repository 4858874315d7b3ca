package source

import (
	"context"
	"crypto/tls"
	"database/sql"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/pool"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/sqlite"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// connectInput sets how the source reaches its table.
func (s *source) connectInput(site connectors.Site, settings *tls.Config) error {
	// A queue waits for nothing while it has a connection.
	sharing := s.cfg.Sharing(site)
	sharing.IsInput = s.cfg.CursorColumn != "" || s.cfg.OrderColumn != ""
	if s.cfg.Query != "" {
		// A result holds its connection while the output needs another, and leaves its session read-only.
		sharing = pool.Options{}
	}

	s.open = func(ctx context.Context) (cursorTable, error) { return openSQLTable(ctx, s.cfg, s.spec, s.connect) }

	switch s.cfg.Dialect() {
	case dialect.Postgres:
		server, err := postgres.Parse(s.cfg.URL, postgres.Options{
			TLS: settings, Access: s.spec.Access, ApplicationName: "mqb " + s.spec.Name, ConnectTimeout: s.cfg.AcquireTimeout, LockTimeout: config.LockTimeout,
		})
		if err != nil {
			return err
		}

		client := server.NewClient(sharing)
		s.client, s.connect = client, func() (*sql.DB, error) { return client.BorrowedDB(), nil }
		s.open = func(ctx context.Context) (cursorTable, error) {
			return openPostgresTable(ctx, s.cfg, s.spec, client, server.User())
		}
	case dialect.MySQL:
		server, err := mysql.Parse(s.cfg.URL, mysql.Options{TLS: settings, Access: s.spec.Access, ConnectTimeout: s.cfg.AcquireTimeout, LockTimeout: config.LockTimeout})
		if err != nil {
			return err
		}

		if sharing.IsInput {
			server = server.ForReading()
		} else if s.cfg.Query != "" {
			server = server.ForReading().WithoutLimits() // a slow output pauses the result
		}

		purpose := "delete"
		if s.cfg.CursorColumn != "" {
			purpose = "read" // findWriters needs a session that has never written
		}

		client := server.NewClient(purpose, sharing)
		s.client, s.connect = client, func() (*sql.DB, error) { return client.BorrowedDB(), nil }
	default:
		file, err := sqlite.Parse(s.cfg.URL, sqlite.Options{Access: s.spec.Access, LockTimeout: config.LockTimeout})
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

// FindLock tells a run why its read waits.
func (s *source) FindLock(ctx context.Context) (cause.Cause, error) {
	switch client := s.client.(type) {
	case *postgres.Client:
		return client.FindLock(ctx)
	case *mysql.Client:
		return client.FindLock(ctx, s.cfg.TableName().Table)
	}

	return cause.Cause{}, nil
}

// FindLock tells a run why its read waits.
func (s *drainSource) FindLock(ctx context.Context) (cause.Cause, error) { return s.rows.FindLock(ctx) }

// sleepUnwatched interrupts a watched read for a pause, during which nothing waits for the server.
func sleepUnwatched(ctx context.Context, pause time.Duration) error {
	watch := cause.WatchOf(ctx)
	watch.End()
	defer watch.Begin()

	return wait.Sleep(ctx, pause)
}
