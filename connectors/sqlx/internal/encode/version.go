package encode

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
	"github.com/mqbridge/mqb/internal/db/sqltext"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/message"
)

// With the key version, the database compares each row with the stored one while it holds that row's lock. So
// partitions need no order among themselves.

// storedRow is the alias of the table in an upsert of PostgreSQL.
const storedRow = "mqb_stored"

// useVersion finds the column of the version.
func (x *Target) useVersion(name string) error {
	if name == "" {
		return nil
	}

	x.Version = x.index[name]
	column := x.Columns[x.Version]
	if column.IsIdentity || slices.Contains(x.Key, x.Version) {
		return fmt.Errorf("column %q of table %s cannot be the version: it is part of the key, or an identity column", name, x.Table.Name)
	}

	if !x.hasTimeVersion() && !isNumberType(column.Type.Column.Type) {
		return fmt.Errorf(`column %q of table %s cannot be the version: it isn't a number, a date or a timestamp, so "9" may come after "10" (change its type)`, name, x.Table.Name)
	}

	return nil
}

// onNewerVersion returns the end of an upsert that updates these columns, unless the stored row has a higher version.
func (x *Target) onNewerVersion(update []string, d dialect.Dialect) string {
	stored := d.QuoteNames(x.Columns[x.Version].Name)
	offered := "EXCLUDED." + stored

	switch {
	case d == dialect.MySQL:
		// MySQL assigns from left to right, so later columns see the new version. Their condition has the same
		// result, because equal versions pass it.
		var assignments []string
		for _, column := range update {
			name := d.QuoteNames(column)
			assignments = append(assignments, fmt.Sprintf("%s = IF(%s > VALUES(%[2]s), %[1]s, VALUES(%[1]s))", name, stored))
		}

		return " ON DUPLICATE KEY UPDATE " + strings.Join(assignments, ", ")
	case d == dialect.Postgres:
		stored = storedRow + "." + stored
	case x.hasTimeVersion():
		stored, offered = sqliteMoment(stored), sqliteMoment(offered)
	}

	return d.OnConflict(x.ColumnNames(x.Key), update) + " WHERE (" + stored + " > " + offered + ") IS NOT TRUE"
}

func isNumberType(typ message.Type) bool {
	return typ == message.TypeInt || typ == message.TypeDecimal || typ == message.TypeFloat
}

func (x *Target) hasTimeVersion() bool {
	typ := x.Columns[x.Version].Type
	return typ.Is(message.TypeDate) || typ.Is(message.TypeTimestamp) || typ.Is(message.TypeInstant)
}

// sqliteMoment returns the seconds and the fraction of a time. SQLite stores it as it is written, with any offset,
// and its own functions stop at milliseconds.
func sqliteMoment(text string) string {
	return fmt.Sprintf("(unixepoch(%s), iif(substr(%[1]s, 20, 1) = '.', CAST(substr(%[1]s, 20) AS real), 0))", text)
}

// sqliteTime matches the texts that sqliteMoment reads.
var sqliteTime = regexp.MustCompile(`^\d{4}-(0[1-9]|1[0-2])-(0[1-9]|[12]\d|3[01])([T ]([01]\d|2[0-3]):[0-5]\d(:[0-5]\d(\.\d+)?)?(Z|[+-](0\d|1[0-4]):[0-5]\d)?)?$`)

// checkVersion refuses a record whose version is missing, or has no place in the order.
func (e *objectEncoder) checkVersion(payload []byte) error {
	c := e.target.Version
	column := &e.target.Columns[c]
	if e.isNull(payload, c) {
		return cause.InField(column.Name, fmt.Errorf("version %q is missing or null", column.Name))
	}

	field := e.valueOf(payload, c)
	value, err := e.convertVersion(field, &column.Type)
	if err != nil {
		return e.target.fieldError(c, err)
	}

	// A column of SQLite takes any value, and PostgreSQL sorts NaN after all numbers.
	isOrdered, wanted := isNumberType(value.Type) && !value.IsNull() && value.IsFinite(), "a number"
	if e.target.hasTimeVersion() {
		isOrdered, wanted = !value.IsNull() && (e.literals != sqltext.SQLite || sqliteTime.Match(value.Text)), "a time such as 2026-10-04T09:15:23Z"
	}

	if !isOrdered {
		return cause.InField(column.Name, fmt.Errorf("version %q is %.60s, not %s", column.Name, field.raw, wanted))
	}

	return nil
}

// convertVersion is convert for a value that must not change, whatever on_inexact says. Without its offset, an
// older time may come after a newer one, and after rounding it may equal that one and replace it.
func (e *objectEncoder) convertVersion(field fieldValue, to *tableinfo.ColumnType) (colconv.Value, error) {
	configured := e.converter.OnInexact
	e.converter.OnInexact = "fail"
	value, err := e.convert(field, to)
	e.converter.OnInexact = configured

	if refusal, ok := errors.AsType[*colconv.RefusalError](err); ok && refusal.IsInexact {
		refusal.Reason += ", and on_inexact doesn't apply to a version"
		refusal.Remedy = "widen the column, or round the value in a step"

		if e.target.hasTimeVersion() {
			refusal.Remedy = "for an offset, use timestamptz, or the step format_date with timezone: UTC; " +
				"for more digits, widen the column, or use bigint and format_date with format: unix_ns"
		}
	}

	return value, err
}

var (
	errVersionedDelete = cause.Blame(cause.Setup, errors.New("the output has a version, and a delete or a truncate has none to compare (remove version)"))
	errVersionedUpdate = cause.Blame(cause.Setup, errors.New("the output has a version, so it takes only whole rows, "+
		"but this update changes its key, lacks unchanged values or comes from the same table (remove version)"))
)
