package source

import (
	"context"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

// postgresQueries borrows a connection for each query of a postgresTable, and keeps it while the result is open.
type postgresQueries struct {
	client *postgres.Client
	// These are the same connection, or nil between two queries.
	borrowed *postgres.Conn
	conn     *pgx.Conn

	result  *pgconn.ResultReader
	isFirst bool // result is before its first row
	// cancelResult ends result. Other goroutines use it.
	cancelResult atomic.Pointer[context.CancelFunc]
}

// withConnection calls use with conn set. Behind a pooler, it begins a transaction, which has the settings for
// the text of values.
func (q *postgresQueries) withConnection(ctx context.Context, use func() error) error {
	if q.borrowed != nil {
		return use()
	}

	conn, err := q.client.Acquire(ctx)
	if err != nil {
		return err
	}

	q.borrowed, q.conn = conn, conn.Conn
	defer q.release()
	if conn.IsPooled() {
		if err := conn.PgConn().Exec(ctx, conn.BeginSQL()).Close(); err != nil {
			return err
		}
	}

	return use()
}

// release returns the connection, unless a result is open.
func (q *postgresQueries) release() {
	if q.borrowed == nil || q.result != nil {
		return
	}

	if pg := q.conn.PgConn(); !pg.IsClosed() && pg.TxStatus() != 'I' {
		ctx, cancel := context.WithTimeout(context.Background(), config.ReplyTimeout)
		defer cancel()
		_ = pg.Exec(ctx, "COMMIT").Close() // it has only read
	}

	q.borrowed.Release()
	q.borrowed, q.conn = nil, nil
}

// openResult starts a query within withConnection. Its result outlives ctx.
func (q *postgresQueries) openResult(ctx context.Context, query string, args postgresArguments) {
	life, cancel := context.WithCancel(context.Background())
	q.cancelResult.Store(&cancel)
	defer context.AfterFunc(ctx, cancel)()

	q.result, q.isFirst = q.conn.PgConn().ExecParams(life, query, args.values, args.types, nil, nil), true
}

// skipRest ends the result, and returns its connection.
func (q *postgresQueries) skipRest() (err error) {
	if q.result != nil {
		_, err = q.result.Close()
		q.result = nil
		q.interrupt() // frees the context
	}

	q.release()
	return err
}

func (q *postgresQueries) interrupt() {
	if cancel := q.cancelResult.Load(); cancel != nil {
		(*cancel)()
	}
}

func (q *postgresQueries) close() {
	if q.result != nil {
		_ = q.conn.PgConn().Conn().Close() // don't wait for the rest of the rows
		q.result = nil
		q.borrowed.Discard()
		q.borrowed, q.conn = nil, nil
	}

	q.interrupt()
}
