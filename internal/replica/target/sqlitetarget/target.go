// Package sqlitetarget is the target of a sync in SQLite.
package sqlitetarget

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	lib "modernc.org/sqlite/lib"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/sqlite"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/replica/target/sqltarget"
	"github.com/mqbridge/mqb/message"
)

// busyTimeout is how long SQLite waits for a lock before the session looks at its context and tries again.
const busyTimeout = 100 * time.Millisecond

var errEnded = fault.Connection(errors.New("the session was ended"))

type target struct {
	options db.Options
	path    string
	pool    *sql.DB
	// mayCreate is false if the URL has a mode that forbids it.
	mayCreate bool
	// writeTurn holds a value while a session has a transaction. SQLite has no queue for its lock, so without
	// this one a session that copies would starve the one that follows.
	writeTurn chan struct{}

	mu       sync.Mutex
	sessions map[*session]struct{}
}

// New returns the target for a sqlite:// URL. The first write creates a missing file.
func New(options db.Options) (db.Target, error) {
	url := options.URL
	if !strings.Contains(url, "?") {
		url += "?mode=rwc"
	}

	config, err := sqlite.Parse(url, sqlite.Options{LockTimeout: busyTimeout, Access: options.Access})
	if err != nil {
		return nil, fault.Permanent(err, "")
	}

	pool, err := config.Pool()
	if err != nil {
		return nil, fault.Permanent(err, "")
	}

	pool.SetMaxIdleConns(0) // closing a connection ends its transaction
	return &target{
		options: options, path: config.Path(), pool: pool, mayCreate: strings.HasSuffix(url, "mode=rwc"),
		writeTurn: make(chan struct{}, 1), sessions: map[*session]struct{}{},
	}, nil
}

func (t *target) Traits() db.Traits {
	return db.Traits{System: message.SystemSQLite, IsAtomic: true, AltersInTransaction: true, Writers: 1}
}

func (t *target) Connect(_ context.Context, term uint64) (db.Session, error) {
	return t.newSession(term), nil
}

func (t *target) newSession(term uint64) *session {
	s := &session{target: t, term: term, closed: make(chan struct{})}
	s.Session = sqltarget.NewSession(s, sqltarget.SQLite, t.options)
	s.LimitStatements(lib.SQLITE_MAX_SQL_LENGTH)

	t.mu.Lock()
	defer t.mu.Unlock()
	t.sessions[s] = struct{}{}
	return s
}

// EndSessions ends the sessions of this Target. Nobody can take the file's lock from another process.
func (t *target) EndSessions(_ context.Context, term uint64) error {
	return t.closeSessions(func(s *session) bool { return s.term != 0 && s.term <= term })
}

func (t *target) closeSessions(isChosen func(*session) bool) (err error) {
	t.mu.Lock()
	sessions := slices.Collect(maps.Keys(t.sessions))
	t.mu.Unlock()

	for _, s := range sessions {
		if isChosen(s) {
			err = errors.Join(err, s.Close())
		}
	}

	return err
}

func (t *target) Close() error {
	return errors.Join(t.closeSessions(func(*session) bool { return true }), t.pool.Close())
}

func (t *target) isMissing() bool {
	_, err := os.Stat(t.path)
	return errors.Is(err, fs.ErrNotExist)
}

// session opens the file when it first needs it, so that looking at a missing one doesn't create it.
type session struct {
	*sqltarget.Session
	target *target
	term   uint64
	closed chan struct{}

	// mu guards what Close changes, since EndSessions calls it from another goroutine.
	mu      sync.Mutex
	conn    *sql.Conn
	hasTurn bool
}

// The sync finds most of these by type assertion.
var _ interface {
	db.Session
	db.ComputedLister
	db.Locator
	db.Matcher
	db.Purger
	db.Rebuilder
	db.Trier
} = (*session)(nil)

func (s *session) isClosed() bool {
	select {
	case <-s.closed:
		return true
	default:
		return false
	}
}

// connection returns the connection, which it opens once.
func (s *session) connection(ctx context.Context) (*sql.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.isClosed():
		return nil, errEnded
	case s.conn != nil:
		return s.conn, nil
	}

	conn, err := s.target.pool.Conn(ctx)
	if err != nil {
		return nil, err
	}

	// The source has checked its foreign keys, and the changes of a commit come in another order.
	if _, err := conn.ExecContext(ctx, "PRAGMA foreign_keys = OFF"); err != nil {
		return nil, errors.Join(err, conn.Close())
	}

	s.conn = conn
	return conn, nil
}

// whenUnlocked repeats a call for as long as another connection has locked the file.
func (s *session) whenUnlocked(ctx context.Context, call func(*sql.Conn) error) error {
	for {
		conn, err := s.connection(ctx)
		if err == nil {
			err = call(conn)
		}

		if sqlite.Code(err)&0xff != lib.SQLITE_BUSY {
			return err
		}

		// Some conflicts end a call at once, without the busy timeout.
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(time.Millisecond):
		}
	}
}

func (s *session) execWhenUnlocked(ctx context.Context, statement string) error {
	return s.whenUnlocked(ctx, func(conn *sql.Conn) error {
		_, err := conn.ExecContext(ctx, statement)
		return err
	})
}

// begin takes the write lock, unless the session has it.
func (s *session) begin(ctx context.Context) error {
	if s.isWriting() {
		return nil
	}

	select {
	case s.target.writeTurn <- struct{}{}:
	case <-s.closed:
		return errEnded
	case <-ctx.Done():
		return ctx.Err()
	}

	s.mu.Lock()
	s.hasTurn = true
	s.mu.Unlock()

	err := s.useWALIfNew(ctx)
	if err == nil {
		err = s.execWhenUnlocked(ctx, "BEGIN IMMEDIATE")
	}

	if err != nil {
		_ = s.End(ctx, "ROLLBACK")
	}

	return err
}

// useWALIfNew lets the readers of a new file continue during a commit. The mode of an existing file is its owner's choice.
func (s *session) useWALIfNew(ctx context.Context) error {
	if info, err := os.Stat(s.target.path); err == nil && info.Size() > 0 {
		return nil
	}

	return s.execWhenUnlocked(ctx, "PRAGMA journal_mode = WAL")
}

func (s *session) isWriting() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.hasTurn
}

func (s *session) releaseTurn() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.hasTurn {
		s.hasTurn = false
		<-s.target.writeTurn
	}
}

func (s *session) Write(ctx context.Context, statements string) (int64, error) {
	if err := s.begin(ctx); err != nil {
		return 0, err
	}

	conn, err := s.connection(ctx)
	if err != nil {
		return 0, err
	}

	result, err := conn.ExecContext(ctx, statements)
	if err != nil {
		return 0, err
	}

	return result.RowsAffected()
}

func (s *session) End(ctx context.Context, statement string) error {
	if !s.isWriting() {
		if s.isClosed() {
			return errEnded
		}

		return nil
	}

	if statement == "COMMIT" {
		if err := s.execWhenUnlocked(ctx, statement); err != nil {
			return err
		}

		s.releaseTurn()
		return nil
	}

	defer s.releaseTurn()

	// After some errors SQLite has rolled back already. Then it reports the general error. A failed
	// renameQuietly may have left its setting.
	if err := s.execWhenUnlocked(context.WithoutCancel(ctx), "PRAGMA legacy_alter_table = OFF; "+statement); sqlite.Code(err) != lib.SQLITE_ERROR {
		return err
	}

	return nil
}

// QueryContext implements sqlrows.Querier.
func (s *session) QueryContext(ctx context.Context, query string, args ...any) (rows *sql.Rows, err error) {
	err = s.whenUnlocked(ctx, func(conn *sql.Conn) error {
		rows, err = conn.QueryContext(ctx, query, args...)
		return err
	})

	return rows, err
}

func (s *session) readRows(ctx context.Context, query string, args ...any) sqlrows.Result {
	return sqlrows.Query(ctx, s, query, args...)
}

func (s *session) Query(ctx context.Context, _ db.Name, query string) (*sql.Rows, error) {
	return s.QueryContext(ctx, query)
}

func (s *session) Touch(db.Name) {}

func (s *session) CreateStateTable(ctx context.Context) error {
	return s.Exec(ctx, "CREATE TABLE IF NOT EXISTS "+db.StateTable+
		" (sync text NOT NULL, name text NOT NULL, term integer NOT NULL, value text NOT NULL, PRIMARY KEY (sync, name))")
}

func (s *session) LockTerm(ctx context.Context) (term uint64, err error) {
	if err := s.begin(ctx); err != nil {
		return 0, err
	}

	err = s.readRows(ctx, s.Store.SelectTerm()).Each([]any{&term}, func() {})
	return term, err
}

func (s *session) UpsertClause(p *sqltarget.Plan) string {
	updated := slices.DeleteFunc(slices.Clone(p.Written), p.IsKey)
	target := " ON CONFLICT (" + sqltarget.JoinEach(p.From.Key, ", ", func(i int) string { return p.To[i].Compared }) + ")"
	if len(updated) == 0 {
		return target + " DO NOTHING"
	}

	return target + " DO UPDATE SET " + sqltarget.JoinEach(updated, ", ", func(i int) string { return p.To[i].Quoted + " = excluded." + p.To[i].Quoted })
}

func (s *session) IsConflict(err error) bool {
	code := sqlite.Code(err)
	return code == lib.SQLITE_CONSTRAINT_UNIQUE || code == lib.SQLITE_CONSTRAINT_PRIMARYKEY
}

func (s *session) Classify(err error) error {
	if s.IsConflict(err) {
		return fault.Permanent(err, "drop the target's unique index")
	}

	switch sqlite.Code(err) & 0xff {
	case lib.SQLITE_CONSTRAINT, lib.SQLITE_MISMATCH, lib.SQLITE_TOOBIG:
		return fault.Permanent(fmt.Errorf("%w: %w", db.ErrValue, err), "change the target's column, or remove its constraint")
	case lib.SQLITE_CANTOPEN, lib.SQLITE_READONLY, lib.SQLITE_PERM:
		return fault.Permanent(err, "let the user of mqb write to "+s.target.path+" and its directory")
	case lib.SQLITE_ERROR, lib.SQLITE_AUTH, lib.SQLITE_NOTADB, lib.SQLITE_CORRUPT:
		return fault.Permanent(err, "")
	}

	return &fault.Error{Class: fault.ClassRetryable, Err: err}
}

// Close waits for a running statement.
func (s *session) Close() error {
	s.mu.Lock()
	conn := s.conn
	if s.conn = nil; !s.isClosed() {
		close(s.closed)
	}

	s.mu.Unlock()

	s.target.mu.Lock()
	delete(s.target.sessions, s)
	s.target.mu.Unlock()

	defer s.releaseTurn()
	if conn == nil {
		return nil
	}

	if err := conn.Close(); !errors.Is(err, sql.ErrConnDone) {
		return err
	}

	return nil
}
