package sqlx

import (
	"context"
	"errors"

	"github.com/mqbridge/mqb/connectors/letter"
)

var (
	_, _ letter.Store   = (*sink)(nil), (*literalSink)(nil)
	_, _ letter.Scanner = (*sink)(nil), (*literalSink)(nil)
)

// missingLetterTable means that a dlq with auto_create_table has no table yet. Prepare creates it, and Check accepts it.
type missingLetterTable struct{ name tableName }

func (e *missingLetterTable) Error() string { return "the table of the dlq does not exist yet" }

func (e *missingLetterTable) createSQL(d dialect) string {
	return "CREATE TABLE IF NOT EXISTS " + d.quoteTable(e.name) + d.phrases().letterTable
}

func lacksLetterTable(err error) bool { return errors.As(err, new(*missingLetterTable)) }

// prepareWithLetterTable is newPrepared, but creates the missing table of a dlq.
func (s *sink) prepareWithLetterTable(ctx context.Context) (*prepared, error) {
	p, err := s.newPrepared(ctx)
	missing, ok := errors.AsType[*missingLetterTable](err)
	if !ok {
		return p, err
	}

	if _, err := s.client.Exec(ctx, missing.createSQL(dialectPostgres)); err != nil && !lostCreateRace(err) {
		return nil, s.wrapError("create table "+s.dialect.quoteTable(missing.name), err)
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

	db, err := s.db.connect()
	if err != nil {
		return nil, s.wrapError("connect", err)
	}

	_, err = db.ExecContext(ctx, missing.createSQL(s.dialect))
	if err := errors.Join(err, db.Close()); err != nil {
		return nil, s.wrapError("create table "+s.dialect.quoteTable(missing.name), err)
	}

	return s.newPrepared(ctx)
}
