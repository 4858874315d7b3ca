package postgrescdc

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	dial "github.com/mqbridge/mqb/internal/db/postgres"
)

// maxAttempts is how often in a row migrations may interrupt some work. Then the run ends, and is retried later.
const maxAttempts = 5

// giveWay runs statements that lock tables. If another session waits for them, it lets that one pass and runs them
// again. A transaction can't do that, so a caller that has begun one must watch for waiters.
func (s *source) giveWay(ctx context.Context, conn *pgx.Conn, work func(context.Context) error) error {
	if conn.PgConn().TxStatus() != 'I' {
		return work(ctx)
	}

	var watcher *pgx.Conn
	defer func() {
		if watcher != nil {
			dial.CloseConn(watcher)
		}
	}()

	lend := func(ctx context.Context, use func(*pgx.Conn) error) (err error) {
		if watcher == nil {
			if watcher, err = s.dial.Connect(ctx); err != nil {
				return err
			}
		}

		return use(watcher)
	}

	for attempt := 1; ; attempt++ {
		if err := dial.GiveWay(ctx, conn, lend, work); !errors.Is(err, dial.ErrGaveWay) || conn.IsClosed() || attempt == maxAttempts {
			return err
		}
	}
}

// lend is the dial.Lender of a copy, during which the session is idle.
func (s *session) lend(_ context.Context, use func(*pgx.Conn) error) error { return use(s.conn) }
