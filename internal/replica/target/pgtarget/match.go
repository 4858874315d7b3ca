package pgtarget

import (
	"context"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/message"
)

func (s *session) ScanMatching(ctx context.Context, table *db.Table, match db.Match, each func(db.Row) error) error {
	p, err := s.planFor(ctx, match.Name, match.From)
	if err != nil {
		return err
	}

	where, err := s.builder.makeWhereMatching(p, match)
	if err == nil {
		sql := postgres.SelectRows(table, p.only+" t") + where
		err = postgres.EachRow(s.conn.PgConn().ExecParams(ctx, sql, s.builder.arrays.Params(), nil, postgres.BinaryFormat, nil), each)
	}

	return s.WrapError("read "+table.Name.String(), err)
}

// makeWhereMatching begins the parameters of a statement.
func (b *statementBuilder) makeWhereMatching(p *plan, match db.Match) (string, error) {
	b.arrays.Reset()
	matched, err := b.addValues(p, match.Columns, match.Rows)
	return " WHERE EXISTS (SELECT FROM " + matched + " WHERE " + postgres.JoinColumns(match.Columns, " AND ", p.hasExactly) + ")", err
}

// hasExactly is hasKey also for citext, and for a collation that takes different texts for equal.
func (p *plan) hasExactly(column int) string {
	if p.fields[column].to.Type != message.TypeText {
		return p.hasKey(column)
	}

	return p.hasKey(column) + " AND t." + p.name(column) + `::text COLLATE "C" = ` + p.value(column) + "::text"
}

func (s *session) ChangeMatching(ctx context.Context, match db.Match, patch db.Row) (int64, error) {
	p, err := s.planFor(ctx, match.Name, match.From)
	if err != nil {
		return 0, err
	}

	action := "apply a cascade to " + match.Name.String()
	sql, err := s.builder.makeMatchingChange(p, match, patch)
	if err != nil {
		return 0, s.WrapError(action, err)
	}

	batch := s.newBatch()
	batch.ExecParams(sql, s.builder.arrays.Params(), nil, postgres.BinaryFormat, nil)
	results, err := s.conn.PgConn().ExecBatch(ctx, batch).ReadAll()
	if code := postgres.Code(err); code == postgres.CodeUnique || code == postgres.CodeForeignKey {
		return 0, fmt.Errorf("%w: %w", db.ErrOrder, err)
	} else if err != nil {
		return 0, s.WrapError(action, err)
	}

	return results[len(results)-1].CommandTag.RowsAffected(), nil
}

func (b *statementBuilder) makeMatchingChange(p *plan, match db.Match, patch db.Row) (string, error) {
	where, err := b.makeWhereMatching(p, match)
	if patch == nil || err != nil {
		return "DELETE FROM " + p.only + " t" + where, err
	}

	changed := slices.DeleteFunc(postgres.AllColumns(p.from), func(i int) bool { return db.IsUnchanged(patch[i]) })
	values, err := b.addValues(p, changed, []db.Row{patch})
	assignments := postgres.JoinColumns(changed, ", ", func(i int) string { return p.name(i) + " = " + p.value(i) })
	return "UPDATE " + p.only + " t SET " + assignments + " FROM " + values + where, err
}
