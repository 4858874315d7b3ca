package clickhousetarget

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/internal/db/clickhouse/clickhousejson"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/message"
)

// layout relates a table of the source to one of the target.
type layout struct {
	from *db.Table
	name db.Name
	// columns has the counterpart of each column of from, and then those that only the target has.
	columns []message.Column
}

func newLayout(from *db.Table, name db.Name, existing []clickhouse.Column) (*layout, error) {
	l := &layout{from: from, name: name}
	for _, column := range from.Columns {
		at := findColumn(existing, column.Name)
		if at < 0 {
			return nil, fault.Permanent(fmt.Errorf("the table has no column %s that can be written", column.Name), "add the column, or exclude it")
		}

		l.columns = append(l.columns, clickhouse.DescribeColumn(column.Name, existing[at].Type))
	}

	for _, column := range existing {
		if from.Find(column.Name) < 0 {
			l.columns = append(l.columns, clickhouse.DescribeColumn(column.Name, column.Type))
		}
	}

	return l, nil
}

// shared returns the columns that both tables have.
func (l *layout) shared() []message.Column { return l.columns[:len(l.from.Columns)] }

func (l *layout) hasOtherColumns() bool { return len(l.columns) > len(l.from.Columns) }

func quoteColumns(columns []message.Column) []string {
	names := make([]string, len(columns))
	for i := range columns {
		names[i] = clickhouse.QuoteName(columns[i].Name)
	}

	return names
}

// insertInto begins an insert of some columns, which the version and the delete mark follow.
func (t *target) insertInto(name db.Name, columns ...string) string {
	return "INSERT INTO " + t.quoteTable(name) + " (" + strings.Join(columns, ", ") + ", " + versionColumn + ", " + deletedColumn + ")"
}

// encoder writes rows in the rowFormat.
type encoder struct {
	reader *db.Converter
	writer clickhousejson.Encoder
}

func newEncoder(options db.Options, wide clickhousejson.WideTypes) *encoder {
	e := &encoder{reader: options.NewConverter(message.SystemClickHouse)}
	e.writer.Target, e.writer.Settings, e.writer.Wide = message.SystemClickHouse, options.Values, wide
	return e
}

func (e *encoder) appendValue(dst []byte, from *db.Table, column int, raw []byte, to *message.Column) ([]byte, error) {
	value, err := e.reader.Value(from, column, raw)
	if err == nil {
		value, err = e.reader.Substitute(from, column, value, to)
	}

	if err != nil {
		return dst, err
	}

	if value.Type == message.TypeTimestamp && to.Type == message.TypeInstant {
		value.Type = message.TypeInstant // in the column's own zone, this time might not exist
	}

	if value.IsNull() && !to.Nullable {
		return dst, db.RefuseValue(from, column, "is NULL, which "+to.Native+" can't hold", db.AllowNullRemedy)
	}

	dst, err = e.writer.AppendValue(dst, value, to, 0)
	return dst, db.WrapUnfit(from, column, err)
}

// appendRow appends the shared columns of a row. With the stored row that it replaces, it appends all
// columns, and takes those from it that the change doesn't have.
func (e *encoder) appendRow(dst []byte, l *layout, row, stored db.Row, version uint64) (_ []byte, err error) {
	dst = append(dst, '[')
	for i := range max(len(row), len(stored)) {
		switch {
		case i < len(row) && !db.IsUnchanged(row[i]):
			if dst, err = e.appendValue(dst, l.from, i, row[i], &l.columns[i]); err != nil {
				return dst, err
			}
		case stored[i] == nil:
			dst = append(dst, "null"...)
		default:
			dst = append(dst, stored[i]...)
		}

		dst = append(dst, ',')
	}

	return endRow(dst, version, false), nil
}

// appendDelete appends a row of that many columns, which marks a key as deleted.
func (e *encoder) appendDelete(dst []byte, l *layout, row db.Row, columns int, version uint64) (_ []byte, err error) {
	dst = append(dst, '[')
	for i := range columns {
		if !slices.Contains(l.from.Key, i) {
			dst = append(dst, "null"...)
		} else if dst, err = e.appendValue(dst, l.from, i, row[i], &l.columns[i]); err != nil {
			return dst, err
		}

		dst = append(dst, ',')
	}

	return endRow(dst, version, true), nil
}

// appendKey appends a row with the key of a row, and a number.
func (e *encoder) appendKey(dst []byte, l *layout, row db.Row, number int) (_ []byte, err error) {
	dst = append(dst, '[')
	for _, i := range l.from.Key {
		if dst, err = e.appendValue(dst, l.from, i, row[i], &l.columns[i]); err != nil {
			return dst, err
		}

		dst = append(dst, ',')
	}

	return append(strconv.AppendInt(dst, int64(number), 10), "]\n"...), nil
}

func endRow(dst []byte, version uint64, isDeleted bool) []byte {
	dst = strconv.AppendUint(dst, version, 10)
	if isDeleted {
		return append(dst, ",1]\n"...)
	}

	return append(dst, ",0]\n"...)
}
