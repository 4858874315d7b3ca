package sqlx

import (
	"context"
	"errors"
	"time"

	"github.com/mqbridge/mqb/internal/cause"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/sqlite"
	"github.com/mqbridge/mqb/internal/wait"
)

// diagnose implements connectors.Type.Diagnose.
func diagnose(err error) cause.Cause {
	return postgres.Diagnose(err).Or(mysql.Diagnose(err)).Or(sqlite.Diagnose(err))
}

var errNoTable = errors.New("no such table")

// missingTable returns errNoTable for a table that doesn't exist.
func missingTable(name tableName) error {
	return cause.Mark(errNoTable, cause.Cause{Kind: cause.Missing, Object: cause.Named("table", name.table)})
}

// FindLock tells a run why its read waits.
func (s *source) FindLock(ctx context.Context) (cause.Cause, error) {
	switch client := s.client.(type) {
	case *postgres.Client:
		return client.FindLock(ctx)
	case *mysql.Client:
		return client.FindLock(ctx, s.cfg.tableName().table)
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
