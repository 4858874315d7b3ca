// Package sqltarget has the session that the sync's targets for MySQL and SQLite share.
//
// Both kinds of database get rows as statements with many literals, so one type handles their rows and state.
// The packages mysqltarget and sqlitetarget add connections, types and schema changes. The tests of both are here.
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
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/message"
)

// Database is what a session needs from its system.
type Database interface {
	// Write runs statements in the transaction, which it begins if needed. It returns how many rows they matched.
	Write(ctx context.Context, statements string) (int64, error)
	// End runs COMMIT or ROLLBACK, if there is a transaction.
	End(ctx context.Context, statement string) error
	// Query reads a table, with the session's own changes.
	Query(ctx context.Context, table db.Name, query string) (*sql.Rows, error)
	// Touch announces that the transaction is going to use a table.
	Touch(table db.Name)

	// ReadTable returns nil if there is no such table.
	ReadTable(ctx context.Context, name db.Name) (*Table, error)
	IsView(ctx context.Context, name db.Name) (bool, error)
	// AlterStatements returns the statements for a change of a table.
	AlterStatements(ctx context.Context, existing *Table, placed db.Placement, change db.Alteration) ([]string, error)
	CreateStateTable(ctx context.Context) error
	// LockTerm returns the term, which can't change until the transaction ends.
	LockTerm(ctx context.Context) (uint64, error)

	// UpsertClause follows an INSERT, and makes it update the row that has the same key.
	UpsertClause(p *Plan) string
	// DeleteEqual deletes one equal row for each row of a table without a key. It returns how many it found.
	DeleteEqual(ctx context.Context, p *Plan, rows []db.Row) (int64, error)
	// OrderOf returns a function that makes a column and the literals of two bounds compare as they do in the
	// source. Otherwise it returns errors.ErrUnsupported.
	OrderOf(ctx context.Context, existing *Table, to *Column, source message.Type, bounds []string) (func(string) string, error)

	// IsConflict reports whether a unique index has refused a row.
	IsConflict(err error) bool
	// Classify gives an error of the driver its class and a hint.
	Classify(err error) error
}

// Session has the parts of a db.Session that all systems share.
type Session struct {
	Syntax
	db        Database
	Log       *slog.Logger
	Converter *db.Converter
	Store     *StateStore
	writer    *rowWriter
	Plans     map[db.Name]*Plan
}

// NewSession returns the shared part of a session of a database.
func NewSession(server Database, dialect Syntax, options db.Options) *Session {
	log := options.Log
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}

	converter := options.NewConverter(dialect.System)
	writer := &rowWriter{Syntax: dialect, db: server, converter: converter}
	store := &StateStore{Syntax: dialect, db: server, writer: writer, sync: options.Sync}

	return &Session{Syntax: dialect, db: server, Log: log, Converter: converter, Store: store, writer: writer, Plans: map[db.Name]*Plan{}}
}

// LimitStatements sets the size of the largest statement that the database takes.
func (s *Session) LimitStatements(bytes int) { s.writer.maxStatement = bytes }

// Wrap says what has failed, and makes sure that the error has a class. It returns nil for nil.
func (s *Session) Wrap(err error, action string, table db.Name) error {
	if err == nil {
		return nil
	}

	if table.Table != "" {
		action += " " + table.String()
	}

	return fmt.Errorf("%s: %w", action, Classified(err, s.db.Classify))
}

// Classified gives an error a class, unless it has one.
func Classified(err error, classify func(error) error) error {
	switch {
	case err == nil, errors.As(err, new(*fault.Error)), errors.Is(err, checkpoint.ErrFenced), errors.Is(err, context.Canceled):
		return err
	case errors.Is(err, db.ErrValue):
		return fault.Permanent(err, db.ValueRemedy(err))
	case errors.Is(err, db.ErrOrder):
		return fault.Permanent(err, "")
	}

	return classify(err)
}

// Exec runs statements in the transaction, one after the other.
func (s *Session) Exec(ctx context.Context, statements ...string) error {
	for _, statement := range statements {
		if _, err := s.db.Write(ctx, statement); err != nil {
			return err
		}
	}

	return nil
}

// CodeDivisionByZero is the error by which the UpsertClause of MySQL refuses a row.
const CodeDivisionByZero = 1365

// tryWrites undoes the writes of a function if a unique index refuses one. Then it returns db.ErrOrder.
func (s *Session) tryWrites(ctx context.Context, writes func() error) error {
	if err := s.Exec(ctx, "SAVEPOINT mqb"); err != nil {
		return err
	}

	err := writes()
	switch {
	case err == nil:
	case s.db.IsConflict(err):
		if err := s.Exec(ctx, "ROLLBACK TO SAVEPOINT mqb"); err != nil {
			return err
		}

		if mysql.Code(err) == CodeDivisionByZero { // see UpsertClause
			err = errors.New("a row with another key has the same value in a unique index")
		}

		err = fmt.Errorf("%w: %w", db.ErrOrder, err)
	default:
		return err
	}

	// In MySQL, the next savepoint replaces this one, which saves a round trip.
	if !s.isMySQL() {
		if err := s.Exec(ctx, "RELEASE SAVEPOINT mqb"); err != nil {
			return err
		}
	}

	return err
}

// Rollback implements db.Session.
func (s *Session) Rollback(ctx context.Context) error {
	clear(s.Plans)
	s.Store.hasStateTable = false
	return s.Wrap(s.db.End(ctx, "ROLLBACK"), "roll back", db.Name{})
}
