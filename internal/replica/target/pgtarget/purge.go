package pgtarget

import (
	"context"
	"errors"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

func (s *session) Purge(ctx context.Context, table db.Placement, conditions []db.Condition) (int64, error) {
	p, err := s.planFor(ctx, table.Name, table.From)
	if err != nil {
		return 0, err
	}

	clauses := make([]string, len(conditions))
	for i, condition := range conditions {
		var ok bool
		if clauses[i], ok = s.conditionSQL(&p.fields[condition.Column], condition); !ok || p.hasForeignKeys { // rows that refer to these may go later
			return 0, errors.ErrUnsupported
		}
	}

	if err := s.exec(ctx); err != nil {
		return 0, s.WrapError("begin", err)
	}

	tag, err := s.conn.Exec(ctx, "DELETE FROM "+p.only+" WHERE ("+strings.Join(clauses, ") AND (")+")")
	return tag.RowsAffected(), s.WrapError("delete a partition of "+table.Name.String(), err)
}

// conditionSQL fails if the column can't hold one of the values, or may have others than the source.
func (s *session) conditionSQL(f *field, condition db.Condition) (sql string, ok bool) {
	ok = !s.converter.Choices.MaySubstitute(f.from, f.column)
	compare := func(operator string, value []byte, withoutValue string) string {
		if value == nil {
			return f.quoted + withoutValue
		}

		text, err := s.builder.textOf(f, value)
		ok = ok && err == nil && text != nil
		return f.quoted + operator + postgres.QuoteText(string(text)) + "::" + f.cast
	}

	if len(condition.Values) == 0 {
		sql = compare(" >= ", condition.From, " IS NOT NULL") + " AND " + compare(" < ", condition.To, " IS NOT NULL")
		return sql, ok
	}

	choices := make([]string, len(condition.Values))
	for i, value := range condition.Values {
		choices[i] = compare(" = ", value, " IS NULL")
	}

	return strings.Join(choices, " OR "), ok
}
