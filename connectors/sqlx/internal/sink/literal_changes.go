package sink

import (
	"context"
	"database/sql"
	"errors"

	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/apply"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/encode"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/output"
	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/internal/db/mysql"
)

// script is the Queue of MySQL and SQLite.
type script struct {
	writer *literalWriter
	// isBatched means that the session takes several statements at once. SQLite has no round trips to save.
	isBatched bool

	text      []byte // statements, separated by semicolons
	needsRows []bool // of each statement
	statement []byte // scratch
}

func (w *literalWriter) newScript() *script {
	// A dlq may share the session of an output that takes only single statements.
	return &script{writer: w, isBatched: w.sink.Dialect == dialect.MySQL && !w.sink.isDeadLetters}
}

// applyRows writes rows [i, j) of a transaction with changes.
func (w *literalWriter) applyRows(ctx context.Context, txn *tx.Txn, i, j int) error {
	if w.applier == nil {
		w.applier = apply.New(w.plan.Load().target, w.sink.Dialect, w.newScript(), w.displaced)
	}

	return w.applier.ApplyRows(ctx, txn, i, j)
}

// fill returns a statement with its literals. It is valid until the next call.
func (s *script) fill(statement *apply.Statement, cells [][]byte) []byte {
	s.statement = append(s.statement[:0], statement.Around[0]...)
	for n, place := range statement.Places {
		s.statement = append(append(s.statement, cells[place.Cell]...), statement.Around[n+1]...)
	}

	return s.statement
}

func (s *script) Add(ctx context.Context, statement *apply.Statement, cells [][]byte, needsRow bool) error {
	return s.addText(ctx, s.fill(statement, cells), needsRow)
}

func (s *script) AddUpserts(ctx context.Context, txn *tx.Txn, i, j int) error {
	return s.writer.eachInsertion(txn, i, j, func(statement []byte) error { return s.addText(ctx, statement, false) })
}

func (s *script) addText(ctx context.Context, statement []byte, needsRow bool) error {
	if !s.isBatched || len(s.text)+len(statement) > output.StatementBytes {
		if err := s.Flush(ctx); err != nil {
			return err
		}
	}

	if len(s.text) > 0 {
		s.text = append(s.text, ';')
	}

	s.text, s.needsRows = append(s.text, statement...), append(s.needsRows, needsRow)
	return nil
}

func (s *script) Flush(ctx context.Context) error {
	if len(s.text) == 0 {
		return nil
	}

	text, needsRows := encode.ViewString(s.text), s.needsRows
	s.text, s.needsRows = s.text[:0], s.needsRows[:0]
	counts, err := s.exec(ctx, text)
	if err != nil {
		return err
	}

	for n, needsRow := range needsRows {
		if needsRow && counts[n] == 0 {
			return changes.ErrNoRow
		}
	}

	return nil
}

// exec returns how many rows each statement has found.
func (s *script) exec(ctx context.Context, text string) ([]int64, error) {
	if s.isBatched {
		return mysql.ExecAll(ctx, s.writer.conn, text)
	}

	result, err := s.writer.conn.ExecContext(ctx, text)
	if err != nil {
		return nil, err
	}

	count, err := result.RowsAffected()
	return []int64{count}, err
}

func (s *script) QueryRow(ctx context.Context, statement *apply.Statement, cells [][]byte) ([]string, error) {
	if err := s.Flush(ctx); err != nil {
		return nil, err
	}

	row := make([]string, len(s.writer.plan.Load().target.Columns))
	pointers := make([]any, len(row))
	for c := range row {
		pointers[c] = &row[c]
	}

	err := s.writer.conn.QueryRowContext(ctx, string(s.fill(statement, cells))).Scan(pointers...)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, nil
	}

	return row, err
}
