package clickhousetarget

import (
	"context"
	"errors"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
)

// Purge implements db.Purger.
func (s *session) Purge(ctx context.Context, placement db.Placement, conditions []db.Condition) (int64, error) {
	count, err := s.purge(ctx, placement, conditions)
	return int64(count), wrapError("delete from table "+placement.Name.String(), err)
}

func (s *session) purge(ctx context.Context, placement db.Placement, conditions []db.Condition) (uint64, error) {
	l, err := s.readLayout(ctx, placement.From, placement.Name)
	if err != nil {
		return 0, err
	}

	where := "1"
	for _, condition := range conditions {
		clause, ok := s.conditionClause(l, condition)
		if !ok {
			return 0, errors.ErrUnsupported
		}

		where += " AND (" + clause + ")"
	}

	count, err := s.queryNumber(ctx, "SELECT count() FROM "+s.quoteTable(l.name)+" FINAL WHERE "+where)
	if err != nil {
		return 0, err
	}

	version, err := s.nextVersion(ctx, l.name)
	if err != nil {
		return 0, err
	}

	return count, s.deleteRows(ctx, l, where, version)
}

func (s *session) conditionClause(l *layout, condition db.Condition) (clause string, ok bool) {
	to := &l.columns[condition.Column]
	name, ok := clickhouse.QuoteName(to.Name), l.from.Columns[condition.Column].HasOneSpelling()
	compare := func(operator string, value []byte) string {
		if value == nil {
			return name + " IS NULL"
		}

		literal, err := s.literalOf(l.from, condition.Column, value, to)
		ok = ok && err == nil
		return name + operator + literal
	}

	if len(condition.Values) > 0 {
		clause = strings.Join(lists.Map(condition.Values, func(value []byte) string { return compare(" = ", value) }), " OR ")
		return clause, ok
	}

	clause = name + " IS NOT NULL"
	if condition.From != nil {
		clause += " AND " + compare(" >= ", condition.From)
	}

	if condition.To != nil {
		clause += " AND " + compare(" < ", condition.To)
	}

	return clause, ok && to.Type != message.TypeText
}
