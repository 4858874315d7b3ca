package pgsource

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// retryPace is the pause before another try to get a lock.
const retryPace = 100 * time.Millisecond

// hasYielded reports whether some work has failed only so that another session could go first.
func hasYielded(err error) bool {
	return errors.Is(err, postgres.ErrGaveWay) || postgres.Code(err) == postgres.CodeLockTimeout || postgres.Code(err) == postgres.CodeCanceled
}

// giveWay is postgres.GiveWay with the source's watcher.
func (s *source) giveWay(ctx context.Context, conn *pgx.Conn, work func(context.Context) error) error {
	return postgres.GiveWay(ctx, conn, func(ctx context.Context, use func(*pgx.Conn) error) error {
		return s.watcher.Use(ctx, &s.Side, "read pg_locks", use)
	}, work)
}

// patientTries is the number of tries after which the log says that a copy waits.
const patientTries = 100

// untilUnlocked repeats some work while it yields.
func (s *source) untilUnlocked(ctx context.Context, work func() error) error {
	for tries := 1; ; tries++ {
		err := work()
		if !hasYielded(err) {
			return err
		}

		if tries == patientTries {
			s.Log.Warn("mqb waits until another session of the source releases a table", "reason", err)
		}

		if err := wait.Sleep(ctx, retryPace); err != nil {
			return err
		}
	}
}

// queryYielding is query for work that takes locks, as functions that describe a table do. It may be repeated.
func (s *source) queryYielding(ctx context.Context, operation string, work func(context.Context, *pgx.Conn) error) error {
	return s.untilUnlocked(ctx, func() error {
		return s.query(ctx, operation, func(conn *pgx.Conn) error {
			return s.giveWay(ctx, conn, func(ctx context.Context) error { return work(ctx, conn) })
		})
	})
}
