package sink

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/encode"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/syntax"
	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

// planQuery plans the configured statement, or each one of a list.
func (s *PostgresSink) planQuery(ctx context.Context, conn *pgx.Conn) (whole plan, err error) {
	if stmt := s.Config.Statement(); stmt != nil {
		return s.planStatement(ctx, conn, stmt, s.Config.UseCopy())
	}

	for _, stmt := range s.Config.Statements() {
		listed, err := s.planStatement(ctx, conn, stmt, false)
		if err != nil {
			return plan{}, err
		}

		whole.list = append(whole.list, listed)
	}

	return whole, nil
}

// sendList runs all statements of each of rows [i, j) in one pipeline, after the statement in the argument first.
func (w *postgresWriter) sendList(ctx context.Context, txn *tx.Txn, i, j int, first string) error {
	for n := range w.list {
		if err := w.borrowed.Declare(ctx, w.list[n].single); err != nil {
			return w.list[n].explain(err)
		}
	}

	p := w.pg.StartPipeline(ctx)
	leading := sendStatements(p, first)

	var parts [][]byte
	for unsent := 0; i < j; i++ {
		row := txn.Encoded(i, i+1)
		parts = encode.AppendParameters(parts[:0], row)
		for n, part := range parts {
			w.values = encode.AppendParameters(w.values[:0], part)
			w.borrowed.Send(p, w.list[n].single, w.values, w.list[n].formats)
		}

		if unsent += len(row); unsent >= flushBytes {
			unsent = 0
			if err := p.Flush(); err != nil {
				return err
			}
		}
	}

	if err := p.Sync(); err != nil {
		return err
	}

	succeeded, err := countResults(p)
	if closed := p.Close(); err == nil {
		return closed
	}

	if succeeded < leading || postgres.Code(err) == "" {
		return err
	}

	return w.list[(succeeded-leading)%len(w.list)].explain(err)
}

// explain adds what the server doesn't know to its error about a statement of a list.
func (p *plan) explain(err error) error { return syntax.InStatement(p.stmt.Number, p.nameField(err)) }

// sendStatements adds the statements of joinStatements to a pipeline, and returns their number.
func sendStatements(p *pgconn.Pipeline, statements string) (count int) {
	for statement := range strings.SplitSeq(statements, statementSeparator) {
		if statement != "" {
			p.SendQueryParams(statement, nil, nil, nil, nil)
			count++
		}
	}

	return count
}

// countResults reads the results of a pipeline up to its end or its first error.
func countResults(p *pgconn.Pipeline) (succeeded int, err error) {
	for ; ; succeeded++ {
		result, err := p.GetResults()
		rows, isStatement := result.(*pgconn.ResultReader)
		if err != nil || !isStatement {
			return succeeded, err
		}

		if _, err := rows.Close(); err != nil {
			return succeeded, err
		}
	}
}
