package mysqlpg

import (
	"encoding/hex"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/message"
)

// defaultOf returns the default of a column, or "".
func (t translator) defaultOf(e binlog.Expression, from *db.Column) string {
	to := findColumn(t.to, from.Name)
	isJSON := from.Type == message.TypeJSON || from.Type == message.TypeText
	switch {
	case e.Op == binlog.OpNumber, e.Op == binlog.OpText, e.Op == binlog.OpBytes, e.Op == binlog.OpBits:
		return literalFor(e, from, to)
	case (e.Op == "current_timestamp()" || e.Op == "now()") && isDate(from):
		return currentTime(e)
	case e.Op == "curdate()" && isDate(from):
		return "CURRENT_DATE"
	case e.Op == "uuid()" && (to.Type == message.TypeText || to.Type == message.TypeUUID):
		return "gen_random_uuid()"
	case e.Op == "json_array()" && len(e.Args) == 0 && isJSON:
		return "'[]'"
	case e.Op == "json_object()" && len(e.Args) == 0 && isJSON:
		return "'{}'"
	case usesColumns(e):
		return ""
	}

	return t.value(e, from.Name)
}

func usesColumns(e binlog.Expression) bool {
	return e.Op == binlog.OpColumn || slices.ContainsFunc(e.Args, usesColumns)
}

// currentTime cuts the time as MySQL does. The column would round it, often into the future.
func currentTime(call binlog.Expression) string {
	switch {
	case len(call.Args) == 0:
		return "date_trunc('second', CURRENT_TIMESTAMP)"
	case call.Args[0].Text == "3":
		return "date_trunc('milliseconds', CURRENT_TIMESTAMP)"
	}

	return "CURRENT_TIMESTAMP"
}

func literalFor(e binlog.Expression, from, to *db.Column) string {
	text := e.Text
	switch {
	case e.Op == binlog.OpText && strings.Contains(text, "?"), (e.Op == binlog.OpBits) != (from.Type == message.TypeBits):
		return ""
	case to.Type == message.TypeBytes:
		text = `\x` + hex.EncodeToString([]byte(text))
	case !isStorable(text), e.Op == binlog.OpBytes && !isUTF8(from), mayBeRounded(text, from):
		return ""
	case e.Op == binlog.OpBits && to.Type != message.TypeBits && len(text) > 1:
		return ""
	case to.Type == message.TypeBits:
		text = strings.Repeat("0", max(0, to.Size-len(text))) + text
	case to.Type == message.TypeInstant:
		text += "+00"
	}

	return postgres.QuoteText(text)
}

// mayBeRounded reports whether a FLOAT has all six digits that the server shows.
func mayBeRounded(number string, column *db.Column) bool {
	digits, _, _ := strings.Cut(strings.ReplaceAll(number, ".", ""), "e")
	return column.Type == message.TypeFloat && column.Size == 32 && len(strings.Trim(digits, "-0")) >= 6
}

func isDate(column *db.Column) bool {
	return valueKinds[column.Type] == dateValue || valueKinds[column.Type] == instantValue
}

// hasZeroDefault reports whether the default is a date that no calendar has.
func (c *column) hasZeroDefault() bool {
	if c.Default == nil || c.Default.Op != binlog.OpText || !isDate(c.from) {
		return false
	}

	day, _, _ := strings.Cut(c.Default.Text, " ")
	_, err := time.Parse(time.DateOnly, day)
	return err != nil
}
