package pgsource

import (
	"context"
	"slices"
	"sync"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

// snapshot implements db.Snapshot. Its connections are outside of transactions, unless they are reading.
type snapshot struct {
	*source
	moment

	mu   sync.Mutex
	idle []*pgx.Conn
}

// moment is what one transaction has seen of some tables.
type moment struct {
	view   db.View
	tables []*db.Table
	// relations is by the OID of a table, and sizes by the OID of a leaf.
	relations map[uint32]*postgres.Relation
	sizes     map[uint32]leafSize
}

const beginSnapshot = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; "

// briefLockWait bounds the wait for locks that NOWAIT doesn't cover, such as locks on indexes. A session that waits while
// holding a lock can be part of a deadlock, and the server may choose the application as its victim.
const briefLockWait = "'100ms'"

// After beginReading, releaseLocks frees all tables and keeps the snapshot.
const (
	beginReading = beginSnapshot + "SET LOCAL lock_timeout = " + briefLockWait + "; SAVEPOINT unlocked; "
	releaseLocks = "ROLLBACK TO unlocked"
)

func lockForReading(table *db.Table) string {
	return "LOCK TABLE " + postgres.FromClause(table) + " IN ACCESS SHARE MODE NOWAIT; "
}

func (s *source) Snapshot(ctx context.Context, tables []*db.Table) (db.Snapshot, error) {
	taken := &snapshot{source: s}
	conn, err := taken.takeConn(ctx)
	if err != nil {
		return nil, err
	}

	// This wait doesn't give way: a cancel would end the wait for the standbys without an error.
	err = awaitLoggedCommits(ctx, conn, tables)
	if taken.returnConn(ctx, conn); err == nil {
		err = taken.use(ctx, func(ctx context.Context, conn *pgx.Conn) (err error) {
			taken.moment, err = s.readMoment(ctx, conn, tables)
			return err
		})
	}

	if err != nil {
		_ = taken.Close()
		return nil, s.WrapError("take a snapshot", err)
	}

	return taken, nil
}

// readMoment begins a transaction, and leaves it open without locks.
func (s *source) readMoment(ctx context.Context, conn *pgx.Conn, tables []*db.Table) (seen moment, err error) {
	// The locks come first: a table that is rewritten after the snapshot would look empty in it.
	sql := beginReading
	oids := make([]uint32, len(tables))
	for i, table := range tables {
		oids[i] = postgres.OIDOf(table)
		sql += lockForReading(table)
	}

	if _, err := conn.Exec(ctx, sql); err != nil {
		return seen, err
	}

	// The statement takes the snapshot first, and then looks where the log ends.
	if err := conn.QueryRow(ctx, "SELECT pg_current_wal_insert_lsn() || ' ' || pg_current_snapshot()").Scan(&seen.view); err != nil {
		return seen, err
	}

	query := s.catalogQuery(oids...)
	query.HasDefinitions = true
	relations, err := postgres.ReadRelations(ctx, conn, query)
	if err != nil {
		return seen, err
	}

	seen.relations = map[uint32]*postgres.Relation{}
	for _, relation := range relations {
		if tables[slices.Index(oids, relation.OID)].Name == relation.FullName() { // otherwise another table is locked
			seen.tables, seen.relations[relation.OID] = append(seen.tables, s.describe(relation)), relation
		}
	}

	if seen.sizes, err = readSizes(ctx, conn, seen.tables); err != nil {
		return seen, err
	}

	_, err = conn.Exec(ctx, releaseLocks)
	return seen, err
}

func (s *snapshot) Tables() []*db.Table { return s.tables }
func (s *snapshot) View() db.View       { return s.view }

func (s *snapshot) Close() error {
	for _, conn := range s.idle {
		s.spare.keep(conn)
	}

	s.idle = nil

	return nil
}

// use lends a connection to some work, and ends its transaction afterwards. The work is repeated if it has given way.
func (s *snapshot) use(ctx context.Context, work func(context.Context, *pgx.Conn) error) error {
	return s.untilUnlocked(ctx, func() error {
		conn, err := s.takeConn(ctx)
		if err != nil {
			return err
		}

		err = s.giveWay(ctx, conn, func(ctx context.Context) error { return work(ctx, conn) })
		if err == nil || hasYielded(err) {
			s.returnConn(ctx, conn)
		} else {
			postgres.CloseConn(conn) // it may be in the middle of a result
		}

		return err
	})
}

func (s *snapshot) takeConn(ctx context.Context) (conn *pgx.Conn, err error) {
	s.mu.Lock()
	if n := len(s.idle); n > 0 {
		conn, s.idle = s.idle[n-1], s.idle[:n-1]
	}

	s.mu.Unlock()

	if conn == nil {
		conn, err = s.connectForCopy(ctx)
	}

	return conn, err
}

func (s *snapshot) returnConn(ctx context.Context, conn *pgx.Conn) {
	if conn.IsClosed() || conn.PgConn().TxStatus() != 'I' {
		if _, err := conn.Exec(ctx, "ROLLBACK"); err != nil {
			postgres.CloseConn(conn)
			return
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.idle = append(s.idle, conn)
}

// copyName is the application_name of the sessions that copy for a slot.
func copyName(slot string) string { return slot + " copy" }

func (s *source) connectForCopy(ctx context.Context) (conn *pgx.Conn, err error) {
	if conn = s.spare.take(ctx); conn == nil {
		conn, _, err = s.Dial(ctx)
	}

	if slot := s.slot.Load(); err == nil && slot != nil {
		if _, err := conn.Exec(ctx, "SET application_name = "+postgres.QuoteText(copyName(*slot))); err != nil {
			postgres.CloseConn(conn)
			return nil, s.WrapError("connect", err)
		}
	}

	return conn, err
}
