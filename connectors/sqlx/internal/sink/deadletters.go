package sink

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/encode"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/letters"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
)

var (
	_, _ letter.Store   = (*PostgresSink)(nil), (*literalSink)(nil)
	_, _ letter.Scanner = (*PostgresSink)(nil), (*literalSink)(nil)
)

// missingLetterTable means that a dlq with auto_create_table has no table yet. Prepare creates it, and Check accepts it.
type missingLetterTable struct{ name dialect.TableName }

func (e *missingLetterTable) Error() string { return "the table of the dlq does not exist yet" }

func (e *missingLetterTable) createSQL(d dialect.Dialect) string {
	return "CREATE TABLE IF NOT EXISTS " + d.QuoteTable(e.name) + d.Phrases().LetterTable
}

func lacksLetterTable(err error) bool { return errors.As(err, new(*missingLetterTable)) }

// prepareWithLetterTable is newPrepared, but creates the missing table of a dlq.
func (s *PostgresSink) prepareWithLetterTable(ctx context.Context) (*postgresPrepared, error) {
	p, err := s.newPrepared(ctx)
	missing, ok := errors.AsType[*missingLetterTable](err)
	if !ok {
		return p, err
	}

	if _, err := s.Client.Exec(ctx, missing.createSQL(dialect.Postgres)); err != nil && !dialect.LostCreateRace(err) {
		return nil, s.WrapError("create table "+s.Dialect.QuoteTable(missing.name), err)
	}

	return s.newPrepared(ctx)
}

// prepareWithLetterTable is newPrepared, but creates the missing table of a dlq.
func (s *literalSink) prepareWithLetterTable(ctx context.Context) (*literalPrepared, error) {
	p, err := s.newPrepared(ctx)
	missing, ok := errors.AsType[*missingLetterTable](err)
	if !ok {
		return p, err
	}

	db, err := s.DB.Connect()
	if err != nil {
		return nil, s.WrapError("connect", err)
	}

	_, err = db.ExecContext(ctx, missing.createSQL(s.Dialect))
	if err := errors.Join(err, db.Close()); err != nil {
		return nil, s.WrapError("create table "+s.Dialect.QuoteTable(missing.name), err)
	}

	return s.newPrepared(ctx)
}

// deadLetterPlan describes how letters are written: with plan, or to target.
type deadLetterPlan struct {
	plan
	target *encode.Target
}

// prepareDeadLetters looks up the table of a dlq. With columns: auto or an insert_query,
// letters are written like messages. Otherwise each column with a known name gets its part
// of the letter.
func (s *PostgresSink) prepareDeadLetters(ctx context.Context, conn *pgx.Conn) (*deadLetterPlan, error) {
	var p deadLetterPlan
	var err error
	switch {
	case s.Config.Columns == "auto":
		p.target, err = s.findTarget(ctx, conn)
	case s.Config.InsertQuery != "":
		p.plan, err = s.planQuery(ctx, conn)
	default:
		p.plan, err = s.planDeadLetters(ctx, conn)
	}

	if err != nil {
		return nil, err
	}

	return &p, nil
}

func (s *PostgresSink) planDeadLetters(ctx context.Context, conn *pgx.Conn) (plan, error) {
	op := "look at table " + s.Config.QuotedTable()
	table, err := tableinfo.ReadPostgresTable(ctx, conn, s.Config.TableName())
	if errors.Is(err, dialect.ErrNoTable) && s.Config.AutoCreateTable {
		return plan{}, &missingLetterTable{s.Config.TableName()}
	}

	if errors.Is(err, dialect.ErrNoTable) {
		return plan{}, letters.TableError(&s.Output, err)
	}

	if err != nil {
		return plan{}, s.WrapError(op, err)
	}

	stmt, err := letters.Statement(&s.Output, table, table.IsUnique("id"))
	if err != nil {
		return plan{}, err
	}

	return s.planStatement(ctx, conn, stmt, false)
}
