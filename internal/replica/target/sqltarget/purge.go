package sqltarget

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/message"
)

// Purge implements db.Purger.
func (s *Session) Purge(ctx context.Context, placed db.Placement, conditions []db.Condition) (int64, error) {
	s.db.Touch(placed.Name)
	existing, err := s.DescribeExisting(ctx, placed.Name)
	if err != nil {
		return 0, s.Wrap(err, "delete from table", placed.Name)
	}

	statement := "DELETE FROM " + existing.Quoted + " WHERE 1"
	for _, condition := range conditions {
		clause, err := s.conditionClause(ctx, existing, placed.From, condition)
		if err != nil {
			return 0, s.Wrap(err, "delete from table", placed.Name)
		}

		statement += " AND (" + clause + ")"
	}

	count, err := s.db.Write(ctx, statement)
	return count, s.Wrap(err, "delete from table", placed.Name)
}

func (s *Session) conditionClause(ctx context.Context, existing *Table, from *db.Table, condition db.Condition) (string, error) {
	source := &from.Columns[condition.Column]
	to := existing.Find(source.Name)
	if to == nil || !source.HasOneSpelling() {
		return "", errors.ErrUnsupported
	}

	var literals []string
	for _, value := range append([][]byte{condition.From, condition.To}, condition.Values...) {
		converted, err := s.Converter.ValueFor(from, condition.Column, value, &to.Column.Column)
		if err != nil {
			return "", errors.ErrUnsupported
		}

		literals = append(literals, string(s.AppendLiteral(nil, converted, &to.Column.Column)))
	}

	if len(condition.Values) > 0 {
		return s.listClause(to, literals[2:]), nil
	}

	ordered, err := s.db.OrderOf(ctx, existing, to, source.Type, literals)
	if err != nil {
		return "", err
	}

	clause := to.Quoted + " IS NOT NULL"
	if condition.From != nil {
		clause += " AND " + ordered(to.Quoted) + " >= " + ordered(literals[0])
	}

	if condition.To != nil {
		clause += " AND " + ordered(to.Quoted) + " < " + ordered(literals[1])
	}

	return clause, nil
}

// listClause compares texts byte by byte.
func (s *Session) listClause(to *Column, literals []string) string {
	value := to.Quoted
	switch {
	case !s.isMySQL():
		value += " COLLATE BINARY"
	case to.IsLenient, to.Type == message.TypeEnum:
		value = "CAST(CONVERT(" + value + " USING utf8mb4) AS BINARY)"
	}

	clause := value + " IN (" + strings.Join(literals, ", ") + ")"
	if slices.Contains(literals, "NULL") {
		clause += " OR " + to.Quoted + " IS NULL"
	}

	return clause
}
