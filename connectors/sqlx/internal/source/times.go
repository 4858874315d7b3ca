package source

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/message"
)

var _ connectors.TimeChecker = (*source)(nil)

// timeBound is a condition on the cursor column.
type timeBound struct{ operator, value string }

// CheckTime implements connectors.TimeChecker.
func (s *source) CheckTime(ctx context.Context, since time.Time) error {
	table, err := s.openTable(ctx)
	if err != nil {
		return err
	}
	defer table.close()

	_, err = s.timeBounds(ctx, table, connectors.TimeRange{Since: since})
	return err
}

// timeBounds returns the conditions for the rows of a range of time. A column without a zone is in UTC.
func (s *source) timeBounds(ctx context.Context, table cursorTable, times connectors.TimeRange) (bounds []timeBound, err error) {
	if times.IsZero() {
		return nil, nil
	}

	unit, err := s.cursorUnit(ctx, table)
	if err != nil {
		return nil, err
	}

	layout := "2006-01-02 15:04:05.999999"
	if s.cfg.Dialect() == dialect.Postgres {
		layout += "+00" // types without a zone ignore it
	}

	if !times.Since.IsZero() {
		bounds = append(bounds, timeBound{">=", connectors.CeilTime(times.Since, unit).Format(layout)})
	}

	if !times.Until.IsZero() {
		bounds = append(bounds, timeBound{"<", connectors.CeilTime(times.Until, unit).Format(layout)})
	}

	return bounds, nil
}

// cursorUnit returns the precision with which the cursor column is compared. It refuses one that isn't a time.
func (s *source) cursorUnit(ctx context.Context, table cursorTable) (time.Duration, error) {
	if file, ok := table.(*sqlTable); ok && file.dialect == dialect.SQLite {
		// Any column can hold any value. A row without a time would match no range.
		column := file.place[0].operand
		value, found, err := file.findValue(ctx, column+" IS NOT NULL AND (typeof("+column+") <> 'text' OR julianday("+column+") IS NULL) LIMIT 1", sqlCondition{})
		if found {
			return 0, connectors.RefuseTime(fmt.Sprintf("cursor_column %s has the value %.40q, which is not a time as text", s.cfg.CursorColumn, value), config.TimeHint)
		}

		return time.Millisecond, s.wrapError("read "+s.cfg.Table, err)
	}

	for _, column := range table.rowsTable().Columns {
		switch isCursor := column.Name == s.cfg.CursorColumn || s.cfg.Dialect() == dialect.MySQL && strings.EqualFold(column.Name, s.cfg.CursorColumn); {
		case !isCursor:
		case column.Type == message.TypeDate:
			return 24 * time.Hour, nil
		case column.Type == message.TypeTimestamp, column.Type == message.TypeInstant:
			return time.Microsecond, nil
		}
	}

	return 0, connectors.RefuseTime("cursor_column "+s.cfg.CursorColumn+" is not a date or a timestamp", config.TimeHint)
}

// inTimes returns the conditions for the table's range of time, each after an AND.
func (t *postgresTable) inTimes(args *postgresArguments) (conditions string) {
	for _, bound := range t.keys.times {
		conditions += " AND " + args.compare(&t.place[0], bound.operator, bound.value)
	}

	return conditions
}

// inTimes returns the conditions for the table's range of time, each after an AND.
func (t *sqlTable) inTimes(condition *sqlCondition) (conditions string) {
	for _, bound := range t.keys.times {
		if t.dialect == dialect.SQLite { // its texts spell a time in many ways
			conditions += " AND julianday(" + t.place[0].operand + ") " + bound.operator + " julianday(?)"
			condition.args = append(condition.args, bound.value)
		} else {
			conditions += " AND " + condition.compare(&t.place[0], bound.operator, bound.value)
		}
	}

	return conditions
}
