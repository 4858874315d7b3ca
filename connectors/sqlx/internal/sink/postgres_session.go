package sink

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/encode"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

// postgresSession is the session of PostgreSQL. It borrows a connection for each commit.
type postgresSession struct {
	client *postgres.Client
	// mark is in each transaction, so that the next owner can end it.
	mark    postgres.Writer
	writers []*postgresWriter
	fence   *postgres.Statement // nil if the run writes only dead letters
	inbox   string              // quoted; empty if the run has none

	sessionState
	// These are the same connection, or nil between two commits.
	borrowed *postgres.Conn
	conn     *pgx.Conn
	pg       *pgconn.PgConn
}

func (s *postgresSession) acquire(ctx context.Context) error {
	if s.borrowed != nil {
		return nil
	}

	if err := s.life.Err(); err != nil {
		return err
	}

	conn, err := s.client.Acquire(ctx)
	if err == nil {
		s.borrowed, s.conn, s.pg = conn, conn.Conn, conn.PgConn()
	}

	return err
}

func (s *postgresSession) release(ctx context.Context, _ error) {
	if s.borrowed != nil && !s.isOpen {
		s.borrowed.ReleaseAfter(ctx)
		s.borrowed, s.conn, s.pg = nil, nil, nil
	}
}

// Close implements tx.Session. It interrupts a commit, and discards a load.
func (s *postgresSession) Close() error {
	s.closed.Store(true)
	s.life.End()

	s.connLock.Lock()
	defer s.connLock.Unlock()
	s.isOpen = false
	s.release(s.life, nil)
	return nil
}

// opPrepare is the operation of equip.
const opPrepare = "prepare the transaction"

// equip gives the connection the statements and temporary tables that a commit of so many rows needs, unless it has them.
func (s *postgresSession) equip(ctx context.Context, rows int) error {
	if s.isOpen || s.borrowed.IsPooled() {
		return nil
	}

	if s.fence != nil {
		if err := s.borrowed.Declare(ctx, s.fence); err != nil {
			return err
		}
	}

	if err := s.borrowed.Declare(ctx, tableinfo.ShapeCheck); err != nil {
		return err
	}

	return s.createStages(ctx, rows)
}

// beginSQL returns the statements that begin a transaction, to be sent with its first rows. Behind a pooler, it begins
// the transaction itself and returns "": only then is it known which session needs the temporary tables.
func (s *postgresSession) beginSQL(ctx context.Context) (string, error) {
	begin := joinStatements(s.borrowed.BeginSQL(), s.mark.MarkSQL())
	if !s.borrowed.IsPooled() {
		return begin, nil
	}

	if err := s.exec(ctx, begin); err != nil {
		return "", err
	}

	return "", s.createStages(ctx, 0)
}

// beginNow begins a transaction.
func (s *postgresSession) beginNow(ctx context.Context) error {
	begin, err := s.beginSQL(ctx)
	if err != nil {
		return err
	}

	return s.exec(ctx, begin)
}

// exec runs statements, if there are any.
func (s *postgresSession) exec(ctx context.Context, sql string) error {
	if sql == "" {
		return nil
	}

	return s.pg.Exec(ctx, sql).Close()
}

// maxStages is for how many tables a session has temporary ones. Each commit empties all of them.
const maxStages = 8

// createStages creates the temporary tables for upserts. The tables of a name are the same for all routes.
// If the session has no room, a few rows do without them. Otherwise many routes would replace each other's tables
// with each commit, and bloat the catalog.
func (s *postgresSession) createStages(ctx context.Context, rows int) error {
	existing := s.borrowed.Temporary()
	for _, w := range s.writers {
		x := w.target.Load()
		if x == nil || x.Key == nil || existing[x.StageName] {
			continue
		}

		if len(existing) >= maxStages {
			if rows < minCopiedRows && w.edits != nil && !w.sink.Config.Loads() {
				continue
			}

			clear(existing)
			if err := s.exec(ctx, "DISCARD TEMP"); err != nil {
				return err
			}

			return s.createStages(ctx, rows)
		}

		// The batch is atomic, so the columns of an altered table never get this name.
		var batch pgconn.Batch
		for _, statement := range x.CreateStageSQL() {
			batch.ExecParams(statement, nil, nil, nil, nil)
		}

		x.Table.Shape.AddCheck(&batch, s.borrowed)
		err := s.pg.ExecBatch(ctx, &batch).Close()
		switch code := postgres.Code(err); {
		case code == postgres.CodeDivisionByZero, code == dialect.CodeNoColumn:
			return fmt.Errorf("table %s %w", x.Table.Name, errAltered)
		case err != nil:
			return err
		case !s.borrowed.IsPooled():
			existing[x.StageName] = true
		}
	}

	return nil
}

// hasStage reports whether createStages has given the connection the temporary tables of a target.
func (s *postgresSession) hasStage(x *encode.Target) bool {
	return s.borrowed.IsPooled() || s.borrowed.Temporary()[x.StageName]
}
