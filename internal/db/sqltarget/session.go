// Package sqltarget has the targets of a sync for MySQL, MariaDB and SQLite.
//
// Both kinds of database get rows as statements with many literals, so they share one session type for
// rows and state. Each has its own code for connections, types and schema changes.
package sqltarget

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/fault"
	"github.com/mqbridge/mqb/message"
)

// database is what a session needs from its system.
type database interface {
	// write runs statements in the transaction, which it begins if needed. It returns how many rows they matched.
	write(ctx context.Context, statements string) (int64, error)
	// end runs COMMIT or ROLLBACK, if there is a transaction.
	end(ctx context.Context, statement string) error
	// query reads a table, with the session's own changes.
	query(ctx context.Context, table db.Name, query string) (*sql.Rows, error)
	// touch announces that the transaction is going to use a table.
	touch(table db.Name)

	// describe returns nil if there is no such table.
	describe(ctx context.Context, name db.Name) (*table, error)
	isView(ctx context.Context, name db.Name) (bool, error)
	// alterStatements returns the statements for a change of a table.
	alterStatements(ctx context.Context, existing *table, placed db.Placement, change db.Alteration) ([]string, error)
	createStateTable(ctx context.Context) error
	// lockTerm returns the term, which can't change until the transaction ends.
	lockTerm(ctx context.Context) (uint64, error)

	// upsertClause follows an INSERT, and makes it update the row that has the same key.
	upsertClause(p *plan) string
	// deleteEqual deletes one equal row for each row of a table without a key. It returns how many it found.
	deleteEqual(ctx context.Context, p *plan, rows []db.Row) (int64, error)
	// orderOf returns a function that makes a column and the literals of two bounds compare as they do in the
	// source. Otherwise it returns errors.ErrUnsupported.
	orderOf(ctx context.Context, existing *table, to *column, source message.Type, bounds []string) (func(string) string, error)

	// isConflict reports whether a unique index has refused a row.
	isConflict(err error) bool
	// classify gives an error of the driver its class and a hint.
	classify(err error) error
}

// session has the parts of a db.Session that all systems share.
type session struct {
	syntax
	db        database
	sync      string
	log       *slog.Logger
	converter *db.Converter
	// maxStatement is the size of the largest statement that the database takes.
	maxStatement int

	plans         map[db.Name]*plan
	hasStateTable bool
	// statement and item are reused for each statement, and for each of its rows.
	statement, item []byte
}

func newSession(server database, dialect syntax, options db.Options) *session {
	log := options.Log
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}

	return &session{
		syntax: dialect, db: server, sync: options.Sync, log: log,
		converter: db.NewConverter(dialect.system, options.Values), plans: map[db.Name]*plan{},
	}
}

// wrap says what has failed, and makes sure that the error has a class. It returns nil for nil.
func (s *session) wrap(err error, action string, table db.Name) error {
	if err == nil {
		return nil
	}

	if table.Table != "" {
		action += " " + table.String()
	}

	return fmt.Errorf("%s: %w", action, classified(err, s.db.classify))
}

func classified(err error, classify func(error) error) error {
	switch {
	case err == nil, errors.As(err, new(*fault.Error)), errors.Is(err, checkpoint.ErrFenced), errors.Is(err, context.Canceled):
		return err
	case errors.Is(err, db.ErrValue), errors.Is(err, db.ErrOrder):
		return fault.Permanent(err, "")
	}

	return classify(err)
}

// exec runs statements in the transaction, one after the other.
func (s *session) exec(ctx context.Context, statements ...string) error {
	for _, statement := range statements {
		if _, err := s.db.write(ctx, statement); err != nil {
			return err
		}
	}

	return nil
}

// tryWrites undoes the writes of a function if a unique index refuses one. Then it returns db.ErrOrder.
func (s *session) tryWrites(ctx context.Context, writes func() error) error {
	if err := s.exec(ctx, "SAVEPOINT mqb"); err != nil {
		return err
	}

	err := writes()
	switch {
	case err == nil:
	case s.db.isConflict(err):
		if err := s.exec(ctx, "ROLLBACK TO SAVEPOINT mqb"); err != nil {
			return err
		}

		if mysql.Code(err) == codeDivisionByZero { // see upsertClause
			err = errors.New("a row with another key has the same value in a unique index")
		}

		err = fmt.Errorf("%w: %w", db.ErrOrder, err)
	default:
		return err
	}

	// In MySQL, the next savepoint replaces this one, which saves a round trip.
	if !s.isMySQL() {
		if err := s.exec(ctx, "RELEASE SAVEPOINT mqb"); err != nil {
			return err
		}
	}

	return err
}

// Rollback implements db.Session.
func (s *session) Rollback(ctx context.Context) error {
	clear(s.plans)
	s.hasStateTable = false
	return s.wrap(s.db.end(ctx, "ROLLBACK"), "roll back", db.Name{})
}
